//! The `swarmer.` labels of a Swarm service: which ones exist, and what they configure.

use std::collections::BTreeMap;

use swarmer_core::config::distance;
use swarmer_core::proxy::names::Place;
use swarmer_core::proxy::site::{self, BackendProtocol, Site};

use super::label_values as values;
use super::label_values::{AuthEndpoint, boolean, list};
use crate::spec::address;
use crate::spec::image_copy::COPY_LABEL;
use crate::spec::job_labels::{self, CRON_LABEL, TIME_ZONE_LABEL, TIMEOUT_LABEL};
use crate::spec::labels::{API_LABEL, CACHE_LABEL, SHARED_LABEL, SITE_CA_LABEL};
use crate::spec::replicas::FAILOVER_LABEL;

const PREFIX: &str = "swarmer.";
/// Facts that only the Swarm's managers know, and that their agents add to the labels: when the service was
/// created, and whether it has zero replicas. These keys cannot clash with a user's labels, see [`is_ours`].
pub const CREATED: &str = "swarmer:created";
pub const REPLICAS: &str = "swarmer:replicas";

pub(super) const HOST: &str = "swarmer.host";
const PORT: &str = "swarmer.port";
pub(super) const REDIRECT: &str = "swarmer.redirect";
pub(super) const ALLOW: &str = "swarmer.allow";
pub(super) const LOGIN: &str = "swarmer.login";
const REMOVE_LOGIN_HEADER: &str = "swarmer.login.remove-header";
const TIMEOUT: &str = "swarmer.timeout";
const PROTOCOL: &str = "swarmer.protocol";
const STICKY: &str = "swarmer.sticky";
const STRIP_PREFIX: &str = "swarmer.strip-prefix";
pub(super) const FORWARD_AUTH: &str = "swarmer.forward-auth";
const IDENTITY_HEADERS: &str = "swarmer.forward-auth.headers";
const COMPRESS: &str = "swarmer.compress";
const CHECK: &str = "swarmer.check";
/// Stands for all labels that begin with [`HEADER_PREFIX`].
const HEADERS: &str = "swarmer.headers.NAME";
const HEADER_PREFIX: &str = "swarmer.headers.";

/// Every `swarmer.` label of a service, also those of other features.
const LABELS: [&str; 22] = [
    HOST,
    PORT,
    REDIRECT,
    ALLOW,
    LOGIN,
    REMOVE_LOGIN_HEADER,
    TIMEOUT,
    PROTOCOL,
    STICKY,
    STRIP_PREFIX,
    FORWARD_AUTH,
    IDENTITY_HEADERS,
    COMPRESS,
    HEADERS,
    CHECK,
    FAILOVER_LABEL,
    COPY_LABEL,
    CRON_LABEL,
    TIME_ZONE_LABEL,
    TIMEOUT_LABEL,
    API_LABEL,
    SITE_CA_LABEL,
];

/// Words from the configuration of Traefik and nginx, each with the label that does the same.
const SYNONYMS: [(&str, &str); 19] = [
    ("health", CHECK),
    ("hsts", "swarmer.headers.Strict-Transport-Security"),
    ("removeheader", REMOVE_LOGIN_HEADER),
    ("authresponseheaders", IDENTITY_HEADERS),
    ("basic", LOGIN),
    ("auth", FORWARD_AUTH),
    ("header", HEADERS),
    ("timeout", TIMEOUT),
    ("gzip", COMPRESS),
    ("compress", COMPRESS),
    ("scheme", PROTOCOL),
    ("grpc", PROTOCOL),
    ("sticky", STICKY),
    ("affinity", STICKY),
    ("strip", STRIP_PREFIX),
    ("domain", HOST),
    ("host", HOST),
    ("whitelist", ALLOW),
    ("allow", ALLOW),
];

/// Whether a service's label is for the proxy. Unknown `swarmer.` labels count, because they may be mistyped ones.
pub fn is_ours(key: &str) -> bool {
    key.starts_with(PREFIX)
        && ![
            FAILOVER_LABEL,
            COPY_LABEL,
            API_LABEL,
            CACHE_LABEL,
            SHARED_LABEL,
            SITE_CA_LABEL,
        ]
        .contains(&key)
        && !job_labels::LABELS.contains(&key)
}

/// The known label that `key` is a misspelling of.
pub(crate) fn misspelled(key: &str) -> Option<&'static str> {
    let key = key.to_ascii_lowercase();
    let distances = LABELS.iter().map(|name| (distance(&key, name), *name));
    let (edits, name) = distances.min()?;
    (edits <= 2).then_some(name)
}

fn unknown_label(key: &str) -> String {
    let letters = key.to_ascii_lowercase().replace(['-', '_'], "");
    let synonym = SYNONYMS.iter().find(|(word, _)| letters.contains(word));
    // `swarmer.hsts` is meant as it is written, although it resembles `swarmer.host`.
    let is_exact = synonym.is_some_and(|(word, _)| letters.strip_prefix(PREFIX) == Some(*word));
    let nearest = misspelled(key).filter(|_| !is_exact);
    match nearest.or(synonym.map(|(_, label)| *label)) {
        Some(label) => format!("unknown label; use {label} instead"),
        None => format!("unknown label; use one of {}", LABELS.join(", ")),
    }
}

