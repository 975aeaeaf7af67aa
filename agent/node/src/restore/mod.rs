//! `swarmer restore`: makes a fresh machine the first server of a cluster that has lost all its machines.
//! [`swarmer_plan::restore`] decides. This code runs in the command, before the agent starts.
//!
//! 1. [`Download`] reads and verifies the backup. It changes nothing outside its [`WorkDirectory`].
//! 2. [`install`] takes the repository over, recovers the Swarm on a drained node, and writes the data directory.
//!    The node's credentials come last. Until they exist, the agent refuses to start, and another run begins anew.
//! 3. The command starts the agent and calls [`Installed::activate`]. The agent restores the volumes. Another run
//!    continues from the [`Installed`] file, and needs neither the key nor the repository.

mod download;
mod error;
pub mod install;
mod installed;
mod machine;
mod new_keys;
mod swarm;
mod volumes;

pub use download::{Download, Source};
pub use error::RestoreError;
pub use install::install;
pub use installed::{AwaitedVolume, Installed};
pub use machine::{Machine, WorkDirectory, local_address_towards};

/// Receives a description of each step when it begins.
pub type OnStep<'a> = &'a dyn Fn(&str);
