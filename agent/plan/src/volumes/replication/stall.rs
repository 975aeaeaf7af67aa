//! Recognizes a device whose requests do not end although it is not frozen (safety.md, F11).

use std::time::Duration;

use super::device::Device;

/// A busy device is seen unserved now and then by chance. A stranded flush shows in every pause of the other I/O.
const MAX_GAP: Duration = Duration::from_secs(5);

/// One look at the requests of a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// DRBD has accepted requests, and has not completed them. Those of a frozen device do not count.
    pub are_open: bool,
    /// The disk or the peer has work.
    pub are_served: bool,
    /// The number of all reads, writes and flushes so far.
    pub total: u64,
}

impl Requests {
    /// `status` is the text of `/proc/drbd`, and `statistics` that of the device's `stat` in `/sys/block`.
    pub fn parse(status: &str, minor: u32, device: &Device, statistics: &str) -> Self {
        let has = |name| Device::counter(status, minor, name).is_some_and(|count| count > 0);
        // The first and the fifth number count the reads and the writes.
        let counts = statistics.split_whitespace().step_by(4).take(2);
        Self {
            are_open: has("ap") && !device.is_frozen,
            are_served: has("lo") || has("pe"),
            total: counts.flat_map(str::parse).fold(0, u64::wrapping_add),
        }
    }
}

/// A stranded flush first shows as a request that nobody serves, while other I/O continues. At the next connection,
/// DRBD waits for that flush, counts its own wait as work of the disk, and accepts no further requests.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stall {
    /// The latest total, and when it was first seen.
    progress: Option<(u64, Duration)>,
    /// When an open request was first and last seen unserved. A healthy device shows that only for an instant.
    unserved: Option<(Duration, Duration)>,
}

impl Stall {
    /// Returns how long the device has been stalled. `now` is the time since any fixed moment.
    pub fn observe(&mut self, requests: Requests, now: Duration) -> Duration {
        if !requests.are_open {
            *self = Self::default();
            return Duration::ZERO;
        }
        self.progress.take_if(|(total, _)| *total != requests.total);
        let (_, progressed) = *self.progress.get_or_insert((requests.total, now));
        self.unserved
            .take_if(|(_, last)| now.saturating_sub(*last) > MAX_GAP);
        if !requests.are_served {
            self.unserved.get_or_insert((now, now)).1 = now;
        }
        let (first, last) = self.unserved.unwrap_or_default();
        now.saturating_sub(progressed)
            .max(last.saturating_sub(first))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of the stall after one look each second, at the flags, the counters and the number of writes.
    fn stalled(looks: &[(&str, &str, u64)]) -> u64 {
        let mut stall = Stall::default();
        let seconds = (0..).zip(looks).map(|(second, (flags, counters, writes))| {
            let status = format!(
                " 3: cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C {flags}\n    dw:8 {counters} ep:1\n"
            );
            let (minor, device) = Device::parse_all(&status)[0];
            let statistics = format!("  17 0 136 4   {writes} 0 8 {second} 1 {second} 9");
            let requests = Requests::parse(&status, minor, &device, &statistics);
            stall.observe(requests, Duration::from_secs(second))
        });
        seconds.last().unwrap().as_secs()
    }

    #[test]
    fn f11_a_stranded_flush_is_told_from_a_busy_or_frozen_device() {
        let idle = |writes| ("r-----", "lo:0 pe:0 ua:0 ap:0", writes);
        let busy = |writes| ("r-----", "lo:1 pe:2 ua:0 ap:3", writes);
        let unserved = |writes| ("r-----", "lo:0 pe:0 ua:0 ap:1", writes);
        let connecting = ("r-----", "lo:1 pe:0 ua:0 ap:1", 5);
        let frozen = ("s-----", "lo:0 pe:0 ua:0 ap:1", 5);
        for (looks, seconds) in [
            ([unserved(5); 4], 3),
            ([connecting; 4], 3),
            ([unserved(5), busy(6), busy(7), unserved(8)], 3),
            ([frozen; 4], 0),
            ([idle(5); 4], 0),
            ([busy(5), busy(6), busy(7), busy(8)], 0),
            ([unserved(5), busy(6), busy(7), busy(8)], 0),
            ([unserved(5), idle(6), busy(7), unserved(8)], 0),
            // A disk that has paused continues.
            ([busy(5), busy(5), busy(5), busy(6)], 0),
        ] {
            assert_eq!(stalled(&looks), seconds, "{looks:?}");
        }
        let by_chance = (0..=30).map(|second| {
            if second % 30 == 0 {
                unserved(second)
            } else {
                busy(second)
            }
        });
        assert_eq!(stalled(&Vec::from_iter(by_chance)), 0);
    }
}
