//! The status of the engine in the Swarm, as operators see it.

use std::fmt;

use crate::spec::swarm::EngineRole;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    Manager,
    Worker,
    /// This will pass without an operator.
    Waiting(Waiting),
    /// An operator has to act.
    Blocked(Blocked),
    /// The node is leaving the cluster, and its engine has left the Swarm.
    Left,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waiting {
    /// The servers have not created the Swarm yet.
    Swarm,
    /// This server is going to create the Swarm.
    Creator(String),
    /// This node is creating the Swarm.
    Creating,
    /// The Swarm exists, but its join token is not recorded yet.
    Managers,
    /// The engine is joining.
    Joining,
    /// A server's engine is a worker until it can be promoted safely.
    Promotion,
    /// The engine can't reach its Swarm. With Docker's message, if any.
    Engine(String),
    /// The Swarm's managers have no quorum. With Docker's message, if any.
    Quorum(String),
    /// Like `Quorum`, but this agent has no record of the Swarm. It may be left over from an earlier cluster.
    UnknownSwarm,
    /// The node is leaving, and its containers are stopping.
    Drain,
    /// The node is leaving, and its engine must be demoted first.
    Demotion,
    /// The engine is leaving its Swarm.
    Leaving,
    /// This node is recovering the Swarm.
    Recovering,
    /// This node has recovered the Swarm since, and the engine must join that one.
    Outdated(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocked {
    Locked,
    /// The Swarm with this id has no manager left.
    NoManagers(String),
    /// The engine is in a Swarm that this agent neither created nor joined.
    Foreign(Option<String>),
    /// The engine is in a Swarm that this agent created, but that is not the cluster's, and not
    /// empty.
    ForeignInUse {
        cluster: String,
        nodes: usize,
        services: usize,
    },
    /// The engine does not work in its Swarm. With Docker's message, if any.
    Engine(String),
    /// The node is leaving, but its engine is the last manager of a Swarm that is in use or was not
    /// created here.
    LastManager {
        services: usize,
    },
}

impl Status {
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Manager | Self::Worker)
    }

    pub fn engine_role(&self) -> EngineRole {
        match self {
            Self::Manager => EngineRole::Manager,
            Self::Worker => EngineRole::Worker,
            Self::Waiting(Waiting::Quorum(_) | Waiting::UnknownSwarm | Waiting::Recovering) => {
                EngineRole::NoQuorum
            }
            Self::Waiting(_) => EngineRole::Starting,
            Self::Blocked(_) => EngineRole::Blocked,
            Self::Left => EngineRole::Left,
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Manager => f.write_str("manager, ready"),
            Self::Worker => f.write_str("worker, ready"),
            Self::Waiting(why) => fmt::Display::fmt(why, f),
            Self::Blocked(why) => write!(f, "blocked: {why}"),
            Self::Left => f.write_str("left"),
        }
    }
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Swarm => f.write_str("waiting for a server to create the Swarm"),
            Self::Creator(name) => write!(
                f,
                "waiting for {name} to create the Swarm (if {name} is removed from the cluster, another server does it)"
            ),
            Self::Creating => f.write_str("creating the Swarm"),
            Self::Managers => f.write_str("waiting for the Swarm's join token"),
            Self::Joining => f.write_str("joining the Swarm"),
            Self::Promotion => f.write_str("worker, waiting to be promoted to manager"),
            Self::Engine(message) => with_message(
                f,
                "waiting for the Docker Engine to connect to the Swarm",
                message,
            ),
            Self::Quorum(message) => with_message(
                f,
                "waiting for the Swarm's managers to have a quorum",
                message,
            ),
            Self::UnknownSwarm => f.write_str(
                "waiting for the quorum of a Swarm that this agent did not create or join",
            ),
            Self::Drain => f.write_str("leaving: waiting for containers to stop"),
            Self::Demotion => f.write_str("leaving: waiting to be demoted"),
            Self::Leaving => f.write_str("leaving its Swarm"),
            Self::Recovering => f.write_str("recovering the Swarm on this node"),
            Self::Outdated(name) => write!(
                f,
                "{name} has recovered the Swarm: this node is leaving the old Swarm to join the recovered one"
            ),
        }
    }
}

impl fmt::Display for Blocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const LEAVE: &str = "if you no longer need that Swarm's services and secrets, run `docker swarm leave --force` on this node";
        match self {
            Self::Locked => {
                f.write_str("the engine's Swarm is locked: run `docker swarm unlock` on this node")
            }
            Self::NoManagers(cluster) => write!(
                f,
                "the cluster's Swarm {cluster} has no manager left that this engine could join"
            ),
            Self::Foreign(Some(cluster)) => write!(
                f,
                "the engine is in Swarm {cluster}, which this agent neither created nor joined: {LEAVE}"
            ),
            Self::Foreign(None) => write!(
                f,
                "the engine is in a Swarm that this agent did not join: {LEAVE}"
            ),
            Self::ForeignInUse {
                cluster,
                nodes,
                services,
            } => write!(
                f,
                "the engine is in Swarm {cluster}, which is not the cluster's and has {nodes} nodes and {services} services: {LEAVE}"
            ),
            Self::Engine(message) => with_message(
                f,
                "the Docker Engine is in the Swarm but is not working (see `journalctl -u docker`)",
                message,
            ),
            Self::LastManager { services } => write!(
                f,
                "the node is leaving the cluster, but stays in the Swarm because it is the Swarm's last manager ({services} services)"
            ),
        }
    }
}

fn with_message(f: &mut fmt::Formatter<'_>, status: &str, message: &str) -> fmt::Result {
    f.write_str(status)?;
    if message.is_empty() {
        Ok(())
    } else {
        write!(f, ": {message}")
    }
}
