//! The client of this node's Docker Engine: [`Engine`] for the Swarm, [`Containers`] for what runs.
//! [`EngineProxy`] gives operators access to the engine from other machines.
//!
//! To keep: every call has a timeout; no error and no log line contains a Swarm join token; the engine
//! itself opens no port.

mod audit_names;
pub mod availability;
pub(crate) mod container_files;
mod containers;
pub(crate) mod dockerd;
mod edit;
mod engine;
mod error;
mod failover;
mod flatten;
pub(crate) mod image_copies;
pub(crate) mod image_files;
mod inspect;
mod inventory;
mod jobs;
mod lists;
mod local;
pub mod logins;
pub(crate) mod networks;
mod operations;
mod ownership;
mod pinned;
mod placeholders;
mod polled;
mod proxy;
pub(crate) mod reach;
mod read;
pub(crate) mod real_mounts;
mod registry_errors;
mod runtime;
mod sequence;
mod service_log;
pub mod services;
mod slow_stop;
mod specs;
pub mod stacks;
mod storage;
mod surplus;
mod swarm_ca;
mod task_volumes;
#[cfg(test)]
pub(crate) mod test_engine;
pub mod trust;
mod updates;
mod volumes;

pub use audit_names::audit_names;
pub use containers::{Containers, Ended, Event, Events};
pub use edit::Edit;
pub use engine::{Engine, NodeChange};
pub use error::EngineError;
pub use inventory::Inventory;
pub use lists::Filter;
pub use local::LocalEngine;
pub use networks::mtu_at;
pub use pinned::VolumeUser;
pub use proxy::{Admit, EngineProxy};
pub(crate) use runtime::RuntimeLoop;
pub use sequence::{Outdated, retry_if_outdated};
pub use service_log::LogQuery;
pub use services::NewService;
pub use stacks::{MayContinue, WriteState};
pub use storage::Additions;
pub use task_volumes::VolumeEvent;
pub use updates::Updated;
pub use volumes::LocalVolume;
