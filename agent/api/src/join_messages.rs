//! Messages between nodes that have no certificate yet, and servers. Encoded with postcard; see
//! "Formats" in `docs/internals/architecture.md` before changing them.

use serde::{Deserialize, Serialize};
use swarmer_core::model::{Member, NodeId, Role, TokenId};
use swarmer_core::state::epoch::Epoch;
use swarmer_plan::membership::bootstrap::{Proposal, ServerInfo};
use swarmer_plan::membership::returning::Readmission;
use swarmer_runtime::pki::proof::{self, Binding};
use swarmer_runtime::pki::{Csr, Token};

use super::credentials::NodeCredentials;
use crate::credentials::FounderBundle;

/// The version of the token's proof and of these messages. Every MAC covers it.
pub const VERSION: u16 = 1;

/// `Hello` and `Prove` come first; anything else is refused before.
#[derive(Clone, Serialize, Deserialize)]
pub enum JoinCall {
    Hello {
        /// [`VERSION`].
        version: u16,
        role: Role,
        token: TokenId,
        /// The certificate request (PKCS#10, DER) that the proof covers.
        csr: Vec<u8>,
        name: String,
    },
    /// The client's MAC.
    Prove(Vec<u8>),
    /// Between servers: what the caller is, and for a founder its credentials.
    Announce(Box<ServerInfo>, Option<Box<FounderBundle>>),
    /// Between servers: a request to promise to found a cluster with this bootstrap.
    Promise(Proposal),
    Join(Box<Member>),
    /// An operator asks for a certificate.
    Login,
    /// `swarmer join` asks which cluster this is.
    Describe,
    /// A node asks whether it was removed under this ID in its epoch, and may join again.
    Readmit(NodeId, Epoch),
}

/// The answer to a [`JoinCall`].
#[derive(Clone, Serialize, Deserialize)]
pub enum JoinReply {
    /// To `Hello`: the server's side of the proof.
    Proof {
        mac: Vec<u8>,
        /// The Ed25519 join key's public half.
        join_key: Vec<u8>,
        signature: Vec<u8>,
    },
    /// To `Hello`, from a worker: it can let nobody join.
    Worker {
        token: TokenId,
        /// Proves that it knows that token.
        mac: Vec<u8>,
    },
    /// To `Prove`.
    Welcome,
    /// To `Announce`: the same, of the other server.
    Announced(Box<ServerInfo>, Option<Box<FounderBundle>>),
    /// To `Promise`: the promise is on disk.
    Promised,
    /// To `Join`.
    Joined(Box<NodeCredentials>),
    /// To `Login`.
    LoggedIn(Box<Login>),
    Refused(String),
    /// To `Describe`.
    Described(Box<Description>),
    /// To `Readmit`.
    Readmission(Readmission),
}

/// What a holder of any token needs in order to use the cluster's HTTPS API.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Description {
    /// The CA's certificate, PEM.
    pub ca: String,
    /// The HTTPS addresses of the servers.
    pub servers: Vec<std::net::SocketAddr>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Login {
    /// The certificate, PEM.
    pub certificate: String,
    /// The CA's, PEM.
    pub ca: String,
    pub stack: String,
    pub dc: String,
    /// Their HTTPS addresses.
    pub servers: Vec<std::net::SocketAddr>,
}

/// What the worker's MAC covers.
pub fn binding(token: &Token, exporter: [u8; 32], csr: &Csr, name: &str) -> Binding {
    Binding {
        exporter,
        version: VERSION,
        role: Role::Worker,
        token: token.id(),
        csr_hash: csr.hash(),
        name: name.to_owned(),
    }
}

/// Whether the other side of this connection proved to be a worker of the cluster that the token
/// `asker` belongs to.
pub fn is_proven(
    asker: &Token,
    exporter: [u8; 32],
    csr: &Csr,
    name: &str,
    proof: (TokenId, &[u8]),
) -> bool {
    let worker = match asker.role() {
        Role::Worker => Some(asker.clone()),
        Role::Server => asker.derive(Role::Worker).ok(),
        Role::Operator => None,
    };
    worker.is_some_and(|worker| {
        let binding = binding(&worker, exporter, csr, name);
        worker.id() == proof.0 && proof::is_worker_mac(&worker.proof_key(), &binding, proof.1)
    })
}
