//! `swarmer.yaml`: every key with its description, its default and what is valid.

mod checks;
pub(super) mod values;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use ipnet::{IpNet, Ipv4Net};
use serde_json::{Value, json};

use super::error::ConfigErrors;
use super::join::{DEFAULT_RPC_PORT, JoinSource, peer};
use super::key::{
    absolute_path, choice, duration, flag, list, name, number, port, section, section_defaults,
};
use super::network::AdminNetwork;
use super::secret::SecretSource;
use super::section::{file_schema, parse_file, section};
use super::storage::{IMAGES, Storage, storage};
use super::template::Template;
use crate::model::{Name, Role};

pub use values::{ContainerAccess, LogFormat, LogLevel, MAX_EXPECT, Recursors, SwarmMode};
use values::{
    address_pool, admin_network, allowed_network, expect, metadata, recursors, template, token,
};

/// The largest `timing.multiplier`.
pub const MAX_MULTIPLIER: u32 = 5;

section! {
    /// The one file that configures a node.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Config {
        /// The cluster name. Together with dc, it identifies the cluster (STACK:DC).
        pub stack: Name = name(),
        /// The data center. Together with stack, it identifies the cluster (STACK:DC).
        pub dc: Name = name(),
        /// A server votes in Raft and stores the cluster state. A worker gets the state from the servers.
        pub role: Role = choice([Role::Server, Role::Worker]),
        /// The node name. Defaults to the host name.
        pub name: Option<Name> = name().optional(),
        /// How many servers must find each other before they form the cluster. Use an odd number.
        pub expect: u32 = expect(),
        /// Selects this node's address: a network (192.168.101.0/24), an address, or an interface's
        /// name.
        pub admin_network: AdminNetwork = admin_network(),
        /// Where to look for other nodes. All entries are tried, repeatedly.
        pub join: Vec<JoinSource> = list(peer()).expected("a list of peers"),
        /// The join token for this node's role: the token itself, "${NAME}" for an environment variable,
        /// "file:/path", "ssm:NAME", "secretsmanager:NAME" or "guestinfo:KEY".
        pub token: SecretSource = token(),
        /// Where the agent stores its data.
        pub data_dir: PathBuf = absolute_path().default("/var/lib/swarmer"),
        /// The DNS server.
        pub dns: Dns = section(),
        /// The HTTP API.
        pub http: Http = section(),
        /// The members-only firewall.
        pub firewall: Firewall = section()
            .and_then(Firewall::default(), |keys: FirewallKeys, _| Some(keys.into())),
        /// The Docker Engine.
        pub docker: Docker = section(),
        /// The image registry.
        pub registry: Registry = section(),
        /// Logging.
        pub log: Log = section(),
        /// The node's metadata in the catalog.
        pub meta: BTreeMap<String, String> = metadata(),
        /// The ports that the agent listens on.
        pub listen: Listen = section(),
        /// Timeouts for unreachable nodes, and the certificate lifetime. The order must be
        /// lease < session_grace < grace < reap.
        pub timing: Timing = section()
            .and_then(section_defaults(), Timing::with_scaled_defaults)
            .or(section_defaults())
            .check(Timing::check),
    }
}

section! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Dns {
        /// The port of the DNS server, for both UDP and TCP.
        pub port: u16 = port(53),
        /// Upstream DNS servers for names outside the cluster. With auto, the agent uses the servers
        /// that resolv.conf listed before the agent added itself.
        pub recursors: Recursors = recursors(),
        /// Upstream DNS servers for this node's containers. With auto, they are the same as recursors.
        pub container_recursors: Recursors = recursors(),
    }
}

section! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Http {
        /// What containers may do on the plain HTTP port. read: look up services, health and keys;
        /// full: also register services, write keys and take locks; off: nothing. Containers
        /// that use host networking have the same access as the host.
        pub containers: ContainerAccess = choice([
            ContainerAccess::Read,
            ContainerAccess::Full,
            ContainerAccess::Off,
        ])
        .default(ContainerAccess::Read),
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Firewall {
    pub enabled: bool,
    /// Whether the file says `enabled: false`, as opposed to leaving the key out.
    pub is_declined: bool,
    pub allow: Vec<IpNet>,
}

impl From<FirewallKeys> for Firewall {
    fn from(keys: FirewallKeys) -> Self {
        Self {
            enabled: keys.enabled == Some(true),
            is_declined: keys.enabled == Some(false),
            allow: keys.allow,
        }
    }
}

section! {
    struct FirewallKeys {
        /// Whether the Swarm's ports, the proxy's port 8303 and DNS accept only the cluster's members.
        /// The agent adds its own nftables table for this, and changes no other rules.
        /// By default, it is on if the node has a public address.
        enabled: Option<bool> = flag().optional(),
        /// Further addresses and networks that may reach those ports, such as an operator's machine.
        allow: Vec<IpNet> = list(allowed_network()),
    }
}

section! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Docker {
        /// Whether the agent manages the Docker Engine.
        pub enabled: bool = flag().default(true),
        /// With auto, the agents set up one Docker Swarm of all nodes, with the servers as managers.
        /// With off, the agent does not manage a Swarm.
        pub swarm: SwarmMode = choice([SwarmMode::Auto, SwarmMode::Off]).default(SwarmMode::Auto),
        /// The address pool for the Swarm's networks, like 10.128.0.0/9. Defaults to a private range
        /// that overlaps neither admin_network nor the host's routes. It is applied when the Swarm
        /// is created and cannot be changed afterwards.
        pub address_pool: Option<Ipv4Net> = address_pool().optional(),
        /// The UDP port for overlay network traffic between nodes. It is applied when the Swarm is
        /// created and cannot be changed afterwards. On vSphere with NSX, use a port other than 4789.
        pub data_port: u16 = number(1024, 49151).default(4789u16),
        /// The Docker Engine's socket.
        pub socket: PathBuf = absolute_path().default("/var/run/docker.sock"),
        /// Registers containers with published ports as services.
        pub registrator: Registrator = section(),
    }
}

section! {
    /// Each key means what registrator's flag of this name does.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Registrator {
        /// Whether containers are registered.
        pub enabled: bool = flag().default(true),
        /// Register containers' own addresses and ports, published or not.
        pub internal: bool = flag().default(false),
        /// Register only containers that have a SERVICE_NAME.
        pub explicit: bool = flag().default(false),
        /// Tags to add to every registered service. Templates such as {{.Config.Hostname}} refer to
        /// fields of docker inspect.
        pub tags: Vec<Template> = list(template()),
    }
}

section! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Registry {
        /// Whether this node accepts registry clients and, if it is a server, stores images.
        pub enabled: bool = flag().default(true),
        /// How many servers must store a replica of an image before a push succeeds.
        pub copies: u64 = number(1, 2).default(2u64),
        /// Where this server stores images. Defaults to the directory registry in data_dir.
        pub storage: Storage = storage(),
    }
}

section! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Log {
        /// The log level at startup. swarmer log-level changes it while the agent is running.
        pub level: LogLevel = choice(LogLevel::ALL).default(LogLevel::Info),
        /// The log format. With auto, it is text on a terminal, JSON otherwise.
        pub format: LogFormat =
            choice([LogFormat::Auto, LogFormat::Text, LogFormat::Json]).default(LogFormat::Auto),
    }
}

section! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Listen {
        /// The port for RPC between agents (mutual TLS), on the admin address.
        pub rpc: u16 = port(DEFAULT_RPC_PORT),
        /// The port of the plain HTTP API, on loopback and Docker's bridge.
        pub http: u16 = port(8500),
        /// The port of the HTTP API over TLS, on the admin address.
        pub https: u16 = port(8501),
        /// The port of the image registry over TLS, on the admin address.
        pub registry: u16 = port(5000),
        /// The port on which operators reach the Docker Engine over TLS, on the admin address.
        pub docker: u16 = port(2376),
    }
}

