//! The request with which a node's agent fetches the proxy configuration from a server, and the server's response.
//! Both are sent as JSON, so that later versions can add fields.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::protocol::{Keys, Peer};
use super::sites::Site;
use crate::model::NodeId;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ask {
    /// [`News::mark`] of the last answer. The server waits a little while nothing has changed since.
    pub mark: u64,
    /// A certificate request (PKCS#10, DER) for the entry's own key; empty: it has a certificate.
    pub request: Vec<u8>,
    /// The certificates that the node has, with their indexes.
    pub have: BTreeMap<String, u64>,
    /// Only [`News::web`] is wanted.
    pub brief: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct News {
    pub mark: u64,
    /// Nothing has changed since the last answer, so that all else is left out.
    pub same: bool,
    /// Whether this node serves the web.
    pub web: bool,
    /// It leaves that to another program, which reads the certificates from a file.
    pub certificates_only: bool,
    pub trusted: Vec<IpNet>,
    pub sites: Vec<Site>,
    pub peers: BTreeMap<NodeId, Peer>,
    pub challenges: BTreeMap<String, String>,
    /// The CA's certificate and the one that was asked for, in PEM.
    pub certificate: Option<(String, String)>,
    /// New certificates, with their indexes. Only for nodes that serve the web.
    pub keys: BTreeMap<String, (u64, Keys)>,
    /// Names whose certificates the node should forget.
    pub gone: Vec<String>,
}
