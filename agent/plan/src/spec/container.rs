//! Containers, as Docker shows them on this node.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::labels::{SERVICE_ID_LABEL, SERVICE_NAME_LABEL};
use super::mask::Secrets;

#[derive(Clone, Default, PartialEq)]
pub struct Container {
    pub id: String,
    /// Without the slash that Docker's API puts first.
    pub name: String,
    /// The image as it was named at the start.
    pub image: String,
    /// When it was started, as Docker writes it, which sorts by time.
    pub started: String,
    /// Only `SERVICE_*` of its environment, in order. Others may be secrets.
    pub env: Vec<(String, String)>,
    pub labels: BTreeMap<String, String>,
    /// `bridge`, `host`, `container:<id>`, or a network's name.
    pub network_mode: String,
    /// By network.
    pub networks: BTreeMap<String, IpAddr>,
    pub exposed: Vec<Port>,
    /// Published ports with their bindings on the host.
    pub mapped: BTreeMap<Port, Vec<Binding>>,
    /// The result of its health check, if it has one.
    pub health: Option<Health>,
    /// The signal that ends it, as Docker names it; `None`: SIGTERM.
    pub stop_signal: Option<String>,
    /// After so many seconds Docker kills it; `None`: after 10.
    pub stop_timeout: Option<u64>,
    /// `docker inspect` without the environment, for tags with fields.
    pub inspect: Value,
    pub secrets: Secrets,
}

/// Without labels, environment and `inspect`, which may contain secrets.
impl fmt::Debug for Container {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Container")
            .field("id", &self.id)
            .field("name", &self.name)
            .field("image", &self.image)
            .field("mapped", &self.mapped)
            .field("health", &self.health)
            .finish_non_exhaustive()
    }
}

impl Container {
    /// Id and name of the Swarm service, if the container is a task.
    pub fn task_of(&self) -> Option<(&str, &str)> {
        let label = |name| self.labels.get(name).map(String::as_str);
        let id = label(SERVICE_ID_LABEL)?;
        let name = label(SERVICE_NAME_LABEL)?;
        (!id.is_empty() && !name.is_empty()).then_some((id, name))
    }

    /// The latest start first, then by id.
    pub(crate) fn by_age(one: &Self, other: &Self) -> Ordering {
        let newest = other.started.cmp(&one.started);
        newest.then_with(|| one.id.cmp(&other.id))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Port {
    pub number: u16,
    pub protocol: Protocol,
}

impl Port {
    /// Reads `80`, `80/tcp`, `53/udp`.
    pub fn parse(text: &str) -> Option<Self> {
        let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let number = number.parse().ok().filter(|number| *number != 0)?;
        let protocol = match protocol {
            "tcp" => Protocol::Tcp,
            "udp" => Protocol::Udp,
            "sctp" => Protocol::Sctp,
            _ => return None,
        };
        Some(Self { number, protocol })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    /// Added to ids and tags, except for TCP.
    pub fn suffix(self) -> Option<&'static str> {
        match self {
            Self::Tcp => None,
            Self::Udp => Some("udp"),
            Self::Sctp => Some("sctp"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Binding {
    /// `None` means all IPv4 addresses of the host, and `::` all its IPv6 addresses.
    pub address: Option<IpAddr>,
    /// Never 0.
    pub port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    pub status: HealthStatus,
    /// Of the last run.
    pub output: String,
}

/// As Docker names them, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HealthStatus {
    Healthy,
    Starting,
    Unhealthy,
}
