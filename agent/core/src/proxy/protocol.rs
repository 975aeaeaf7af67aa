//! The messages between the agent and the proxy process on the same node: one JSON object per line, over a Unix
//! socket. Both processes run the same program, but their versions can differ after an upgrade, so the messages
//! must stay compatible.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::requests::RequestsByRoute;
use super::site::Site;
use super::traffic::TrafficBySite;
use crate::config::Secret;
use crate::model::NodeId;

/// The port on which proxies accept connections from each other.
pub const PORT: u16 = 8303;
/// The path at which load balancers check a node, on ports 80 and 443.
pub const HEALTH_PATH: &str = "/.well-known/swarmer/health";
/// The header with which the agent's own requests pass a site's password and allow list.
pub const CHECK_HEADER: &str = "x-swarmer-check";
/// How long a node that leaves keeps its ports open after its health path has begun to fail.
pub const LEAVE_NOTICE: Duration = Duration::from_secs(15);

/// A message from the agent. Each replaces the previous message of its kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AgentMessage {
    /// This node's identity towards the proxies of other nodes.
    Node {
        id: NodeId,
        address: IpAddr,
        credentials: Credentials,
    },
    /// Whether the proxy is enabled on this node, and the load balancers that are trusted to name the client.
    Serve {
        web: bool,
        trusted: Vec<IpNet>,
    },
    /// The other nodes of the cluster.
    Peers(BTreeMap<NodeId, Peer>),
    Sites(Vec<Site>),
    /// This node's tasks, by site ID. An empty list means that the site's tasks are starting or draining.
    Instances(BTreeMap<String, Vec<SocketAddr>>),
    /// The certificate for a name. `None` removes it.
    Certificate(String, Option<Keys>),
    /// The responses to ACME challenges, by token.
    Challenges(BTreeMap<String, String>),
    /// The overlay addresses of the `Instances` that listen only there.
    Overlay(BTreeMap<SocketAddr, IpAddr>),
    /// The node is leaving the cluster. A `Serve` that enables the proxy cancels this.
    Leaving,
    /// The value of [`CHECK_HEADER`]. It is random, and changes when the agent restarts.
    CheckKey(String),
    /// The seconds between `Leaving` and the close of the ports, if they are more than [`LEAVE_NOTICE`].
    LeaveNotice(u64),
}

/// The credentials with which proxies authenticate each other. Nothing else accepts them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// The CA's certificate. This field and the next two are in PEM format.
    pub ca: String,
    pub certificate: String,
    pub key: Secret,
}

/// A certificate's chain and its private key, in PEM.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    pub chain: String,
    pub key: Secret,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub name: String,
    pub address: IpAddr,
    /// The proxy is enabled on the node. Only such nodes may open tunnels to others.
    pub web: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_server: bool,
}

/// The proxy's report, which it sends whenever it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyMessage {
    /// The HTTP and HTTPS ports on which the proxy listens.
    pub open: Vec<u16>,
    pub troubles: Vec<Trouble>,
    pub answers: Answers,
    /// The node is leaving, and the proxy still has open ports or running requests.
    pub draining: bool,
    /// `None` until a new proxy has seen enough requests. The agent keeps the previous report meanwhile, so that a
    /// restart of the proxy does not resolve an alert.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traffic: Option<TrafficBySite>,
    /// The samples that the agent has not been sent yet, each with its end in Unix milliseconds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<(u64, RequestsByRoute)>,
}

/// The number of responses since the proxy started, by service and by the first digit of the status.
pub type Answers = BTreeMap<String, [u64; 5]>;

/// Why some requests fail.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trouble {
    /// The proxy cannot listen on this port.
    Port(u16, String),
    /// The proxy cannot reach the proxy of this node.
    Peer(String, String),
    /// Why the last request for this service failed.
    Service(String, String),
    /// The agent cannot reach the proxy, although the proxy is enabled on this node.
    Stopped,
}

/// The control socket, to which the agent connects.
pub const SOCKET: &str = "/run/swarmer-entry/agent.sock";
