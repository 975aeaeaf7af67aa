//! The messages between the agent and the proxy process on the same node: one JSON object per line, over a Unix
//! socket. Both processes run the same program, but their versions can differ after an upgrade, so the messages
//! must stay compatible.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::sites::Site;
use crate::model::NodeId;

/// Where entries listen for each other.
pub const PORT: u16 = 8303;

/// From the agent. Each replaces what was told before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AgentMessage {
    /// Who this node is, and whom it may trust.
    Node {
        id: NodeId,
        address: IpAddr,
        credentials: Credentials,
    },
    /// Whether this node serves the web; and the load balancers that are believed when they name
    /// the client.
    Serve {
        web: bool,
        trusted: Vec<IpNet>,
    },
    /// The other nodes of the cluster.
    Peers(BTreeMap<NodeId, Peer>),
    Sites(Vec<Site>),
    /// This node's tasks, by the id of their service.
    Instances(BTreeMap<String, Vec<SocketAddr>>),
    /// The certificate for a name; `None`: there is none any more.
    Certificate(String, Option<Keys>),
    /// What a CA may ask on port 80, by token.
    Challenges(BTreeMap<String, String>),
}

/// With these, entries recognise each other. They are good for nothing else.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// All three in PEM.
    pub ca: String,
    pub certificate: String,
    pub key: String,
}

/// A certificate's chain and its private key, in PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    pub chain: String,
    pub key: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys(..)")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub name: String,
    pub address: IpAddr,
    /// Only nodes that serve the web send requests to others.
    pub web: bool,
}

/// From the entry, whenever it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxyMessage {
    /// The ports that it listens on for the web.
    pub open: Vec<u16>,
    pub troubles: Vec<Trouble>,
    pub answers: Answers,
}

/// How many requests were answered since the entry has started: by service, and by the first digit of the
/// status.
pub type Answers = BTreeMap<String, [u64; 5]>;

/// Why some requests fail.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Trouble {
    /// It can't listen on this port.
    Port(u16, String),
    /// It does not reach the entry of this node.
    Peer(String, String),
    /// The last request for this service that failed, and why.
    Service(String, String),
    /// The agent does not reach it at all, though this node should serve the web.
    Stopped,
}
