//! The labels of a Swarm service that are for the entry.

use std::collections::BTreeMap;

use ipnet::IpNet;

use super::names::Place;
use super::sites::Login;
use crate::plan::swarm::FAILOVER_LABEL;

const PREFIX: &str = "swarmer.";
/// What only the Swarm's managers know, and their agents add to the labels: when the service was made,
/// and how many tasks it should have. A user's label can't begin like this, see [`is_ours`].
pub const CREATED: &str = "swarmer:created";
pub const REPLICAS: &str = "swarmer:replicas";

const HOST: &str = "swarmer.host";
const KNOWN: [&str; 5] = [
    HOST,
    "swarmer.port",
    "swarmer.redirect",
    "swarmer.allow",
    "swarmer.login",
];

/// Whether a service's label is for the entry.
#[must_use]
pub fn is_ours(key: &str) -> bool {
    key.starts_with(PREFIX) && key != FAILOVER_LABEL
}

/// What the labels say. What is wrong is in `wrong`, and keeps the service closed: it may be its lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ServiceLabels {
    pub(super) places: Vec<Place>,
    pub(super) port: Option<u16>,
    pub(super) redirects: Vec<String>,
    pub(super) allow: Vec<IpNet>,
    pub(super) logins: Vec<Login>,
    pub(super) wrong: Vec<String>,
}

impl ServiceLabels {
    pub(super) fn read(labels: &BTreeMap<String, String>) -> Self {
        let mut wishes = Self::default();
        for (key, value) in labels.iter().filter(|(key, _)| is_ours(key)) {
            let read = match key.as_str() {
                HOST => each(value, Place::parse).map(|places| wishes.places = places),
                "swarmer.port" => port(value).map(|port| wishes.port = Some(port)),
                "swarmer.redirect" => each(value, host).map(|hosts| wishes.redirects = hosts),
                "swarmer.allow" => each(value, network).map(|networks| wishes.allow = networks),
                "swarmer.login" => each(value, Login::parse).map(|logins| wishes.logins = logins),
                _ => Err(format!("unknown label; use one of {}", KNOWN.join(", "))),
            };
            if let Err(why) = read {
                wishes.wrong.push(format!("{key}: {why}"));
            }
        }
        if wishes.places.is_empty() && labels.contains_key(HOST) && wishes.wrong.is_empty() {
            wishes.wrong.push(format!("{HOST}: the value is empty"));
        }
        let first = wishes.places.first();
        if !wishes.redirects.is_empty() && first.is_none_or(Place::is_wildcard) {
            let why = "swarmer.redirect: redirects go to the first host name in swarmer.host, which must be set and must not be a wildcard";
            wishes.wrong.push(why.to_owned());
        }
        if let Some(host) = first.map(|first| first.host.clone())
            && wishes.redirects.contains(&host)
        {
            wishes.redirects.retain(|redirect| *redirect != host);
            let why = format!("swarmer.redirect: {host} would redirect to itself");
            wishes.wrong.push(why);
        }
        wishes
    }
}

/// Values are separated by spaces or commas. An empty list could be a lock whose variable was empty.
fn each<T>(text: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    let words = text.split([' ', ',', '\t', '\n']);
    let words = words.filter(|word| !word.is_empty());
    let values: Vec<T> = words.map(parse).collect::<Result<_, _>>()?;
    match values.is_empty() {
        true => Err("the value is empty".to_owned()),
        false => Ok(values),
    }
}

fn port(text: &str) -> Result<u16, String> {
    let port = text.trim().parse().ok().filter(|port| *port != 0);
    port.ok_or_else(|| format!("{text:?} is not a port number"))
}

fn host(text: &str) -> Result<String, String> {
    let place = Place::parse(text)?;
    if place.is_wildcard() {
        return Err(format!(
            "{text:?} is a wildcard: list each host name to redirect"
        ));
    }
    match place.path.is_empty() {
        true => Ok(place.host),
        false => Err(format!(
            "{text:?} has a path: only entire host names can be redirected"
        )),
    }
}

/// Also a single address.
pub fn network(text: &str) -> Result<IpNet, String> {
    let address = || text.parse::<std::net::IpAddr>().map(IpNet::from);
    let network = text.parse().or_else(|_| address());
    network
        .map_err(|_| format!("{text:?} is not an IP address or a network such as 203.0.113.0/24"))
}
