//! Public host names, the paths below them, and the names that are reserved for the cluster.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Each node's proxy has a name in this domain. The CA signs no name in it for a service.
pub const DOMAIN: &str = "entry.swarmer";

/// The length limits of RFC 1035.
const LONGEST: usize = 253;
const LONGEST_LABEL: usize = 63;

/// A host name with an optional path: `example.com`, `*.example.com` or `example.com/shop`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Place {
    /// In lower case.
    pub host: String,
    /// Begins with a slash and does not end with one. An empty path matches all paths.
    pub path: String,
}

impl Place {
    pub fn parse(text: &str) -> Result<Self, String> {
        let (host, path) = match text.find('/') {
            Some(at) => text.split_at(at),
            None => (text, ""),
        };
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        if let Some(ascii) = punycode(&host) {
            return Err(format!(
                "{text:?} is an internationalized name: write it in punycode, as {ascii}"
            ));
        }
        if let Some(why) = invalid_because(&host) {
            return Err(format!("{text:?} is not a valid host name: {why}"));
        }
        let has_dot_segment = path.split('/').any(|part| matches!(part, "." | ".."));
        if path.contains(['?', '#', '%', '\\']) || path.contains("//") || has_dot_segment {
            return Err(format!("{path:?} is not a plain path such as /shop"));
        }
        let path = path.trim_end_matches('/').to_owned();
        Ok(Self { host, path })
    }

    pub fn is_wildcard(&self) -> bool {
        self.host.starts_with("*.")
    }

    /// Whether `path` is this place's path or lies below it.
    pub fn has(&self, path: &str) -> bool {
        let rest = path.strip_prefix(self.path.as_str());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || self.path.is_empty())
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.host, self.path)
    }
}

/// The ASCII form of a host name that has other characters.
fn punycode(host: &str) -> Option<String> {
    let international = Some(host).filter(|host| !host.is_ascii())?;
    idna::domain_to_ascii(international).ok()
}

fn invalid_because(host: &str) -> Option<&'static str> {
    let name = host.trim_prefix("*.");
    let label = |label: &str| {
        let is_valid = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        !label.is_empty()
            && label.len() <= LONGEST_LABEL
            && label.chars().all(is_valid)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    if name.contains(':') {
        Some("leave out the protocol and the port")
    } else if host.len() > LONGEST || !name.split('.').all(label) {
        Some("use only letters, digits, hyphens and dots, within the length limits of DNS")
    } else if !name.contains('.') {
        Some("it needs a domain, as in shop.example.com")
    } else if name.split('.').all(|part| part.parse::<u32>().is_ok()) {
        Some("it is an IP address")
    } else {
        None
    }
}

/// The cluster's own names. Its CA must not sign them for a service: the holder of such a certificate could
/// impersonate a node or the registry.
#[derive(Clone, Debug, Default)]
pub struct Zones(Vec<String>);

impl Zones {
    pub fn new(stack: &str, dc: &str) -> Self {
        let zones = [stack, dc, "consul", "localhost", DOMAIN];
        Self(zones.map(str::to_ascii_lowercase).into())
    }

    pub fn has(&self, host: &str) -> bool {
        let mut zones = self.0.iter();
        // `web.localhost` is allowed, because the nodes' certificates contain only the bare name `localhost`.
        zones.any(|zone| {
            let below = host.strip_suffix(zone.as_str());
            below.is_some_and(|below| {
                below.is_empty() || (below.ends_with('.') && zone != "localhost")
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_a_host_with_or_without_a_path() {
        for (text, host, path) in [
            ("shop.example.com", "shop.example.com", ""),
            ("Shop.Example.com./", "shop.example.com", ""),
            ("*.example.com", "*.example.com", ""),
            ("a.com/.well-known/matrix", "a.com", "/.well-known/matrix"),
            ("example.com/shop/", "example.com", "/shop"),
        ] {
            let place = Place::parse(text).unwrap();
            assert_eq!((place.host.as_str(), place.path.as_str()), (host, path));
        }
        for text in [
            "",
            "shop",
            "https://shop.example.com",
            "shop.example.com:443",
            "10.0.0.1",
            "a b.com",
            "a..com",
            "*.*.com",
            "a.*.com",
            "-a.com",
            "exämple.com",
            "a.com/x/../y",
            "a.com/./x",
            "a.com//x",
            "a.com/?x",
            "a.com/%61",
            "[::1]",
        ] {
            assert!(Place::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_path_has_what_is_below_it() {
        let place = |text: &str| Place::parse(text).unwrap();
        for (text, path, has) in [
            ("a.com", "/", true),
            ("a.com", "/x", true),
            ("a.com/shop", "/shop", true),
            ("a.com/shop", "/shop/1", true),
            ("a.com/shop", "/shopping", false),
            ("a.com/shop", "/", false),
        ] {
            assert_eq!(place(text).has(path), has, "{text} {path}");
        }
    }

    #[test]
    fn the_cluster_s_own_names_are_its_own() {
        let zones = Zones::new("Prod", "eu");
        for (host, own) in [
            ("registry.service.eu.prod", true),
            ("registry.service.consul", true),
            ("w1.node.eu", true),
            ("shop.prod.example.com", false),
            ("shop.xprod", false),
            ("localhost", true),
            ("shop.localhost", false),
        ] {
            assert_eq!(zones.has(host), own, "{host}");
        }
    }
}
