//! How long the log's fsyncs take.

use std::time::{Duration, Instant};

use swarmer_plan::health::slow_servers::{Latency, Samples};

/// Samples expire after this long without an fsync, because they no longer describe the disk.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);
/// A single fsync that has been running for this long counts as a lasting delay.
const STALL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct SyncTimes {
    pub(super) total: Duration,
    samples: Samples,
    running_since: Option<Instant>,
    ended: Option<Instant>,
}

impl SyncTimes {
    pub(super) fn begin(&mut self, now: Instant) {
        self.running_since = Some(now);
    }

    pub(super) fn end(&mut self, now: Instant) {
        if let Some(begun) = self.running_since.take() {
            self.total += now - begun;
            self.samples.add(now - begun);
            self.ended = Some(now);
        }
    }

    pub(super) fn latency(&self, now: Instant) -> Latency {
        let mut latency = Latency::default();
        if self.ended.is_some_and(|at| now - at < FORGOTTEN_AFTER) {
            latency = self.samples.latency();
        }
        let running = self.running_since.map_or(Duration::ZERO, |at| now - at);
        latency.latest = latency.latest.max(running);
        if running >= STALL {
            latency.lasting = latency.lasting.max(running);
        }
        latency
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_fsync_counts_before_it_ends_and_old_ones_are_forgotten() {
        let start = swarmer_runtime::task::clock::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let seconds = |latency: Latency| (latency.latest.as_secs(), latency.lasting.as_secs());
        let mut times = SyncTimes::default();
        times.begin(at(0));
        assert_eq!(seconds(times.latency(at(2))), (2, 0));
        assert_eq!(seconds(times.latency(at(8))), (8, 8));
        times.end(at(9));
        assert_eq!(seconds(times.latency(at(10))), (9, 0));
        assert_eq!(seconds(times.latency(at(40))), (0, 0));
        assert_eq!(times.total.as_secs(), 9);
    }
}
