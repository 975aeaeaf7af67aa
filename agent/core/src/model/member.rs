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
    /// Keeps a copy of the catalog, which it receives from the servers.
    Worker,
    /// A person or a tool outside the cluster.
    Operator,
}

impl Role {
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
    /// The image registry, over TLS.
    pub registry: u16,
    /// The Docker Engine's API, over TLS. 0 on a node without an engine.
    pub docker: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberStatus {
    /// The member holds its lease.
    Alive,
    /// The member's lease has expired. The only effect is that the node is left out of DNS and health query results.
    Lapsed,
    /// The member has been unreachable for longer than `grace`. It can lose its vote and, after `reap`, its membership.
    Failed,
    /// The member has announced that it is leaving, and is left out of DNS.
    Leaving,
}

impl MemberStatus {
    /// Whether the node's lease has expired.
    pub fn is_unreachable(self) -> bool {
        matches!(self, Self::Lapsed | Self::Failed)
    }

    /// Returns the status as it is spelled in JSON.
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
    /// The name is bound to the member's key. A node with another key cannot take it while the member is alive.
    pub name: Name,
    pub role: Role,
    /// Its address in the admin network.
    pub address: IpAddr,
    /// Where its agent listens.
    pub ports: Ports,
    pub key: KeyFingerprint,
    /// The agent process that last held the member's lease.
    pub boot: Option<BootId>,
    pub status: MemberStatus,
    /// When the member got its current status.
    pub since: ClusterTime,
    pub version: String,
}

impl Member {
    pub fn is_live_server(&self) -> bool {
        self.role == Role::Server && self.status == MemberStatus::Alive
    }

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
    /// The seed of the Ed25519 join key, also sealed under the servers' data key.
    pub sealed_join_key: Vec<u8>,
}

impl fmt::Debug for CaRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CaRow").finish_non_exhaustive()
    }
}

/// Returns the member's Swarmer version. An unparsable version counts as 0.0.0, which is older than every release.
pub fn version_of(member: &Member) -> Version {
    Version::parse(&member.version).unwrap_or(Version::new(0, 0, 0))
}
