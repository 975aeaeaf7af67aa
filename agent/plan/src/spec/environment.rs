//! How the environment of a service is made from its project's variables. `swarmer up` records this, so that a
//! server can fill in other values without the project's files.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub type Variables = BTreeMap<String, String>;

/// The layers of an environment, of which a later one wins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EnvironmentTemplate {
    /// The values of the env files that come before the project's `.env`.
    pub defaults: Variables,
    /// The service has the project's `.env` as an `env_file`.
    pub takes_all: bool,
    /// In Compose's syntax. `None` takes the variable of the same name.
    pub values: BTreeMap<String, Option<String>>,
    pub overrides: BTreeMap<String, Override>,
    /// A deployer has written this template for a service that only operators may change, so it is not rendered.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_frozen: bool,
}

/// Who has written the templates of a stack, from the least to the most trusted (safety.md, T12).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TemplateAuthor {
    /// Version 0.5.0 has stored them, or the policy has not seen them yet.
    #[default]
    Unknown,
    /// The protected services have an operator's templates or frozen ones. A deployer may have written the rest.
    Deployer,
    Operator,
}

impl TemplateAuthor {
    pub fn is_unknown(&self) -> bool {
        *self == Self::Unknown
    }
}

/// A variable whose value came from elsewhere, such as the shell. It lasts until the stored value changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Override {
    pub value: String,
    pub replaces: Option<String>,
}
