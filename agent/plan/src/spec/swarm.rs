//! The services and roles that a Docker Engine reports about the Swarm.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::container::Port;

/// What a node reports about its engine, for the verdict on the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineRole {
    /// The configuration leaves the engine alone.
    Off,
    /// The engine does not answer.
    Unreachable,
    Starting,
    Manager,
    /// A manager that can't reach enough others.
    NoQuorum,
    Worker,
    /// An operator has to act.
    Blocked,
    Left,
}

pub(crate) const ENGINE_ROLES: [(&str, EngineRole); 8] = [
    ("off", EngineRole::Off),
    ("silent", EngineRole::Unreachable),
    ("starting", EngineRole::Starting),
    ("manager", EngineRole::Manager),
    ("no-quorum", EngineRole::NoQuorum),
    ("worker", EngineRole::Worker),
    ("blocked", EngineRole::Blocked),
    ("left", EngineRole::Left),
];

impl fmt::Display for EngineRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = ENGINE_ROLES.iter().find(|(_, role)| role == self);
        f.write_str(word.map_or("", |(word, _)| word))
    }
}

impl FromStr for EngineRole {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let role = ENGINE_ROLES.iter().find(|(word, _)| *word == text);
        role.map(|(_, role)| *role).ok_or(())
    }
}

/// What the registrators on all nodes need to know of a Swarm service. Only managers know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmService {
    pub id: String,
    pub name: String,
    /// The service's `SERVICE_*` and `swarmer.*` labels, which its containers do not have.
    pub labels: BTreeMap<String, String>,
    /// The ports that Swarm publishes on every node.
    pub ports: Vec<SwarmPort>,
    /// After so many seconds a task that was told to stop is killed, if the service says so.
    #[serde(default)]
    pub stop_timeout: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SwarmPort {
    /// The port of the tasks.
    pub target: Port,
    /// The port of the nodes.
    pub published: u16,
}

/// `address` of `address:port`, with no brackets around an IPv6 address.
pub(crate) fn host(remote: &str) -> &str {
    let host = remote.rsplit_once(':').map_or(remote, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}
