//! JSON responses under `/v1/swarmer/` that the agent writes and the CLI reads.

use std::collections::BTreeMap;

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use swarmer_core::config::Secret;
use swarmer_core::model::grant::{Grant, RestrictedRole};
use swarmer_core::model::{Role, UnixMillis};
use swarmer_plan::alerts::DeliveryStatus;
use swarmer_plan::alerts::targets::Format;
use swarmer_plan::deploys::DeploySummary;
use swarmer_plan::jobs::{Run, Settings as JobSettings};
use swarmer_plan::upgrade::rolling::RollingUpgrade;
use swarmer_plan::volumes::{Backup, BackupSize, RestoreChoice, Summary};

/// The body of the response while no server leads. Consul has the same text.
pub const NO_LEADER: &str = "No cluster leader";
/// The code of that response, in the header `X-Swarmer-Error`.
pub const NO_LEADER_CODE: &str = "no_leader";
/// The cluster has refused a write.
pub const REFUSED_CODE: &str = "refused";
pub const TOO_LARGE_CODE: &str = "too_large";
/// Stored data is damaged, or has a newer format.
pub const UNREADABLE_CODE: &str = "unreadable";

/// Whether a retry may succeed, as after an election or a restart. A server marks its permanent errors by their code.
pub fn is_transient(status: u16, code: Option<&str>) -> bool {
    matches!(status, 500 | 503)
        && !matches!(code, Some(REFUSED_CODE | TOO_LARGE_CODE | UNREADABLE_CODE))
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Ca {
    pub certificate: String,
}

#[derive(Serialize, Deserialize)]
pub struct AlertSettings {
    pub targets: Vec<AlertTarget>,
    pub heartbeat: Option<AlertTarget>,
    /// The end of the current mute.
    pub muted_until: Option<UnixMillis>,
}

#[derive(Serialize, Deserialize)]
pub struct AlertTarget {
    pub name: String,
    pub format: Format,
    pub host: String,
    pub warnings: bool,
    pub delivery: DeliveryStatus,
}

/// The result of sending a test message.
#[derive(Serialize, Deserialize)]
pub struct AlertTest {
    pub name: String,
    /// The server that sent the message.
    pub server: String,
    pub error: Option<String>,
}

/// The result of an alert test on the server that was asked, and on the other servers.
#[derive(Serialize, Deserialize)]
pub struct AlertTests {
    #[serde(flatten)]
    pub own: AlertTest,
    /// `None` unless the request has `?all`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub others: Option<Vec<AlertTest>>,
    /// The servers that are unreachable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub untested: Vec<String>,
}

/// An alert target or the off-site repository, to which a server cannot connect.
#[derive(Serialize, Deserialize)]
pub struct FailedConnection {
    pub to: String,
    pub error: String,
}

/// The newest recovery or restore of the cluster.
#[derive(Serialize, Deserialize)]
pub struct Recovered {
    pub by: String,
    pub time: UnixMillis,
    /// Counts the cluster's recoveries from 1.
    pub number: u64,
    /// Whether a quorum has confirmed the leader, and the answering server has the recovered state.
    pub writable: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub struct StackSummary {
    pub services: u64,
    /// `None` if another program deployed the stack.
    pub newest: Option<DeploySummary>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct JobOverview {
    /// The name of the job's Swarm service.
    pub name: String,
    pub stack: Option<String>,
    #[serde(flatten)]
    pub settings: JobSettings,
    /// Why the job is not scheduled.
    pub error: Option<String>,
    /// `swarmer job pause` has paused the schedule.
    pub paused: bool,
    /// `swarmer stop` has paused the schedule.
    pub stopped: bool,
    pub next_due: Option<UnixMillis>,
    /// The same time as text, in the job's time zone.
    pub next_due_local: Option<String>,
    /// The newest run that has succeeded, failed or timed out.
    pub last_result: Option<Run>,
    /// Newest first.
    pub runs: Vec<Run>,
}

/// A run of a scheduled job with the end of its output.
#[derive(Serialize, Deserialize)]
pub struct RunOutput {
    pub run: Run,
    pub text: String,
    /// Whether earlier output is left out.
    pub is_cut: bool,
    /// Why output of a run that has not ended is missing.
    pub unread: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct VolumeDetails {
    #[serde(flatten)]
    pub summary: Summary,
    #[serde(rename = "copies")]
    pub backups: Vec<Backup>,
    pub repository: String,
    pub before: String,
    /// Backups that version 0.2.0 stored have no size.
    pub sizes: Vec<BackupSize>,
    /// The times of the backups that are incomplete for this volume, or for one that is restored with it.
    pub incomplete_in_group: BTreeSet<UnixMillis>,
    /// The cluster was recovered, and has not found out yet which backups are complete.
    pub is_unchecked: bool,
}

impl VolumeDetails {
    /// Describes which volumes and services a restore of the group's backups from `time` affects.
    pub fn restore_effects(group: &[Self], time: UnixMillis) -> Vec<String> {
        let mut restored = Vec::new();
        let mut services = BTreeSet::new();
        let mut notes = Vec::new();
        for Self {
            summary, backups, ..
        } in group
        {
            let name = summary.name.as_str();
            if summary.backup_health.incomplete.contains(&time) {
                notes.push(format!("This backup of {name} is incomplete, so the restore will fail. Choose another one."));
            }
            services.extend(summary.services.iter().map(String::as_str));
            if backups.iter().any(|backup| backup.time == time) {
                restored.push(name)
            } else {
                notes.push(RestoreChoice::stays(name))
            }
        }
        let mut lines = vec![format!(
            "Everything written since then is set aside, and is no longer in: {}.",
            restored.join(", ")
        )];
        lines.extend(RestoreChoice::restarts(services));
        lines.extend(notes);
        lines
    }

    /// The backup that a restore uses unless another one is named, or the reason why there is none.
    pub fn default_backup(&self) -> Result<&Backup, String> {
        let name = &self.summary.name;
        let mut backups = self.backups.iter();
        match backups.rfind(|backup| !self.incomplete_in_group.contains(&backup.time)) {
            _ if self.backups.is_empty() => Err(format!("{name} has no backup")),
            _ if self.is_unchecked => Err(format!(
                "the backups of {name} have not been checked since the cluster was recovered: try again later, or name a backup with --backup"
            )),
            found => found.ok_or_else(|| format!("{name} has no complete backup")),
        }
    }
}

/// Who the caller of a request is, and in which cluster.
#[derive(Clone, Serialize, Deserialize)]
pub struct Identity {
    /// `operator`, `maintainer`, `deployer`, `viewer`, `server`, `worker`, or `client` on plain HTTP.
    pub role: String,
    /// The stacks to which the token is limited, separated by commas.
    pub stack: Option<String>,
    /// The ID of the caller's token.
    pub token: Option<String>,
    /// When the token expires.
    pub expires: Option<UnixMillis>,
    /// `STACK:DC`.
    pub cluster: String,
    /// The registry's host name and port.
    pub registry: String,
    /// The HTTPS addresses of the servers.
    pub servers: Vec<SocketAddr>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum TokenRole {
    Join(Role),
    Restricted(RestrictedRole),
}

impl TokenRole {
    /// Checks that a token of this role can have these stacks, and can expire if it `expires`.
    pub fn check(self, stacks: &[impl AsRef<str>], expires: bool) -> Result<(), String> {
        match self {
            Self::Restricted(role) => Grant::new(role, stacks).map(drop),
            Self::Join(_) if !stacks.is_empty() => {
                Err("only viewer, deployer and maintainer tokens have stacks".to_owned())
            }
            Self::Join(role) if expires && role != Role::Operator => {
                Err(format!("a {role} token cannot expire"))
            }
            Self::Join(_) => Ok(()),
        }
    }
}

impl FromStr for TokenRole {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let restricted = |_| text.parse().map(Self::Restricted);
        text.parse()
            .map(Self::Join)
            .or_else(restricted)
            .map_err(|_| {
                format!("{text:?} is not a role: use server, worker, operator, maintainer, deployer or viewer")
            })
    }
}

impl fmt::Display for TokenRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Join(role) => role.as_str(),
            Self::Restricted(role) => role.as_str(),
        })
    }
}

