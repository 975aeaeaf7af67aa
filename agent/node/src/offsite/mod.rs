//! The off-site backup: one restic repository with everything that `swarmer restore` needs. The leader runs the
//! jobs, and [`swarmer_plan::offsite`] decides.
//!
//! Invariants: the cluster snapshot of a backup is written last, and the repository's owner is checked before
//! anything is written or deleted.

mod backup;
mod cluster_files;
mod job;
mod maintenance;
mod repository;
mod scheduler;
pub(crate) mod setting;
mod verification;
mod volume_backups;
mod volume_parts;

pub use cluster_files::Contents;
pub(crate) use job::{Context, check_access};
pub use repository::Repository;
pub(crate) use scheduler::Scheduler;
pub use setting::record_after_restore;
pub(crate) use volume_backups::VolumeBackups;
