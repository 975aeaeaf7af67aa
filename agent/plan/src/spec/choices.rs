//! What a stack remembers about its Compose project between deploys.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// An image's `VOLUME` and `EXPOSE` instructions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageFacts {
    pub volumes: Vec<String>,
    /// Empty if the ports are unknown.
    pub exposed_ports: Vec<u16>,
}

/// The decisions that a stack remembers between deploys. Services have the names that the file gives them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Choices {
    /// The names that the proxy routes to each service.
    pub hosts: BTreeMap<String, Vec<Host>>,
    /// Whether a port is published, by the key of its question.
    pub ports: BTreeMap<String, bool>,
    /// What each bind mount becomes, by the result of `mount_key`.
    pub mounts: BTreeMap<String, MountKind>,
    /// The keys of the mounts that were read-only when they became configuration.
    pub read_only_mounts: BTreeSet<String>,
    /// The `VOLUME` paths of each service's image. They keep the service's volumes mounted when a later deploy
    /// cannot inspect the image.
    pub image_volumes: BTreeMap<String, BTreeSet<String>>,
}

impl Choices {
    /// Records the operator's decision about a bind mount.
    pub fn choose_mount(&mut self, key: &str, kind: MountKind) {
        self.read_only_mounts.remove(key);
        self.mounts.insert(key.to_owned(), kind);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// A host name, optionally with a path.
    pub name: String,
    /// The container's port. `None`: it is taken from the file or the image.
    pub port: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MountKind {
    /// The mount becomes a pinned volume.
    Data,
    /// The local files are shipped as configs.
    Config,
    /// The mount is left out.
    Omit,
}
