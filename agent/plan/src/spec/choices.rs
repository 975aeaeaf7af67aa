//! What a stack remembers about its Compose project between deploys.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What a translation needs to know about an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageFacts {
    pub volumes: Vec<String>,
    /// Empty if the ports are unknown.
    pub exposed_ports: Vec<u16>,
    /// Empty for root. `None`: the user is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// `None`: the image has no health check, or that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health_check: Option<HealthTiming>,
    /// Whether the image shows signs of `/bin/sh`. `None`: its settings were not read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_shell: Option<bool>,
}

/// The timing of a health check, in nanoseconds. Zero stands for Docker's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthTiming {
    pub start_period: u64,
    pub interval: u64,
    pub timeout: u64,
    pub retries: u64,
}

impl HealthTiming {
    /// Reads the `Healthcheck` of a container or an image. What it leaves open is taken from `defaults`.
    pub fn of(check: &Value, defaults: Self) -> Self {
        let read = |key: &str, default| {
            check[key]
                .as_u64()
                .filter(|set| *set > 0)
                .unwrap_or(default)
        };
        Self {
            start_period: read("StartPeriod", defaults.start_period),
            interval: read("Interval", defaults.interval),
            timeout: read("Timeout", defaults.timeout),
            retries: read("Retries", defaults.retries),
        }
    }
}

/// Whether a command, given as a list of words, runs a shell or a shell script.
pub fn is_shell_command(words: &Value) -> bool {
    let program = words[0].as_str().unwrap_or_default();
    matches!(program.rsplit(['/', '.']).next(), Some("sh" | "bash"))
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
