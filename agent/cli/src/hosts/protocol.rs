//! The input and output of `swarmer host listen|probe|apply|undo`. Each value is one line of JSON.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::changes::Change;
use super::facts::Port;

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
}

/// The input of `apply`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Apply {
    pub setup: Setup,
    /// The changes that the operator agreed to. `apply` makes no others.
    pub changes: Vec<Change>,
    /// The path of the package on the host. Only `Change::InstallPackage` needs it.
    pub package: Option<String>,
}

/// The input of `undo`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    /// Only report the steps.
    pub dry_run: bool,
}

/// One line of the output of `apply` and `undo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// A step begins.
    Step(String),
    /// Something that the operator should read, but that does not stop the run.
    Warning(String),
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
