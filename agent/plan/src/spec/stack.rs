//! A stack: the specifications that a Compose file defines.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What must be true of a dependency before the dependent service is created or updated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Condition {
    /// `service_started`
    Started,
    /// `service_healthy`
    Healthy,
    /// `service_completed_successfully`
    Completed,
}

/// A key with the keys above it, such as `environment`, `DATABASE_URL`.
pub type KeyPath = Vec<String>;

/// The objects that a Compose file defines, by their names in Docker, as specifications for Docker's API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stack {
    pub name: String,
    pub services: BTreeMap<String, Value>,
    pub networks: BTreeMap<String, Value>,
    /// The networks that must already exist.
    pub external_networks: BTreeSet<String>,
    pub configs: BTreeMap<String, StackFile>,
    pub secrets: BTreeMap<String, StackFile>,
    /// Warnings about keys that have no effect.
    pub notes: Vec<String>,
    /// For each dependent service, its dependencies and their conditions. Names are as in `services`.
    #[serde(default)]
    pub depends_on: BTreeMap<String, BTreeMap<String, Condition>>,
    /// For each service, the keys whose values come from a variable or an env file. A service is missing if
    /// that is unknown, as in a stack that version 0.2.0 stored.
    #[serde(default)]
    pub from_environment: BTreeMap<String, BTreeSet<KeyPath>>,
}

/// The content of a config or secret, and the rest of its specification.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StackFile {
    pub spec: Value,
    #[serde(with = "content")]
    pub content: Vec<u8>,
    /// The version that is in the Swarm is kept, whatever its content.
    #[serde(default)]
    pub keeps: bool,
}

/// Serializes the content in base64, as Docker's API does.
mod content {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(content: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD.encode(content))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        let text = String::deserialize(from)?;
        STANDARD.decode(text).map_err(D::Error::custom)
    }
}
