//! The request with which a node's agent fetches the proxy configuration from a server, and the server's response.
//! Both are sent as JSON, so that later versions can add fields.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarmer_core::model::NodeId;
use swarmer_core::proxy::protocol::{Keys, Peer};
use swarmer_core::proxy::site::Site;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ask {
    /// The [`News::mark`] of the last response. If it is still current, the server waits briefly for a change.
    pub mark: u64,
    /// A certificate request (PKCS#10, DER) for the proxy's own key. Empty if it has a current certificate.
    pub request: Vec<u8>,
    /// The certificates that the node has, with their indexes.
    pub have: BTreeMap<String, u64>,
    /// Requests only [`News::web`].
    pub brief: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct News {
    pub mark: u64,
    /// Nothing has changed since the last response, so the other fields are empty.
    pub same: bool,
    /// Whether the proxy is enabled on this node.
    pub web: bool,
    /// Another program serves the requests, and reads the certificates from a file.
    pub certificates_only: bool,
    pub trusted: Vec<IpNet>,
    pub sites: Vec<Site>,
    pub peers: BTreeMap<NodeId, Peer>,
    pub challenges: BTreeMap<String, String>,
    /// The CA's certificate and the requested proxy certificate, in PEM.
    pub certificate: Option<(String, String)>,
    /// New certificates, with their indexes. Only for nodes on which the proxy is enabled.
    pub keys: BTreeMap<String, (u64, Keys)>,
    /// The host names whose certificates the node must remove.
    pub gone: Vec<String>,
    /// The IDs of the containers that Swarm is about to stop.
    pub draining: BTreeSet<String>,
}
