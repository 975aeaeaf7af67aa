//! The input and output of the subcommands of `swarmer host`. Each value is one line of JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarmer_core::config::Secret;
use swarmer_plan::network::encryption::OverlayDefaults;

use super::changes::Change;
use super::facts::Port;

/// A subcommand that changes the host locks this file. It keeps running after its connection is lost.
pub const LOCK: &str = "/run/swarmer-host.lock";

/// What a host should become. It has no `Debug`, because `config` contains the token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// The complete text of swarmer.yaml.
    pub config: String,
    pub stack: String,
    pub dc: String,
    /// The node's address.
    pub address: IpAddr,
    /// The version of the package to install.
    pub version: String,
    /// The UDP port of the overlay networks.
    pub data_port: u16,
    /// The networks from which ufw admits the members-only ports. An empty list means all
    /// addresses, which is right only if the agent's own firewall is on.
    pub member_networks: Vec<IpNet>,
    /// The site settings to apply, as YAML.
    pub site: Option<String>,
}

/// The input of `apply`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Apply {
    pub setup: Setup,
    /// The changes that the operator agreed to. `apply` makes no others.
    pub changes: Vec<Change>,
    /// The path of the package on the host. Only `Change::InstallPackage` needs it.
    pub package: String,
}

/// The input of `undo`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    /// Only report the steps.
    pub dry_run: bool,
}

/// One line of the output of `apply`, `undo` and `restore`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// A step begins.
    Step(String),
    /// Something that the operator should read, but that does not stop the run.
    Warning(String),
    /// A line for the summary at the end of the command.
    Summary(String),
    /// The last line of a run that succeeded.
    Done,
}

/// The input of `listen`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listen {
    pub address: IpAddr,
    pub ports: Vec<Port>,
    /// `listen` ends after this time, or earlier when its standard input is closed.
    pub seconds: u64,
}

/// What `listen` prints once it has bound the ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listening {
    /// The ports that could not be bound because they are in use.
    pub in_use: Vec<Port>,
}

/// The input of `probe`. The output is a `Vec<Reach>` in the order of the targets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    pub targets: Vec<(IpAddr, Port)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reach {
    /// The port is open. If `listen` answered, `seen_as` is the source address that it saw.
    Open {
        seen_as: Option<IpAddr>,
    },
    Refused,
    /// Nothing answered. A UDP port gives this result also if a program other than `listen` has it.
    TimedOut,
    Failed(String),
}

/// The input of `overlay`, which creates the network, prints the IDs of the drained and paused nodes, and removes the
/// network when its input is closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlay {
    pub name: String,
    pub defaults: OverlayDefaults,
    /// Whether this command has created the Swarm, so that ingress may be recreated with the hosts' MTU.
    pub is_new_swarm: bool,
}

/// The first input of `check`, which answers with [`Checked`]. The second input is a list of the other containers'
/// addresses, and its answer is a [`Crossing`] for each. The container is removed when the input is closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The registry's host name.
    pub registry: String,
    pub registry_port: u16,
    /// The overlay network of the container. Without one, it is on Docker's default bridge.
    pub network: Option<String>,
}

/// A running container, from an image that the host has pulled from the cluster's registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    pub address: Option<Ipv4Addr>,
    /// Whether the container resolves the cluster's names.
    pub resolves: bool,
    /// The version of the Docker Engine.
    pub engine: String,
}

/// Which packets reach another container, and return.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Crossing {
    None,
    OnlySmall,
    FullSize,
}

/// The input of `backup`, which answers with [`Backup`]. It has no `Debug`, because it contains secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSource {
    pub url: String,
    /// The credentials that restic needs for the URL.
    pub environment: BTreeMap<String, String>,
    pub key: Secret,
    /// The beginning of a backup's ID. `None` means the newest backup.
    pub backup: Option<String>,
    pub skips_volume_check: bool,
    pub is_rehearsal: bool,
    pub replaces_keys: bool,
    /// The server token of the new keys, if the operator has chosen it.
    pub token: Option<Secret>,
    /// The command has `--site`, so the backup's site settings are not used.
    pub has_site: bool,
}

/// What the hosts of a restore must know about the backup beforehand.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    pub id: String,
    pub stack: String,
    pub dc: String,
    /// The certificate of the cluster's CA, in PEM.
    pub ca: String,
    pub is_encrypted: bool,
    /// The registry's port, which is a part of the images' names.
    pub registry_port: Option<u16>,
    /// The address of the manager whose Swarm state is in the backup.
    pub manager: Option<IpAddr>,
    /// The servers of the original cluster that still answer.
    pub running: Vec<IpAddr>,
    /// The addresses of all its nodes.
    pub addresses: BTreeSet<IpAddr>,
    /// Confirms the request for new keys. The CLI of 0.8.0 cannot parse the answer without this.
    pub replaces_keys: bool,
    /// The site settings for all hosts, as YAML, unless the command has `--site`. They can contain a password.
    pub site: Option<String>,
    /// Sentences for the operator.
    pub description: Vec<String>,
}

/// The input of `restore`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    pub source: BackupSource,
    pub setup: Setup,
    /// The text in `setup.config` that the restored cluster's new server token replaces.
    pub placeholder: String,
}