section! {
    /// See safety.md, L1. The limits leave room for tests and for slow networks.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Timing {
        /// Multiplies the timeouts between the agents, and the defaults of lease, session_grace and grace. Raise it on
        /// all nodes if their disks, CPUs or network are slow.
        pub multiplier: u32 = number(1, MAX_MULTIPLIER).default(1_u32),
        /// How long a node may be unreachable before it is left out of DNS and health query results.
        pub lease: Duration =
            duration(Duration::from_secs(2), Duration::from_millis(100), Duration::from_mins(1)),
        /// How long a node may be unreachable before the sessions that depend on its health end.
        pub session_grace: Duration =
            duration(Duration::from_secs(8), Duration::from_millis(200), Duration::from_hours(1)),
        /// How long a node may be unreachable before it is marked as failed.
        pub grace: Duration =
            duration(Duration::from_secs(30), Duration::from_millis(500), Duration::from_hours(24)),
        /// How long a node may be unreachable before it is removed from the cluster.
        pub reap: Duration =
            duration(Duration::from_mins(10), Duration::from_secs(1), Duration::from_hours(30 * 24)),
        /// How long a node's certificate is valid.
        pub certificate: Duration =
            duration(Duration::from_hours(72), Duration::from_secs(10), Duration::from_hours(365 * 24)),
        /// How long unused image data is kept, because a push or a deploy in progress may need it.
        pub cleanup: Duration =
            duration(Duration::from_hours(1), Duration::from_secs(10), Duration::from_hours(30 * 24)),
    }
}

impl Config {
    /// Where a node has its configuration.
    pub const PATH: &str = "/etc/swarmer/swarmer.yaml";

    /// Parses the file. `file_name` appears in the errors.
    pub fn parse(file_name: &str, text: &str) -> Result<Self, ConfigErrors> {
        let mut config = parse_file(file_name, text, |parsed: &mut Self, map, errors| {
            parsed.check(map, errors);
        })?;
        if let Storage::Filesystem(directory) = &mut config.registry.storage {
            // The default directory is relative to `data_dir`.
            *directory = config.data_dir.join(&directory);
        }
        Ok(config)
    }

    /// The directory of this server's images.
    pub fn images(&self) -> PathBuf {
        match &self.registry.storage {
            Storage::Filesystem(directory) => directory.clone(),
            Storage::S3(_) => self.data_dir.join(IMAGES),
        }
    }

    /// Whether this node's engine is to manage the cluster's Swarm.
    pub fn manages_swarm(&self) -> bool {
        self.role == Role::Server && self.docker.enabled && self.docker.swarm != SwarmMode::Off
    }

    /// Describes the network settings that a server applies when it creates the Swarm, and that cannot be
    /// changed afterwards.
    pub fn swarm_networks(&self) -> Option<String> {
        let docker = &self.docker;
        let pool = match docker.address_pool {
            Some(pool) => format!("get addresses from {pool}"),
            None => "get private addresses that overlap neither admin_network nor the host's routes (docker.address_pool)".to_owned(),
        };
        self.manages_swarm().then(|| {
            format!(
                "the Swarm's networks {pool}, and use {}/udp between nodes (docker.data_port); the address pool and this port cannot be changed once the Swarm has been created",
                docker.data_port
            )
        })
    }

    /// Returns warnings about settings that are valid but unwise.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.registry.storage.warnings();
        if self.role == Role::Server && self.expect.is_multiple_of(2) {
            warnings.push(format!(
                "expect is {}: use an odd number, because this many servers tolerate no more failures than {}",
                self.expect,
                self.expect - 1
            ));
        }
        warnings
    }
}

/// The JSON Schema of `swarmer.yaml`.
pub fn schema() -> Value {
    let mut schema =
        file_schema::<Config>("swarmer.yaml", "The configuration file of a Swarmer node.");
    // The keys that each role requires, as in `Config::check`.
    schema["if"] = json!({ "properties": { "role": { "const": "worker" } } });
    schema["then"] = json!({
        "required": ["join"],
        "properties": { "join": { "type": "array", "minItems": 1 } }
    });
    schema["else"] = json!({ "required": ["expect"] });
    schema
}

impl Default for Registrator {
    fn default() -> Self {
        section_defaults()
    }
}
