//! openraft's types with our parameters.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

use openraft::RaftTypeConfig;
use openraft::vote::RaftLeaderId;
use serde::{Deserialize, Serialize};

use swarmer_core::model::{Member, NodeId};

openraft::declare_raft_types!(
    /// Our commands, replies and identities as openraft's parameters.
    pub TypeConfig:
        D = swarmer_core::model::Command,
        R = swarmer_core::model::Reply,
        NodeId = NodeId,
        Node = Peer,
);

pub type Entry = <TypeConfig as RaftTypeConfig>::Entry;
pub type LeaderId = <TypeConfig as RaftTypeConfig>::LeaderId;
pub type LogId =
    openraft::LogId<<<TypeConfig as RaftTypeConfig>::LeaderId as RaftLeaderId>::Committed>;
/// Whom this node voted for, and in which term.
pub type Vote = <TypeConfig as RaftTypeConfig>::Vote;
pub type Membership = openraft::Membership<NodeId, Peer>;
/// A membership and the entry that made it.
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub rpc: SocketAddr,
    pub name: String,
}

impl From<&Member> for Peer {
    fn from(member: &Member) -> Self {
        Self {
            rpc: member.rpc(),
            name: member.name.to_string(),
        }
    }
}

impl Default for Peer {
    fn default() -> Self {
        Self {
            rpc: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
            name: String::new(),
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.rpc)
    }
}