/// A token without its secret.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TokenSummary {
    /// The public ID, 16 hexadecimal digits.
    #[serde(rename = "ID")]
    pub id: String,
    pub role: TokenRole,
    pub description: String,
    /// In milliseconds of cluster time; for a restricted token, in Unix milliseconds.
    pub created: u64,
    pub revoked: bool,
    /// `None` if the date is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_at: Option<UnixMillis>,

    /// The stacks to which the token is limited, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<UnixMillis>,
}

/// The token must never be logged, so this has no `Debug`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreatedToken {
    pub token: Secret,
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
    /// Names the other members that are too old for this agent, with the remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated_members: Option<String>,
    /// Why the agent is not healthy; empty if it is.
    #[serde(rename = "NotWhole")]
    pub problem: String,
    /// The version of the running agent.
    pub version: String,
}

/// The [`PackageStatus::problem`] of an agent that still runs the program of the previous package.
pub const NOT_RESTARTED: &str = "the previous agent is still running, because swarmer.service was not restarted: check whether /usr/sbin/policy-rc.d forbids restarts";

/// The result of the last package installation.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Installed {
    pub digest: String,
    /// False while the package is being installed.
    pub is_over: bool,
    /// Why the host kept or rolled back to its previous package. It is empty if the installation succeeded.
    pub why: String,
}

impl TokenSummary {
    /// See [`swarmer_core::model::TokenRow::is_founding`].
    pub fn is_founding(&self) -> bool {
        self.created == 0 && self.description.is_empty()
    }
}

/// A node's site settings. It has no `Debug`, because it contains the proxy's password.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SiteStatus {
    /// The settings as YAML. `None` if the node's file is invalid.
    pub document: Option<String>,
    /// The variables that give a program the proxy of these settings.
    pub environment: BTreeMap<String, String>,
    pub is_changing: bool,
    /// Why the last change has failed. Empty if it has not.
    pub failure: String,
}

/// The result of testing new site settings on a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SiteCheck {
    pub problems: Vec<String>,
    pub restarts_docker: bool,
}
