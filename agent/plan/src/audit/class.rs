//! Which requests are recorded, and which entries share their space in the log.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::entry::{ActorRole, Entry, Interface};

/// The routes on which `dry_run` prevents any change.
const DRY_RUNS: [&str; 3] = [
    "/v1/swarmer/stacks/",
    "/v1/swarmer/projects/",
    "/v1/swarmer/images-prune",
];
/// The routes on which programs renew a session or a TTL check.
#[rustfmt::skip]
const HEARTBEATS: [&str; 6] = [
    "/v1/session/renew/", "/v1/agent/check/pass/", "/v1/agent/check/warn/", "/v1/agent/check/fail/",
    "/v1/agent/check/update/",
    "/v1/swarmer/replication",
];
/// The routes that programs call often: Consul's data, and the progress of long commands.
#[rustfmt::skip]
const FREQUENT: &[&str] = &[
    "/v1/kv", "/v1/txn", "/v1/session/", "/v1/event/", "/v1/catalog/", "/v1/query", "/v1/agent/service/",
    "/v1/agent/check/", "/v1/swarmer/upgrade/roll", "/v1/swarmer/upgrade/in-place", "/v1/swarmer/projects-image",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Class {
    /// Changes by operators on servers.
    Operators,
    /// Deploys, pushes and node maintenance by all other clients on servers.
    Deployers,
    /// The same two classes on workers, which could invent entries.
    Workers,
    /// Writes of keys, sessions and services by operators.
    OperatorKeys,
    /// Writes of keys, sessions and services by everybody else.
    Keys,
    Refused,
}

/// The entries that a reader asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Changes,
    Keys,
    Refused,
    All,
}

/// Whether a request is a read or a heartbeat, and is therefore not recorded. `target` is its path and query.
pub fn is_read(api: Interface, method: &str, target: &str) -> bool {
    let path = || target.split('?').next().unwrap_or_default();
    let is_get = matches!(method, "GET" | "HEAD" | "OPTIONS");
    match api {
        Interface::Http | Interface::Registry if is_get => true,
        Interface::Http => HEARTBEATS.iter().any(|route| target.starts_with(route)),
        // A WebSocket gives access to a container's input.
        Interface::Docker if is_get => !path().ends_with("/attach/ws"),
        Interface::Docker => {
            let path = path();
            let waits = path.ends_with("/wait") || path.ends_with("/resize");
            method == "POST" && waits
        }
        Interface::Registry => false,
    }
}

fn is_dry_run(entry: &Entry) -> bool {
    let (path, query) = entry.path.split_once('?').unwrap_or_default();
    let is_flag = |pair: &str| pair.split('=').next() == Some("dry_run");
    let has_flag = DRY_RUNS.iter().any(|route| path.starts_with(route));
    entry.method == "PUT" && has_flag && query.split('&').any(is_flag)
}

impl Class {
    pub const ALL: [Self; 6] = [
        Self::Operators,
        Self::Deployers,
        Self::Workers,
        Self::OperatorKeys,
        Self::Keys,
        Self::Refused,
    ];

    /// The class of a finished request; `None` if it is not recorded.
    pub fn of(entry: &Entry) -> Option<Self> {
        let role = entry.by.role;
        let path = entry.path.as_str();
        let is_operator = matches!(role, ActorRole::Root | ActorRole::Operator);
        let may_deploy = matches!(role, ActorRole::Deployer | ActorRole::Maintainer);
        let succeeded = entry.status.is_some_and(|status| status < 400);
        let is_refused = match entry.api {
            _ if matches!(entry.status, Some(401 | 403..=405 | 413)) => true,
            // A worker's registry has not verified the token of a request that failed.
            Interface::Registry => !succeeded,
            _ => !succeeded && matches!(role, ActorRole::Anonymous | ActorRole::Viewer),
        };
        let is_image =
            path.starts_with("/v2/") && (path.contains("/manifests/") || entry.method == "DELETE");
        let is_frequent = FREQUENT.iter().any(|route| path.starts_with(route));
        Some(match entry.api {
            _ if is_refused => Self::Refused,
            // A deploy begins with a dry run, so a refused one is recorded.
            Interface::Http if is_dry_run(entry) => return None,
            Interface::Registry if is_operator && path.starts_with("/restic/") => {
                Self::OperatorKeys
            }
            // Layers change no image, and the nodes' replicas and backups are the cluster's own work.
            Interface::Registry if !is_image => return None,
            Interface::Http if is_operator && is_frequent => Self::OperatorKeys,
            _ if is_operator => Self::Operators,
            Interface::Http if succeeded && path.starts_with("/v1/agent/maintenance") => {
                Self::Deployers
            }
            Interface::Http if !may_deploy || is_frequent => Self::Keys,
            _ => Self::Deployers,
        })
    }

    /// The class in which a server stores a worker's entries.
    #[must_use]
    pub fn on_worker(self) -> Self {
        match self {
            Self::Operators | Self::Deployers => Self::Workers,
            other => other,
        }
    }

    /// Whether equal requests are counted for a while, instead of being stored at once.
    pub fn is_summarised(self) -> bool {
        !Kind::Changes.includes(self)
    }
}

impl Kind {
    pub fn includes(self, class: Class) -> bool {
        let of_class = match class {
            Class::Operators | Class::Deployers | Class::Workers => Self::Changes,
            Class::OperatorKeys | Class::Keys => Self::Keys,
            Class::Refused => Self::Refused,
        };
        self == Self::All || self == of_class
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "changes" => Ok(Self::Changes),
            "keys" => Ok(Self::Keys),
            "refused" => Ok(Self::Refused),
            "all" => Ok(Self::All),
            _ => Err(format!(
                "unknown kind {text:?}: expected changes, keys, refused or all"
            )),
        }
    }
}
