//! What a node reports about the volumes on its disk.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use swarmer_core::model::Fact;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Holdings {
    /// The free bytes on the disk of Docker's volumes.
    pub free: u64,
    /// The node is about to leave the cluster, and accepts no volumes.
    pub leaving: bool,
    /// A leaving node stays if its volumes cannot be moved.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub can_stay: bool,
    pub volumes: BTreeMap<String, Holding>,
    /// The volumes that have a driver or options. They cannot be pinned.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub with_options: BTreeSet<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub immovable: Vec<ImmovableMount>,
}

/// The anonymous volumes in which this node's tasks have data.
pub const VOLUMES_ANONYMOUS: Fact<Vec<ImmovableMount>> = Fact::sorted_json("volumes_anonymous");

/// A volume with data that a task mounts, and that cannot move to another node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct ImmovableMount {
    pub service: String,
    /// The path in the container.
    pub target: String,
    /// The host path or device that the volume is bound to. `None`: the volume is anonymous.
    pub device: Option<String>,
}

impl fmt::Display for ImmovableMount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has data in {}, ", self.service, self.target)?;
        match &self.device {
            Some(device) => write!(f, "a volume that is bound to {device} on its node"),
            None => f.write_str("an anonymous volume that Docker deletes with the task"),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Holding {
    /// The volume's directory exists and is not empty.
    pub has_data: bool,
    pub in_use: bool,
    /// The directory exists, and is or was the owner's directory with this [mark](super::Owner::mark).
    pub mark: Option<u64>,
    /// The node has a mirror of the volume, so a transfer only needs to send changes.
    pub mirror: bool,
    /// The path to which the node has renamed the directory after it stopped a task on it. No task can start on a
    /// quarantined directory, but it counts as the node's directory until a job or an operator decides about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quarantine: Option<String>,
    /// The node has mounted the volume's replica, but containers cannot use it yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unlinked: bool,
    /// The directory's [`super::BackupCounter`]. Replicas have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_counter: Option<u64>,
}
