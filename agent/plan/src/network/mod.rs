//! Protects the traffic between nodes: the members-only firewall, and the encryption and the checks of
//! overlay networks.

pub mod dead_tasks;
pub mod docker_rules;
pub mod encryption;
pub mod esp;
pub mod firewall;
pub mod packet_loss;
pub mod probes;

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The response of `GET /v1/swarmer/network`. New hosts copy these settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NetworkSettings {
    /// Whether deploys create encrypted overlay networks.
    pub encryption: bool,
    /// `firewall.enabled` of the server that answered.
    pub firewall: bool,
    /// Whether the server that answered has turned its firewall off explicitly.
    pub firewall_declined: bool,
    /// `firewall.allow` of the server that answered.
    pub allow: Vec<IpNet>,
    /// The Swarm's UDP port for overlay networks, if the server's Docker Engine has reported it.
    pub data_port: Option<u16>,
    /// The addresses of the Swarm's nodes, including those that are not members. Empty if they are unknown.
    pub swarm_nodes: BTreeSet<IpAddr>,
}
