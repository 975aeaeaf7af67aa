//! Backup verification: decides which slice of a repository `restic check` reads after a backup, so that all
//! data is read once a week.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::UnixMillis;
use swarmer_core::model::duration::millis;

const HOUR: Duration = Duration::from_hours(1);
/// The time between two automatic repairs, which read the whole repository.
pub const REPAIR_EVERY: Duration = Duration::from_hours(6);
/// The time for all slices. It leaves one day of the week for delays.
const CYCLE: Duration = Duration::from_hours(6 * 24);

/// The `number` of `count` equal parts of a repository's data, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slice {
    pub number: u64,
    pub count: u64,
}

impl Slice {
    pub const ALL: Self = Self {
        number: 1,
        count: 1,
    };
}

/// The progress of the current cycle through a repository.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verification {
    /// When the first slice was read.
    started: UnixMillis,
    last: Option<Slice>,
}

impl Verification {
    /// Returns the slice to read at `now`, if it cannot wait for the next backup. `every` is the backup interval
    /// in milliseconds, or 0 if backups are only made on request.
    pub fn due(&self, every: u64, now: UnixMillis) -> Option<Slice> {
        let count = match every {
            0 => 1,
            _ => (millis(CYCLE) / every.max(millis(HOUR))).max(1),
        };
        // Slices of different counts overlap, so a new interval starts a new cycle.
        let Some(last) = self.last.filter(|last| last.count == count) else {
            return Some(Slice { number: 1, count });
        };
        let next_backup = now
            .abs_diff(self.started)
            .saturating_add(Duration::from_millis(every));
        (next_backup > Duration::from_millis(last.number.saturating_mul(millis(CYCLE)) / count))
            .then_some(Slice {
                number: last.number % count + 1,
                count,
            })
    }

    pub fn record(&mut self, slice: Slice, now: UnixMillis) {
        if slice.number == 1 {
            self.started = now;
        }
        self.last = Some(slice);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const WEEK: u64 = 7 * 24 * 3_600_000;

    #[test]
    fn every_slice_is_read_once_a_week_at_any_backup_interval() {
        for minutes in [1, 15, 60, 100, 7 * 60, 24 * 60, 50 * 60, 100 * 60, 167 * 60] {
            let every = minutes * 60_000;
            let mut verification = Verification::default();
            let mut read = BTreeMap::new();
            let mut count = 0;
            // Each backup takes a moment, which delays the next one.
            let times = (0..).map(|index| index * (every + 20_000));
            for now in times.take_while(|now| *now < 5 * WEEK) {
                if let Some(slice) = verification.due(every, UnixMillis(now)) {
                    verification.record(slice, UnixMillis(now));
                    count = slice.count;
                    let gap = read.insert(slice.number, now).map(|before| now - before);
                    let is_weekly = |gap| (WEEK / 2..=WEEK).contains(&gap);
                    assert!(gap.is_none_or(is_weekly), "{minutes} min: {gap:?}");
                }
            }
            // restic accepts at most 256 slices.
            assert!(count <= 256 && read.keys().copied().eq(1..=count));
            assert!(read.values().all(|last| *last > 4 * WEEK), "{minutes} min");
        }
    }

    #[test]
    fn without_a_schedule_a_requested_backup_reads_everything_once_per_cycle() {
        let mut verification = Verification::default();
        assert_eq!(verification.due(0, UnixMillis(5)), Some(Slice::ALL));
        verification.record(Slice::ALL, UnixMillis(5));
        assert_eq!(verification.due(0, UnixMillis::ZERO + HOUR), None);
        assert_eq!(verification.due(0, UnixMillis(WEEK)), Some(Slice::ALL));
    }
}
