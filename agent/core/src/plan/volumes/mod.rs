//! Pinned volumes: the data has one home, a node label names it, and Swarm follows the label
//! (safety.md, V1 to V4).

mod backup_retention;
mod compose;
mod holdings;
mod next;
mod passes;
mod pins;
mod records;
mod summary;
mod view;

#[cfg(test)]
mod tests;

pub use backup_retention::kept;
pub use compose::{missing_pins, warnings, with_pins};
pub use holdings::{Holding, Holdings};
pub use next::{Job, Next, next};
pub use passes::{LONGEST_STOP, is_last_live_pass};
pub use pins::{HERE, Service, constraint, groups, is_name, label, misuse, pinned_by};
pub use records::{
    Backup, Failure, Home, Kind, Repository, Schedule, VOLUMES, Volume, VolumeRequest, Volumes,
};
pub use summary::{Summary, pinned};
pub use view::{Node, VolumesInput};
