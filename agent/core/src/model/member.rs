//! Members of the cluster and their roles.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use semver::Version;
use serde::{Deserialize, Serialize};

use super::id::{BootId, KeyFingerprint, NodeId};
use super::name::Name;
use super::time::ClusterTime;

/// What a certificate or a token entitles its holder to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Votes in raft, stores the state, signs certificates.
    Server,
    /// Follows the catalog.
    Worker,
    /// A person or a tool outside the cluster.
    Operator,
}

impl Role {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Worker => "worker",
            Self::Operator => "operator",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl std::str::FromStr for Role {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "server" => Ok(Self::Server),
            "worker" => Ok(Self::Worker),
            "operator" => Ok(Self::Operator),
            other => Err(format!(
                "{other:?} is not a role: use server, worker or operator"
            )),
        }
    }
}

/// The ports on which a node's agent listens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    /// mTLS between agents.
    pub rpc: u16,
    /// Plain HTTP API on loopback.
    pub http: u16,
    /// HTTP API over TLS on the admin address.
    pub https: u16,
    /// DNS, UDP and TCP.
    pub dns: u16,
    /// The registry's TLS front.
    pub registry: u16,
    /// The Docker Engine's TLS front; 0 on a node without an engine.
    pub docker: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberStatus {
    /// It holds its lease.
    Alive,
    /// Its lease expired: the node is left out of DNS and health answers, nothing else.
    Lapsed,
    /// Silent for longer than `grace`: it can lose its vote and, after `reap`, its membership.
    Failed,
    /// Left out of DNS.
    Leaving,
}

impl MemberStatus {
    /// As JSON has it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Lapsed => "lapsed",
            Self::Failed => "failed",
            Self::Leaving => "leaving",
        }
    }
}

/// A node that was admitted to the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    /// Belongs to its key: no node with another key can take it.
    pub name: Name,
    pub role: Role,
    /// Its address in the admin network.
    pub address: IpAddr,
    /// Where its agent listens.
    pub ports: Ports,
    pub key: KeyFingerprint,
    /// The process that held its lease last.
    pub boot: Option<BootId>,
    pub status: MemberStatus,
    /// Since when it has this status.
    pub since: ClusterTime,
    pub version: String,
}

impl Member {
    #[must_use]
    pub fn rpc(&self) -> SocketAddr {
        SocketAddr::new(self.address, self.ports.rpc)
    }
}

/// The certificate authority as the state holds it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaRow {
    /// The CA's certificate, PEM.
    pub cert_pem: String,
    /// Its private key (PKCS#8 DER), sealed under the servers' data key.
    pub sealed_key: Vec<u8>,
    /// The Ed25519 join key's seed, sealed likewise.
    pub sealed_join_key: Vec<u8>,
}

impl fmt::Debug for CaRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CaRow").finish_non_exhaustive()
    }
}

/// A version that can't be read is older than all.
pub fn version_of(member: &Member) -> Version {
    Version::parse(&member.version).unwrap_or(Version::new(0, 0, 0))
}
