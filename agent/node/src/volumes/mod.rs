//! Pinned volumes. The agent on the Swarm leader's node decides ([`swarmer_core::plan::volumes`]) and runs
//! [`jobs`]; each node's [`host`] does on its disk what these order. Data passes through the job's server, so
//! workers never talk to each other.
//!
//! To keep: no folder with data is deleted or merged, only renamed; a job changes the record only while that
//! has its ticket, and a node serves one ticket at a time (safety.md, V1 to V4).

pub(crate) mod backup_state;
mod coordinator;
mod copier;
pub(crate) mod error;
mod host;
mod jobs;
mod leaving;
mod link;
mod local_restic;
mod orders;
pub(crate) mod pinning;
pub(crate) mod record;
mod verdicts;
mod waiting;

#[cfg(test)]
mod test_format_2;

pub(crate) use coordinator::Coordinator;
pub(crate) use copier::remove_all;
pub use error::VolumeError;
pub use host::Host;
pub(crate) use host::{Restic, bar_others, blocking, host_name};
pub(crate) use jobs::Context;
pub(crate) use leaving::{answer_leaving, evacuate};
pub(crate) use local_restic::LocalRestic;
pub(crate) use verdicts::answer_directories;
