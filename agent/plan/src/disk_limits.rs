//! The thresholds for free disk space. Each function takes the disk's size, and returns a number of free bytes.
//!
//! | Below | The agent | 10 GiB disk | 100 GiB disk |
//! | --- | --- | ---: | ---: |
//! | [`registry_low`] | keeps fewer backups in the registry's storage, and drops images that the bucket has | 4 GiB | 20 GiB |
//! | [`repository_low`] | keeps fewer backups in a repository on a mounted file system | 2 GiB | 20 GiB |
//! | [`status_warning`] | reports a warning | 2 GiB | 10 GiB |
//! | [`registry_reserve`] | stores no more images or backups in the registry's storage | 2 GiB | 10 GiB |
//! | [`volume_reserve`] | stops copying and restoring volumes | 1 GiB | 2 GiB |
//! | [`STATUS_FAILURE`] | reports a failure | 256 MiB | 256 MiB |

const GIB: u64 = 1 << 30;
const RESERVE: u64 = 2 * GIB;

/// Raft's log and snapshots need this much.
pub const STATUS_FAILURE: u64 = GIB / 4;

#[must_use]
pub fn status_warning(total: u64) -> u64 {
    (total / 10).max(RESERVE)
}

/// The space that is left for the cluster's state. It is at most half of a tiny disk.
#[must_use]
pub fn registry_reserve(total: u64) -> u64 {
    status_warning(total).min(total / 2)
}

/// A fifth of the disk, and more on a disk below 20 GiB. Only a successful backup deletes older ones, so with a
/// threshold at or below the reserve, backups would fail for good instead of being thinned.
#[must_use]
pub fn registry_low(total: u64) -> u64 {
    2 * registry_reserve(total)
}

#[must_use]
pub fn repository_low(total: u64) -> u64 {
    total / 5
}

/// The space that is left for the node's services and state.
#[must_use]
pub fn volume_reserve(total: u64) -> u64 {
    (total / 10).min(RESERVE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_thresholds_are_as_documented() {
        let thresholds = [
            registry_low,
            repository_low,
            status_warning,
            registry_reserve,
            volume_reserve,
        ];
        for (total, expected) in [
            (10, [4, 2, 2, 2, 1]),
            (20, [4, 4, 2, 2, 2]),
            (100, [20, 20, 10, 10, 2]),
        ] {
            let bytes = thresholds.map(|threshold| threshold(total * GIB));
            assert_eq!(bytes, expected.map(|gib| gib * GIB), "{total} GiB");
        }
    }

    #[test]
    fn backups_are_thinned_before_the_registry_refuses_them() {
        for total in [GIB / 16, GIB, 4 * GIB, 10 * GIB, 1000 * GIB, u64::MAX] {
            assert!(registry_low(total) >= registry_reserve(total) + total / 10);
            assert!(registry_reserve(total) <= total / 2);
        }
    }
}
