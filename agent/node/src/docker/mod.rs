//! The client of this node's Docker Engine: [`Engine`] for the Swarm, [`Containers`] for what runs.
//! [`EngineProxy`] gives operators access to the engine from other machines.
//!
//! To keep: every call has a timeout; no error and no log line contains a Swarm join token; the engine
//! itself opens no port.

mod availability;
mod containers;
mod error;
mod failover;
mod local;
mod networks;
mod pinned;
mod possible;
mod proxy;
mod reach;
mod read;
mod sequence;
mod service_log;
mod services;
mod specs;
mod stack_files;
mod stack_writes;
mod stacks;
mod surplus;
#[cfg(test)]
pub(crate) mod test_engine;
pub mod trust;
mod volumes;

use std::net::SocketAddr;

use futures_util::future::BoxFuture;

pub use availability::SwarmNode;
pub use containers::{Containers, Ended, Event, Events};
pub use error::EngineError;
pub use local::LocalEngine;
pub use pinned::VolumeUser;
pub use proxy::{Admit, EngineProxy};
pub use sequence::{Outdated, in_sequence};
pub use services::{NewService, ServiceChange, SwarmServiceStatus, TaskError};
pub use stacks::{GoOn, RollbackOptions, StackOptions};
pub use volumes::LocalVolume;

pub use swarmer_core::plan::swarm::Availability;
use swarmer_core::plan::swarm::{EngineInfo, JoinOffer, Networks, SwarmView, TemporaryReplicas};

/// A change of a Swarm node. Only managers can make it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeChange {
    Promote,
    Demote,
    Drain,
    /// Unless its availability is another than `active`.
    Pause,
    /// If it is paused.
    Activate,
    /// Even if it seems to be alive. A manager must be demoted first.
    Remove,
}

/// A Docker Engine as a member of a Swarm.
pub trait Engine: Send + Sync + 'static {
    fn info(&self) -> BoxFuture<'_, Result<EngineInfo, EngineError>>;
    /// Only managers can answer.
    fn swarm(&self) -> BoxFuture<'_, Result<SwarmView, EngineError>>;
    /// Creates a Swarm with these networks, and labels it with this generation. Other engines reach this
    /// one at `advertise`. `force`: from the state that the engine has, with it as the only manager, although
    /// the others may live.
    fn init(
        &self,
        advertise: SocketAddr,
        generation: u64,
        force: bool,
        networks: Networks,
    ) -> BoxFuture<'_, Result<(), EngineError>>;
    /// Labels the Swarm that this engine manages with this generation.
    fn label(&self, generation: u64) -> BoxFuture<'_, Result<(), EngineError>>;
    /// Joins through a manager that answers now.
    fn join<'a>(
        &'a self,
        offer: &'a JoinOffer,
        advertise: SocketAddr,
    ) -> BoxFuture<'a, Result<(), EngineError>>;
    /// `force`: also if it is a manager.
    fn leave(&self, force: bool) -> BoxFuture<'_, Result<(), EngineError>>;
    fn change<'a>(
        &'a self,
        node: &'a str,
        change: NodeChange,
    ) -> BoxFuture<'a, Result<(), EngineError>>;
    /// Has a service run so many tasks more than it was asked to.
    fn set_temporary_replicas<'a>(
        &'a self,
        wanted: &'a TemporaryReplicas,
    ) -> BoxFuture<'a, Result<(), EngineError>>;
}
