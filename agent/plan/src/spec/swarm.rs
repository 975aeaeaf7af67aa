//! The services and roles that a Docker Engine reports about the Swarm.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};
use swarmer_core::model::url::split_port;

use super::container::Port;

/// What a node reports about its engine, for the verdict on the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EngineRole {
    /// The configuration leaves the engine alone.
    Off,
    /// The engine does not answer.
    #[serde(rename = "silent")]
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

impl fmt::Display for EngineRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl FromStr for EngineRole {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::deserialize(StrDeserializer::new(text))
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
    split_port(remote).0
}
