//! Decisions for pinned volumes: placement, moves, backups and restores.
//!
//! The data of a pinned volume is on exactly one node. A node label marks that node, and a placement constraint
//! makes Swarm run the volume's services there (safety.md, V1 to V4).

mod after_pause;
mod backup_retention;
mod backup_schedule;
mod compose;
mod holdings;
mod move_result;
mod next;
mod passes;
mod pins;
mod records;
mod summary;
mod view;

#[cfg(test)]
mod tests;

pub use after_pause::{AfterPause, after_pause};
pub use backup_retention::kept;
pub use backup_schedule::Schedule;
pub use compose::{missing_pins, warnings, with_pins};
pub use holdings::{Holding, Holdings};
pub use move_result::{
    LONGEST_START, TaskStart, must_be_pulled_in_advance, required_host_paths, task_start,
};
pub use next::{Job, Next, next};
pub use passes::{LONGEST_STOP, WriteActivity, final_pass_refusal, is_last_live_pass};
pub use pins::{HERE, Service, constraint, groups, is_name, label, misuse, pinned_by};
pub use records::{
    Backup, Failure, Home, Kind, Repository, VOLUMES, Volume, VolumeRequest, Volumes,
};
pub use summary::{Summary, pinned};
pub use view::{Node, VolumesInput};
