//! The messages between a node's replication service and the cluster. They are JSON.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::pair::{Pair, Replica, ReplicaReport};

/// The result of the service's check of its host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostCheck {
    /// Why the host cannot store replicas, and how to fix that.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaRequest {
    /// Answer: the names of the volumes of which the node is to have a replica.
    List,
    /// Answer: an [`ExchangeReply`].
    Exchange(Exchange),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Exchange {
    pub volume: String,
    pub saved: Option<SavedReplica>,
    pub report: ReplicaReport,
    /// A request, with the epoch that the node had read before it looked at its device (F2).
    pub request: Option<(u64, PairRequest)>,
}

/// What a node stores beside its replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedReplica {
    pub id: u64,
    /// The minor number of the device on this node.
    pub minor: u32,
    pub is_owner: bool,
    /// The pair's epoch when the node got its role. A recovered cluster may have an older record.
    pub epoch: u64,
    /// Whether the replica has ever had the volume's data.
    pub was_active: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PairRequest {
    /// The owner may write without the standby (F1).
    WriteAlone,
    /// The owner has disconnected with a sound disk, so it may start by itself after a reboot (F6).
    StayAlone,
    /// The owner is about to connect.
    Link,
    /// The owner is connected to a standby that has all data.
    InSync,
    /// The owner cannot vouch for its own disk, and asks the standby to take over (F6).
    Resign,
    /// The standby with this attachment is about to connect. This cancels its earlier requests (F4).
    Join(u64),
    /// The standby has disconnected, and has all data (F3, F4).
    TakeOver,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExchangeReply {
    /// `None`: the node is to have no replica.
    pub assignment: Option<Assignment>,
    /// The saved replica has no data that is needed.
    pub is_obsolete: bool,
    pub is_granted: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Assignment {
    pub pair: Pair,
    pub is_owner: bool,
    /// The address of the other replica's node. `None`: that node is not a member.
    pub peer_address: Option<IpAddr>,
    /// Whether that node holds its lease.
    pub is_peer_alive: bool,
    /// Whether the volume is in sync, and so are all others that its services need.
    pub can_fail_over: bool,
    pub is_handed_over: bool,
}

impl Assignment {
    /// This node's replica, and the other one.
    pub fn replicas(&self) -> (&Replica, &Replica) {
        if self.is_owner {
            (&self.pair.owner, &self.pair.standby)
        } else {
            (&self.pair.standby, &self.pair.owner)
        }
    }

    /// Whether the next connection may overwrite what this node has written alone (F7).
    pub fn discards_data(&self) -> bool {
        !self.is_owner && self.pair.is_deposed
    }

    /// A blank replica must never take the place of an owner's lost one: an outdated standby would fill it.
    pub fn may_create(&self) -> bool {
        !self.is_owner || !self.pair.is_active
    }
}
