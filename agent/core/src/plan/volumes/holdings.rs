//! What a node says of the volumes on its disk.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Holdings {
    /// Bytes, on the disk of Docker's volumes.
    pub free: u64,
    /// It is about to leave the cluster, and takes no volumes.
    pub leaving: bool,
    pub volumes: BTreeMap<String, Holding>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Holding {
    /// Its folder is there, and not empty.
    pub has_data: bool,
    pub in_use: bool,
    /// Its folder is there, and is or was the home with this [mark](super::Home::mark).
    pub mark: Option<u64>,
    /// The node has a mirror of it, so that it needs only what has changed since.
    pub mirror: bool,
}
