//! What the Swarm's loop needs of the rest of a server.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use swarmer_core::model::NodeId;
use swarmer_plan::swarm::Networks;

use super::copies::StoredCopies;

pub type BeforeRestore = Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

pub struct ServerParts {
    /// The servers that vote in our raft.
    pub voters: Box<dyn Fn() -> BTreeSet<NodeId> + Send + Sync>,
    pub copies: StoredCopies,
    /// Keeps the tasks of a copy from starting on volumes that this machine does not have.
    pub before_restore: BeforeRestore,
    /// Keeps tasks from starting on the rolled-back volumes of the Swarm node with this ID. Returns whether that
    /// has succeeded.
    pub before_activation: Box<dyn Fn(String) -> BoxFuture<'static, bool> + Send + Sync>,
    /// What the Swarm's networks are to be if this server creates it.
    pub networks: Box<dyn Fn() -> Networks + Send + Sync>,
}