/// The parsed labels of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ServiceLabels {
    /// The settings that all sites of the service share.
    pub(super) shared: Site,
    /// Each place, with its port if the label names one.
    pub(super) routes: Vec<(Place, Option<u16>)>,
    pub(super) redirects: Vec<String>,
    pub(super) auth: Option<AuthEndpoint>,
    pub(super) identity_headers: Vec<String>,
    /// By port. `None` stands for all other ports.
    protocols: BTreeMap<Option<u16>, BackendProtocol>,
    /// Any error keeps the service closed, because the invalid label may be the one that restricts access.
    pub(super) errors: Vec<String>,
}

impl ServiceLabels {
    pub(super) fn read(labels: &BTreeMap<String, String>) -> Self {
        let mut parsed = Self::default();
        parsed.shared.needs = Some(site::FORMAT);
        // The labels are sorted, so `swarmer.host` is read before `swarmer.strip-prefix`.
        for (key, value) in labels.iter().filter(|(key, _)| is_ours(key)) {
            if let Err(error) = parsed.add(key, value) {
                parsed.errors.push(format!("{key}: {error}"));
            }
        }
        if parsed.errors.is_empty() {
            parsed.errors.extend(parsed.contradiction());
        }
        if let Some((first, _)) = parsed.routes.first() {
            parsed.redirects.retain(|host| *host != first.host);
        }
        parsed
    }

    pub(super) fn protocol(&self, port: Option<u16>) -> BackendProtocol {
        let protocol = self.protocols.get(&port).or(self.protocols.get(&None));
        protocol.copied().unwrap_or_default()
    }

    fn add(&mut self, key: &str, value: &str) -> Result<(), String> {
        let site = &mut self.shared;
        match key {
            HOST => {
                // The valid names are kept even if another is invalid. Their requests are then refused, and do
                // not reach a service with a shorter path or a wildcard.
                let routes = values::words(value).map(values::route);
                self.routes = routes.flatten().collect();
                list(value, values::route)?;
            }
            PORT => site.port = Some(values::port(value)?),
            REDIRECT => self.redirects = list(value, values::redirected_host)?,
            ALLOW => site.allow = list(value, address::network)?,
            LOGIN => site.logins = list(value, values::login)?,
            REMOVE_LOGIN_HEADER => site.remove_login_header = boolean(value)?,
            TIMEOUT => site.timeout = Some(values::timeout(value)?),
            PROTOCOL => {
                for (port, protocol) in list(value, values::protocol)? {
                    if self.protocols.insert(port, protocol).is_some() {
                        return Err("a port has two protocols: write PORT=PROTOCOL".to_owned());
                    }
                }
            }
            STICKY => site.sticky = boolean(value)?,
            STRIP_PREFIX => site.strip_prefixes = prefixes(value, &self.routes)?,
            FORWARD_AUTH => self.auth = Some(values::auth_endpoint(value)?),
            IDENTITY_HEADERS => self.identity_headers = list(value, values::identity_header)?,
            COMPRESS => site.compress = boolean(value)?,
            CHECK => {
                site.check_path = values::check_path(value)?;
                site.skips_check = site.check_path.is_none();
            }
            _ => {
                let name = key.strip_prefix(HEADER_PREFIX);
                let name = name.ok_or_else(|| unknown_label(key))?;
                let header = values::response_header(name, value)?;
                site.response_headers.push(header);
            }
        }
        Ok(())
    }

    /// Finds labels that are valid by themselves, but not together.
    fn contradiction(&self) -> Option<String> {
        let first = self.routes.first().map(|(place, _)| place);
        if !self.redirects.is_empty() && first.is_none_or(Place::is_wildcard) {
            return Some(format!(
                "{REDIRECT}: redirects go to the first host name in {HOST}, which must be set and must not be a wildcard"
            ));
        }
        if let Some(first) = first.filter(|first| self.redirects.contains(&first.host)) {
            return Some(format!(
                "{REDIRECT}: {} would redirect to itself",
                first.host
            ));
        }
        if !self.identity_headers.is_empty() && self.auth.is_none() {
            return Some(format!(
                "{IDENTITY_HEADERS}: the label {FORWARD_AUTH} is missing"
            ));
        }
        if self.shared.remove_login_header && self.shared.logins.is_empty() {
            return Some(format!(
                "{REMOVE_LOGIN_HEADER}: the label {LOGIN} is missing"
            ));
        }
        let is_used = |port: &&u16| {
            let mut ports = self
                .routes
                .iter()
                .map(|(_, port)| port.or(self.shared.port));
            ports.any(|used| used == Some(**port))
        };
        // A service without host names may serve forward authentication on any port.
        let unused = self.protocols.keys().flatten().find(|port| !is_used(port));
        if let Some(port) = unused
            && first.is_some()
        {
            return Some(format!(
                "{PROTOCOL}: no host name leads to port {port}: name the port in {PORT} or {HOST}"
            ));
        }
        let is_https = self.protocol(Some(443)) == BackendProtocol::Https;
        let public = self.routes.iter().find(|(_, port)| *port == Some(443));
        public.filter(|_| !is_https).map(|(place, _)| {
            format!(
                "{HOST}: the port after {} must be the one on which the service listens, not the public port: leave out :443, or add {PROTOCOL}: https",
                place.host
            )
        })
    }
}

