//! What `swarmer host inspect` reports about one host.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarmer_core::model::UnixMillis;

/// The state of a host. It has no `Debug`, because `config` and `daemon_json` can contain secrets.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    pub hostname: String,
    /// The content of /etc/machine-id. Machines cloned from one disk can share it.
    pub machine_id: String,
    pub system: System,
    /// The host's clock, read just before the facts are printed.
    pub clock_ms: UnixMillis,
    /// Free and total bytes of the file system that holds /var/lib/swarmer.
    pub disk_free: u64,
    pub disk_total: u64,
    /// The addresses of all interfaces except loopback and Docker's. Link-local addresses are left out.
    pub addresses: Vec<Address>,
    pub sockets: Vec<Socket>,
    pub docker: Docker,
    /// The text of /etc/docker/daemon.json, if the file exists.
    pub daemon_json: Option<String>,
    pub resolver: Resolver,
    pub firewall: HostFirewall,
    /// The output of `iptables -S`.
    pub iptables: String,
    /// Whether a restore has begun on this host, and has not ended.
    pub is_restoring: bool,
    /// The version of the `swarmer` package, if it is completely installed.
    pub package: Option<String>,
    /// The packages that a node needs besides Docker's, and that are not installed.
    pub missing_packages: Vec<String>,
    /// The text of /etc/swarmer/swarmer.yaml, if the file exists. It usually contains a token.
    pub config: Option<String>,
    /// The host's site settings, if it has valid ones. They can contain a password.
    pub site: Option<String>,
    /// Whether /var/lib/swarmer holds a node's credentials.
    pub has_node_data: bool,
    pub agent_running: bool,
    /// The files that `apply` owns completely and that exist, each with its text.
    pub own_files: Vec<(String, String)>,
    /// The containers that an interrupted run stopped and did not start again.
    pub stopped_containers: Vec<Container>,
    /// Whether an earlier `apply` recorded changes that `undo` can take back.
    pub has_record: bool,
}

impl Facts {
    pub fn engine(&self) -> Option<&Engine> {
        match &self.docker {
            Docker::Running(engine) => Some(engine),
            _ => None,
        }
    }

    pub fn swarm(&self) -> Option<&Swarm> {
        self.engine()?.swarm.as_ref()
    }

    pub(super) fn has_file(&self, path: &str, text: &str) -> bool {
        let mut files = self.own_files.iter();
        files.any(|(name, content)| name == path && content == text)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct System {
    /// `ID` in /etc/os-release, such as `debian` or `ubuntu`.
    pub id: String,
    /// `VERSION_ID`, such as `12` or `24.04`. It is empty on Debian testing.
    pub version: String,
    /// `PRETTY_NAME`.
    pub name: String,
    pub has_systemd: bool,
    pub has_apt: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub interface: String,
    /// The address with its prefix length, such as 10.0.0.5/24.
    pub network: IpNet,
    /// Whether the default route uses this interface.
    pub is_default: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Port {
    Tcp(u16),
    Udp(u16),
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(number) => write!(f, "{number}/tcp"),
            Self::Udp(number) => write!(f, "{number}/udp"),
        }
    }
}

/// A listening socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Socket {
    pub address: IpAddr,
    pub port: Port,
    /// The name of the process. It is empty for the kernel's sockets, such as VXLAN's.
    pub process: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Docker {
    #[default]
    Missing,
    /// The engine is installed as a snap.
    Snap,
    /// The `docker` command is Podman's.
    Podman,
    /// Only a user's rootless engine is running.
    Rootless,
    /// The engine is installed, but not running.
    Stopped,
    /// The engine is not running, and its data directory has the state of a Swarm.
    StoppedInSwarm,
    Running(Box<Engine>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Engine {
    pub version: String,
    pub data_root: String,
    pub live_restore: bool,
    /// The command line of dockerd.
    pub arguments: Vec<String>,
    pub swarm: Option<Swarm>,
    /// The running containers.
    pub containers: Vec<Container>,
    /// Whether an interrupted run changed daemon.json and did not finish restarting the engine.
    pub restart_pending: bool,
}

/// The Swarm that the engine is a member of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Swarm {
    /// Docker's `LocalNodeState`: `active`, `pending`, `locked` or `error`.
    pub state: String,
    pub node_id: String,
    /// The address that the engine advertises.
    pub address: String,
    pub is_manager: bool,
    /// Whether a manager needs the unlock key after a restart.
    pub is_autolocked: bool,
    /// Only managers know the Swarm's ID, its number of nodes, its overlay port and its address pools.
    pub cluster_id: Option<String>,
    pub nodes: Option<u32>,
    pub data_port: Option<u16>,
    #[serde(default)]
    pub address_pools: Vec<String>,
    /// The managers, as ADDRESS:PORT.
    pub managers: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    pub id: String,
    pub name: String,
    /// Whether the container is a task of a Swarm service. Swarm replaces it after a restart.
    pub is_task: bool,
    /// Whether the container was started with `--rm`, so that Docker deletes it when it stops.
    pub auto_remove: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolver {
    /// The text of /etc/resolv.conf.
    pub resolv_conf: String,
    /// The text of /etc/hosts.
    pub hosts: String,
    /// The file that /etc/resolv.conf is, after following symbolic links.
    pub target: String,
    /// The configuration of systemd-resolved without Swarmer's file, if that service is running.
    pub resolved_conf: Option<String>,
    /// Whether /etc/nsswitch.conf sends lookups to systemd-resolved, past /etc/resolv.conf.
    pub uses_nss_resolve: bool,
    /// Whether /etc/resolv.conf has the immutable attribute or is on a read-only mount.
    pub is_read_only: bool,
    /// The same for /etc/hosts.
    pub has_read_only_hosts: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostFirewall {
    #[default]
    None,
    /// ufw is active. The rules are the lines of `ufw show added`.
    Ufw {
        rules: Vec<String>,
    },
    Firewalld,
}
