//! JSON responses under `/v1/swarmer/` that the agent writes and the CLI reads.

use serde::{Deserialize, Serialize};

use swarmer_core::model::Role;
use swarmer_core::plan::deploys::DeploySummary;
use swarmer_core::plan::upgrade::rolling::RollingUpgrade;
use swarmer_core::plan::volumes::{Backup, BackupSize, Summary};

pub use crate::docker::services::{ServiceOverview, TaskOverview};
pub use crate::docker::{SwarmNode, SwarmServiceStatus, TaskError};
pub use crate::machine::package::Installed;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Ca {
    pub certificate: String,
}

#[derive(Default, Serialize, Deserialize)]
pub struct StackSummary {
    pub services: u64,
    /// `None` if another program deployed the stack.
    pub newest: Option<DeploySummary>,
}

#[derive(Serialize, Deserialize)]
pub struct VolumeDetails {
    #[serde(flatten)]
    pub summary: Summary,
    #[serde(rename = "copies")]
    pub backups: Vec<Backup>,
    pub repository: String,
    pub before: String,
    /// Backups that were made by version 0.2.0 have no size.
    #[serde(default)]
    pub sizes: Vec<BackupSize>,
}

/// A token without its secret.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TokenSummary {
    /// The public ID, 16 hexadecimal digits.
    #[serde(rename = "ID")]
    pub id: String,
    pub role: Role,
    pub description: String,
    /// In milliseconds of cluster time.
    pub created: u64,
    pub revoked: bool,
}

/// The token must never be logged, so this has no `Debug`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreatedToken {
    pub token: String,
    #[serde(flatten)]
    pub summary: TokenSummary,
}

/// Also the body of the request that stores an upgrade.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StoredUpgrade<T = Option<RollingUpgrade>> {
    /// The record's index, for compare-and-set; 0 if there is no record.
    pub index: u64,
    pub roll: T,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpgradeFinished {
    pub version: String,
    /// The oldest version that can read what the cluster writes.
    pub oldest_reader: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PackageStatus {
    pub last: Option<Installed>,
    /// Why the agent is not healthy; empty if it is.
    #[serde(rename = "NotWhole")]
    pub problem: String,
}