/// `true` stands for all paths in `swarmer.host`. A list selects some of them.
fn prefixes(value: &str, routes: &[(Place, Option<u16>)]) -> Result<Vec<String>, String> {
    let paths = routes.iter().map(|(place, _)| place.path.clone());
    let paths: Vec<String> = paths.filter(|path| !path.is_empty()).collect();
    match boolean(value) {
        Ok(false) => Ok(Vec::new()),
        _ if paths.is_empty() => Err(format!(
            "{HOST} has no path to remove: write it as example.com/api"
        )),
        Ok(true) => Ok(paths),
        Err(_) => list(value, |prefix| {
            let mut paths = paths.iter();
            let known = paths.find(|path| *path == prefix.trim_end_matches('/'));
            known.cloned().ok_or_else(|| {
                format!("expected true, false or a path from {HOST}, found {prefix:?}")
            })
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(key: &str, value: &str) -> String {
        let labels = [(HOST, "a.com/api"), (key, value)];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
        ServiceLabels::read(&labels.into()).errors.join("\n")
    }

    #[test]
    fn values_are_accepted_as_users_of_other_proxies_write_them() {
        for (key, value) in [
            (HOST, "a.com:9000 b.com:9001/console"),
            (HOST, "a.com/.well-known/matrix"),
            (TIMEOUT, "300"),
            (TIMEOUT, "1h30m"),
            (PROTOCOL, "gRPC"),
            (STICKY, "True"),
            (STRIP_PREFIX, "true"),
            (STRIP_PREFIX, "/api/"),
            (FORWARD_AUTH, "http://authelia:9091/api/authz/forward-auth"),
            (FORWARD_AUTH, "sso/oauth2/auth?allowed_groups=a,b"),
            ("swarmer.headers.Server", ""),
            ("swarmer.headers.Content-Security-Policy", "a b;\nc d\n"),
            (FAILOVER_LABEL, "off"),
        ] {
            assert_eq!(error(key, value), "", "{key}: {value}");
        }
    }

    #[test]
    fn an_error_says_what_to_write_instead() {
        for (key, value, hint) in [
            ("swarmer.alow", "10.0.0.1", "use swarmer.allow instead"),
            ("swarmer.stripPrefix", "on", "use swarmer.strip-prefix "),
            ("swarmer.forward_auth", "a/b", "use swarmer.forward-auth "),
            ("swarmer.failovr", "off", "use swarmer.failover "),
            ("swarmer.sticky.cookie", "true", "use swarmer.sticky "),
            ("swarmer.hsts", "true", "Strict-Transport-Security"),
            ("swarmer.header.X-A", "b", "use swarmer.headers.NAME "),
            ("swarmer.team", "shop", "use one of swarmer.host, "),
            (HOST, "münchen.example.com", "xn--mnchen-3ya.example.com"),
            (HOST, "a.com:443", "leave out :443"),
            (HOST, "https://a.com", "leave out the protocol"),
            (HOST, "a.com:0", "not a port number"),
            (HOST, "", "empty"),
            (PORT, "9000,9001", "a.example.com:9000"),
            (TIMEOUT, "0", "between 1s and 24h"),
            (TIMEOUT, "5 minutes", "such as 90s"),
            (PROTOCOL, "tcp", "use http, h2c"),
            (PROTOCOL, "http h2c", "PORT=PROTOCOL"),
            (PROTOCOL, "https, 50051=h2c", "leads to port 50051"),
            (COMPRESS, "", "true or false"),
            (STRIP_PREFIX, "/v1", "a path from swarmer.host"),
            (FORWARD_AUTH, "authelia:9091", "SERVICE:PORT/PATH"),
            (FORWARD_AUTH, "", "SERVICE:PORT/PATH"),
            (FORWARD_AUTH, "https://a.com/x", "name a Swarm service"),
            (IDENTITY_HEADERS, "Remote-User", "forward-auth is missing"),
            (REMOVE_LOGIN_HEADER, "true", "login is missing"),
            ("swarmer.headers.Content-Length", "1", "cannot be changed"),
            ("swarmer.headers.", "1", "not a header name"),
            ("swarmer.headers.X-A", "a\rb", "printable ASCII"),
        ] {
            let error = error(key, value);
            assert!(error.contains(hint), "{key}: {value}: {error}");
        }
    }

    #[test]
    fn every_listed_label_is_known_to_the_parser() {
        for name in LABELS {
            assert!(!error(name, "1").contains("unknown label"), "{name}");
        }
    }
}
