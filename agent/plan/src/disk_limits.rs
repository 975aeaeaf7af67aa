//! The thresholds for free disk space. Each function takes the disk's size, and returns a number of free bytes.
//!
//! | Below | The agent | 20 GiB disk | 100 GiB or more |
//! | --- | --- | ---: | ---: |
//! | [`low`] | sends an alert, and deletes caches: build cache, and images that the registry or the bucket has | 4 GiB | 20 GiB |
//! | [`history_low`] | shortens the deploy histories, so that their images expire | 3.5 GiB | 17.5 GiB |
//! | [`backups_low`] | keeps fewer backups in the registry's storage | 3 GiB | 15 GiB |
//! | [`repository_low`] | keeps fewer backups in a repository on a mounted file system | 4 GiB | 15 GiB |
//! | [`registry_reserve`] | stores no more images or backups in the registry's storage | 2 GiB | 10 GiB |
//! | [`volume_reserve`] | stops copying and restoring volumes | 2 GiB | 2 GiB |
//! | [`FULL`] | reports a failure | 256 MiB | 256 MiB |

use std::time::Duration;

const GIB: u64 = 1 << 30;
const RESERVE: u64 = 2 * GIB;
/// A large disk needs no larger reserve than one of 100 GiB.
const LARGEST_RESERVE: u64 = 10 * GIB;

/// Raft's log and snapshots need this much.
pub const FULL: u64 = GIB / 4;

/// The space that is left for the cluster's state. It is at most a fifth of a small disk.
pub fn registry_reserve(total: u64) -> u64 {
    (total / 10).clamp(RESERVE, LARGEST_RESERVE).min(total / 5)
}

pub fn low(total: u64) -> u64 {
    2 * registry_reserve(total)
}

pub fn history_low(total: u64) -> u64 {
    7 * registry_reserve(total) / 4
}

/// Only a successful backup deletes older ones, so with a threshold at or below the reserve, backups would fail for
/// good instead of being thinned.
pub fn backups_low(total: u64) -> u64 {
    3 * registry_reserve(total) / 2
}

pub fn repository_low(total: u64) -> u64 {
    (total / 5).min(backups_low(u64::MAX))
}

/// The space that is left for the node's services and state.
pub fn volume_reserve(total: u64) -> u64 {
    (total / 10).min(RESERVE)
}

/// Measures how long a disk has been below a threshold without a break.
#[derive(Debug, Default)]
pub struct Shortage(Option<Duration>);

impl Shortage {
    /// Records one reading, with the time since any fixed moment. `None`: the disk has enough space.
    pub fn duration(&mut self, is_below: bool, now: Duration) -> Option<Duration> {
        self.0 = is_below.then(|| self.0.unwrap_or(now));
        self.0.map(|since| now.saturating_sub(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_good_reading_ends_a_shortage() {
        let mut shortage = Shortage::default();
        for (second, expected) in [(0, Some(0)), (5, Some(5)), (6, None), (7, Some(0))] {
            let found = shortage.duration(expected.is_some(), Duration::from_secs(second));
            assert_eq!(found, expected.map(Duration::from_secs));
        }
    }

    #[test]
    fn the_thresholds_are_as_documented() {
        let thresholds = [
            low,
            history_low,
            backups_low,
            repository_low,
            registry_reserve,
            volume_reserve,
        ];
        for (total, half_gibs) in [
            (20, [8, 7, 6, 8, 4, 4]),
            (100, [40, 35, 30, 30, 20, 4]),
            (4000, [40, 35, 30, 30, 20, 4]),
        ] {
            let bytes = thresholds.map(|threshold| threshold(total * GIB));
            assert_eq!(bytes, half_gibs.map(|half| half * GIB / 2), "{total} GiB");
        }
    }

    #[test]
    fn the_alert_and_the_caches_come_first_and_refusals_last() {
        let order = [
            low,
            history_low,
            backups_low,
            registry_reserve,
            volume_reserve,
        ];
        for total in [GIB / 16, GIB, 3 * GIB, 10 * GIB, 1000 * GIB, u64::MAX] {
            let bytes = order.map(|threshold| threshold(total));
            assert!(bytes.is_sorted_by(|one, next| one > next), "{bytes:?}");
            assert!(low(total) < total / 2, "a half-empty disk is not low");
        }
    }
}
