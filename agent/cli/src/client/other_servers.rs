//! Lets root on a server read from the other servers while its own agent is down.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use serde_json::Value;
use swarmer_api::credentials::{CREDENTIALS, NODE_KEY, NodeCredentials};
use swarmer_runtime::http_client::{AgentClient, Target};
use swarmer_runtime::pki::{CertStore, NodeKey, tls};

use super::connect::HTTPS_PORT;

/// A client with the certificate of the server whose agent has this socket. It may use only the routes that are
/// open to servers. Returns `None` unless the socket is in the data directory of a server that has peers.
pub(crate) fn beside(socket: &Path) -> Option<AgentClient> {
    let read = |name| fs::read(socket.with_file_name(name)).ok();
    let mut file: Value = serde_json::from_slice(&read(CREDENTIALS)?).ok()?;
    let credentials: NodeCredentials = serde_json::from_value(file.get_mut("body")?.take()).ok()?;
    let others = credentials.servers.iter();
    let others = others.filter(|(id, _)| **id != credentials.node);
    let servers = others.map(|(_, rpc)| SocketAddr::new(rpc.ip(), HTTPS_PORT).to_string());
    let servers: Vec<String> = servers.collect();
    if credentials.server.is_none() || servers.is_empty() {
        return None;
    }
    let key = NodeKey::from_der(&read(NODE_KEY)?).ok()?;
    let certificates = CertStore::empty();
    certificates.trust(&credentials.ca).ok()?;
    certificates.replace(&credentials.certificate, &key).ok()?;
    let config = tls::https_client_config(certificates).ok()?;
    Some(AgentClient::new(Target::Tls { servers, config }))
}
