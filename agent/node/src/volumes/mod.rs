//! Pinned volumes. The agent on the Swarm leader's node decides ([`swarmer_plan::volumes`]) and runs
//! [`jobs`]. Each node's [`host`] carries out their orders on its disk. Data passes through the job's server, so
//! workers never connect to each other.
//!
//! Invariants: a directory with data is never deleted or merged, only renamed. A job changes the record only while
//! the record has the job's ID, and a node serves one job at a time (safety.md, V1 to V4).

pub(crate) mod backup_state;
mod commands;
mod coordinator;
pub(crate) mod discard;
pub(crate) mod error;
mod forget;
pub(crate) mod host;
pub mod import;
mod jobs;
mod leaving;
mod link;
mod local_restic;
pub(crate) mod pinning;
pub(crate) mod record;
pub(crate) mod replication;
mod start_guard;
mod storage_hosts;
mod survey;
mod verdicts;
mod waiting;

#[cfg(test)]
mod test_format_2;

pub(crate) use coordinator::Coordinator;
pub use error::VolumeError;
pub(crate) use forget::forget_backups;
pub use host::{Host, PausedLists, replica_paths};
pub(crate) use host::{Restic, bar_others, blocking, disk_space, host_name};
pub(crate) use jobs::Context;
pub(crate) use leaving::{answer_leaving, evacuate};
pub(crate) use local_restic::LocalRestic;
pub use start_guard::{Admission, Bundles, StartGuard};
pub(crate) use storage_hosts::Hosts;
pub(crate) use survey::unlabel_rolled_back;
pub(crate) use verdicts::{answer_directories, ask_about_start};
