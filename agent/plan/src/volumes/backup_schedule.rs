//! The backup schedule of a pinned volume: how often the volume is backed up, and when the next backup is due.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::UnixMillis;

use super::records::{Repository, Volume};

/// The longest wait for the first backup of a volume. A new database has created its files
/// by then.
const FIRST_BACKUP: Duration = Duration::from_mins(1);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Schedule {
    /// The interval in milliseconds. With 0, the volume is only backed up on request.
    pub every: u64,
    /// Run by `sh` in the service's container before each backup; may be empty.
    pub before: String,
    pub to: Repository,
}

impl Default for Schedule {
    fn default() -> Self {
        Self {
            every: 15 * 60 * 1000,
            before: String::new(),
            to: Repository::default(),
        }
    }
}

/// Whether the volume's schedule calls for a backup at `now`.
pub(super) fn is_backup_due(volume: &Volume, now: UnixMillis) -> bool {
    let every = Duration::from_millis(volume.schedule.every);
    let (then, pause) = match volume.backups.last() {
        Some(newest) => (newest.time, every),
        None => (volume.since, every.min(FIRST_BACKUP)),
    };
    // A timestamp from a clock that was ahead must not stop the backups.
    !every.is_zero() && now.abs_diff(then) >= pause
}
