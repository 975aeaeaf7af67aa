//! The value types and key definitions that only `swarmer.yaml` uses.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use ipnet::{IpNet, Ipv4Net};
use serde::Serialize;
use serde_json::json;

use crate::config::diagnostics::Diagnostics;
use crate::config::error::Problem;
use crate::config::field::Field;
use crate::config::join::read_address;
use crate::config::key::{Key, number, secret, text};
use crate::config::network::AdminNetwork;
use crate::config::secret::SecretSource;
use crate::config::template::Template;
use crate::model::DNS_PORT;

/// Raft with more voters is slower and no safer.
pub const MAX_EXPECT: u32 = 9;
/// Consul's limits on a node's metadata.
const MAX_META: usize = 64;
const MAX_META_KEY: usize = 128;
const MAX_META_VALUE: usize = 512;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recursors {
    /// The servers that resolv.conf listed before the node's own DNS server was added.
    Auto,
    /// With an empty list, only the cluster's own names resolve.
    List(Vec<SocketAddr>),
}

/// Whether the agent makes one Docker Swarm of the cluster's engines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SwarmMode {
    /// Servers are managers, workers are workers.
    Auto,
    Off,
}

/// What containers may do with the plain HTTP API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ContainerAccess {
    /// Containers have the same access as programs on the host.
    Full,
    /// Containers have read-only access.
    Read,
    /// Containers can read everything but keys. Only a service's label gives this access.
    Catalog,
    Off,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

impl LogLevel {
    pub(super) const ALL: [Self; 5] = [
        Self::Error,
        Self::Warn,
        Self::Info,
        Self::Debug,
        Self::Trace,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Text on a terminal, JSON otherwise.
    Auto,
    Text,
    Json,
}

/// The key `expect`. Only servers require it, which `Config::check` enforces.
pub(super) fn expect() -> Key<u32> {
    number(1, MAX_EXPECT).expected(EXPECT).or(0)
}

pub(super) const EXPECT: &str =
    "the number of servers needed to form the cluster (1 to 9, preferably odd)";

pub(super) fn admin_network() -> Key<AdminNetwork> {
    let expected = "a network like 192.168.101.0/24, an address, or an interface's name";
    let placeholder = AdminNetwork::Interface(String::new());
    Key::new(expected, text().schema, placeholder, |field| {
        AdminNetwork::read(field.text()?)
    })
}

pub(super) fn allowed_network() -> Key<IpNet> {
    let expected = "an address, or a network like 203.0.113.0/24";
    Key::new(expected, text().schema, IpNet::default(), |field| {
        let text = field.text()?;
        let address = || text.parse::<IpAddr>().ok().map(IpNet::from);
        let network: IpNet = text.parse().ok().or_else(address)?;
        Some(network.trunc())
    })
}

/// The pool from which the Swarm allocates its networks, each with room for 254 containers.
pub(in crate::config) fn address_pool() -> Key<Ipv4Net> {
    let expected = "a private IPv4 network like 10.128.0.0/9, with a prefix from /8 to /20";
    let schema = json!({ "type": "string", "pattern": "^[0-9.]+/[0-9]+$" });
    Key::new(expected, schema, Ipv4Net::default(), |field| {
        let pool: Ipv4Net = field.text()?.parse().ok()?;
        let fits = (8..=20).contains(&pool.prefix_len());
        let first = pool.network();
        let is_used = first.is_loopback() || first.is_multicast() || first.is_unspecified();
        (fits && !is_used && pool == pool.trunc()).then_some(pool)
    })
}

pub(super) fn token() -> Key<SecretSource> {
    let expected = "the join token for this node's role, \"${NAME}\" for an environment variable, \"file:/path\", \
        \"ssm:NAME\", \"secretsmanager:NAME\" or \"guestinfo:KEY\"";
    secret(expected, SecretSource::read_token)
}

pub(super) fn recursors() -> Key<Recursors> {
    let placeholder = SocketAddr::from(([0, 0, 0, 0], 0));
    let expected = "an address with or without a port";
    let address = Key::new(expected, text().schema, placeholder, |field| {
        read_address(field.text()?, DNS_PORT)
    });
    let address = address.note("ADDRESS[:PORT]");
    let schema = json!({
        "default": "auto",
        "oneOf": [{ "const": "auto" }, { "type": "array", "items": address.schema }]
    });
    let expected = "auto, or a list of addresses, each with or without a port";
    let key = Key::new(expected, schema, Recursors::Auto, |_| None);
    let key = key.reporting(move |field, errors| match field.text() {
        Some("auto") => Some(Recursors::Auto),
        _ => address.read_items(field, errors).map(Recursors::List),
    });
    key.or(Recursors::Auto)
}

/// A tag of a service.
pub(super) fn template() -> Key<Template> {
    let expected = "a string, optionally with template fields like {{.Config.Hostname}}";
    Key::new(expected, text().schema, Template::default(), |field| {
        Template::parse(field.text()?)
    })
}

pub(super) fn metadata() -> Key<BTreeMap<String, String>> {
    let schema = json!({
        "type": ["object", "null"],
        "maxProperties": MAX_META,
        "propertyNames": { "pattern": "^[A-Za-z0-9_-]{1,128}$" },
        "additionalProperties": { "type": "string", "maxLength": MAX_META_VALUE }
    });
    let key = Key::new("a map", schema, BTreeMap::new(), |_| None);
    key.reporting(|field, errors| Some(read_metadata(field, errors)))
        .or(BTreeMap::new())
}

fn read_metadata(map: &Field<'_>, errors: &mut Diagnostics) -> BTreeMap<String, String> {
    let entries = map.entries(None, errors);
    let mut metadata = BTreeMap::new();
    for (key, field) in &entries {
        let is_valid = (1..=MAX_META_KEY).contains(&key.len())
            && key
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
        if !is_valid {
            let expected = "a key of 1 to 128 characters (a-z, A-Z, 0-9, '-' and '_')";
            let problem = Problem::wrong("an invalid key", expected);
            errors.add(field.place(), &field.path, problem);
        }
        match field.text().filter(|text| text.len() <= MAX_META_VALUE) {
            Some(text) => drop(metadata.insert((*key).to_owned(), text.to_owned())),
            None => errors.wrong(field, "a string of up to 512 bytes (a number needs quotes)"),
        }
    }
    if let Some((_, beyond)) = entries.get(MAX_META) {
        let found = format!("{} entries", entries.len());
        let problem = Problem::wrong(found, format!("at most {MAX_META}"));
        errors.add(beyond.place(), "meta", problem);
    }
    metadata
}
