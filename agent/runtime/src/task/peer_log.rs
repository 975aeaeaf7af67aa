//! Keeps peers without credentials from filling the log.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::clock;

const PERIOD: Duration = Duration::from_secs(60);
/// The most log lines per period for each address. `ALL` is the limit for all addresses together.
const EACH: u32 = 10;
const ALL: u32 = 1000;

/// Rate-limits log lines by peer address. It only decides whether a line is due, and the caller logs the line.
#[derive(Debug, Default)]
pub struct PeerLog {
    lines: Mutex<Lines>,
}

#[derive(Debug, Default)]
struct Lines {
    since: Option<Instant>,
    all: u32,
    by_address: HashMap<IpAddr, u32>,
}

impl PeerLog {
    /// Whether another line about this address is to be logged.
    pub fn is_due(&self, address: IpAddr) -> bool {
        self.is_due_at(address, clock::now())
    }

    fn is_due_at(&self, address: IpAddr, now: Instant) -> bool {
        let mut lines = self.lines.lock();
        let since = *lines.since.get_or_insert(now);
        if now.saturating_duration_since(since) >= PERIOD {
            *lines = Lines {
                since: Some(now),
                ..Lines::default()
            };
        }
        if lines.all >= ALL {
            return false;
        }
        let here = lines.by_address.entry(address.to_canonical()).or_default();
        *here = here.saturating_add(1);
        let due = *here <= EACH;
        lines.all += u32::from(due);
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_ten_lines_a_minute() {
        let log = PeerLog::default();
        let start = clock::now();
        let lines = |last: u8, at| {
            let address = IpAddr::from([10, 0, 0, last]);
            (0..1000).filter(|_| log.is_due_at(address, at)).count()
        };
        assert_eq!((lines(1, start), lines(2, start)), (10, 10));
        assert_eq!(lines(1, start + PERIOD / 2), 0);
        assert_eq!(lines(1, start + PERIOD), 10);
        let of_many: usize = (2..=255).map(|last| lines(last, start + PERIOD)).sum();
        assert_eq!(of_many, 990, "all together have a limit, too");
    }
}
