//! How the agent adapts to a slow Docker Engine: it waits longer for answers, and polls less often.
//!
//! An overloaded engine is not a dead one, and each poll takes CPU time that the engine needs for the Swarm's
//! heartbeats. Only answers count as measurements. So an engine that hangs after it has answered quickly gets no extra
//! time, and neither does a manager that waits for a dead Swarm leader.

use std::time::Duration;

/// The number of measurements that are kept.
const SAMPLES: usize = 7;
/// An engine that lists its containers within this time is fast.
const FAST: Duration = Duration::from_millis(100);
/// `docker info` and the Swarm's calls take many times as long as the measured calls.
const TIMEOUT_FACTOR: u32 = 100;
/// The most that is added to a timeout. A slow engine that hangs is reported this much later than a fast one.
pub const MAX_EXTRA_TIME: Duration = Duration::from_secs(50);
const REST_FACTOR: u32 = 30;
const MAX_REST: Duration = Duration::from_secs(15);

/// The durations of an engine's latest answers to calls that involve no other node. The default is a fast engine.
#[derive(Clone, Copy, Debug, Default)]
pub struct Latency {
    samples: [Duration; SAMPLES],
    last_answer: Duration,
    /// The median of the samples, except that it falls gradually: the engine may be fast only because it is polled less.
    typical: Duration,
}

impl Latency {
    /// Records an answered call, with both times counted from a fixed moment. Calls that overlap count once, because
    /// they have waited for the same cause, such as the engine's start.
    pub fn record(&mut self, asked: Duration, answered: Duration) {
        if self.last_answer <= asked {
            self.samples.rotate_right(1);
            self.samples[0] = answered.saturating_sub(asked);
            self.last_answer = answered;
            self.typical = self.slowest(SAMPLES / 2).max(self.typical / 8 * 7);
        }
    }

    /// The timeout for a call that a fast engine answers within `usual`. A single stall does not extend it.
    pub fn timeout(&self, usual: Duration) -> Duration {
        let delay = self.slowest(1).max(self.typical).saturating_sub(FAST);
        let extra = delay.saturating_mul(TIMEOUT_FACTOR);
        usual.saturating_add(extra.min(MAX_EXTRA_TIME))
    }

    /// The time that a polling loop adds between two rounds. It is zero for a fast engine.
    pub fn rest(&self) -> Duration {
        let delay = self.typical.saturating_sub(FAST);
        delay.saturating_mul(REST_FACTOR).min(MAX_REST)
    }

    /// The slowest sample, apart from the `ignored` slowest ones.
    fn slowest(&self, ignored: usize) -> Duration {
        let mut sorted = self.samples;
        sorted.sort_unstable();
        sorted[SAMPLES - 1 - ignored]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USUAL: Duration = Duration::from_secs(10);

    /// The latency after consecutive calls that took these milliseconds.
    fn after(calls: &[u64]) -> Latency {
        let mut latency = Latency::default();
        let mut now = Duration::ZERO;
        for millis in calls {
            let asked = now;
            now += Duration::from_millis(*millis);
            latency.record(asked, now);
        }
        latency
    }

    #[test]
    fn a_slow_engine_gets_more_time_and_fewer_polls_within_limits() {
        for (case, calls, timeout, rest) in [
            ("no answer yet", &[][..], 10, 0),
            ("fast", &[5, 90, 20, 100, 5, 5, 5], 10, 0),
            ("one stall", &[5, 9000, 5], 10, 0),
            ("two stalls", &[5, 9000, 5, 400, 5], 40, 0),
            ("slow", &[300; 4], 30, 6),
            (
                "slow, with fast answers",
                &[300, 5, 300, 5, 300, 300],
                30,
                6,
            ),
            ("very slow", &[9000; 7], 60, 15),
        ] {
            let latency = after(calls);
            let found = (latency.timeout(USUAL), latency.rest());
            let wanted = (Duration::from_secs(timeout), Duration::from_secs(rest));
            assert_eq!(found, wanted, "{case}");
        }
    }

    #[test]
    fn polling_speeds_up_gradually_when_the_engine_is_fast_again() {
        let rest = |fast: usize| after(&[vec![500; 7], vec![5; fast]].concat()).rest();
        assert!(Duration::ZERO < rest(7) && rest(7) < rest(0));
        assert_eq!(rest(20), Duration::ZERO);
    }

    #[test]
    fn calls_that_waited_together_for_the_engine_to_start_count_once() {
        let mut latency = Latency::default();
        for call in 0..7 {
            latency.record(Duration::from_secs(call), Duration::from_secs(8));
        }
        assert_eq!(latency.rest(), Duration::ZERO);
        assert_eq!(latency.timeout(USUAL), USUAL);
    }
}
