//! The operations on a Docker Engine that keep the Swarm together.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use futures_util::future::BoxFuture;
use swarmer_plan::spec::latency::Latency;
use swarmer_plan::swarm::{
    EngineInfo, JoinOffer, Networks, ReplicatedService, SwarmView, TemporaryReplicas, WantedTask,
};

use super::error::EngineError;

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
    /// How fast the engine has answered recently.
    fn latency(&self) -> Latency {
        Latency::default()
    }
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
    /// Kills the containers of all tasks.
    fn kill_tasks(&self) -> BoxFuture<'_, Result<(), EngineError>>;
    /// `force`: also if it is a manager.
    fn leave(&self, force: bool) -> BoxFuture<'_, Result<(), EngineError>>;
    fn change<'a>(
        &'a self,
        node: &'a str,
        change: NodeChange,
    ) -> BoxFuture<'a, Result<(), EngineError>>;
    /// Changes a service's temporary replicas. `false`: the service has changed since this was planned.
    fn set_temporary_replicas<'a>(
        &'a self,
        wanted: &'a TemporaryReplicas,
    ) -> BoxFuture<'a, Result<bool, EngineError>>;
    /// The tasks of all services that Swarm wants to run. Only managers can answer.
    fn wanted_tasks<'a>(
        &'a self,
        services: &'a [ReplicatedService],
    ) -> BoxFuture<'a, Result<Vec<WantedTask>, EngineError>>;
    /// Which of this engine's Swarm containers have a volume, as the fact `TASK_VOLUMES`.
    fn task_volumes(&self) -> BoxFuture<'_, Result<BTreeMap<String, bool>, EngineError>>;
    /// Whether the engine or the proxy of the node at `address` accepts a connection.
    fn probe(&self, address: IpAddr) -> BoxFuture<'_, bool>;
}
