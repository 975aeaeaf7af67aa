//! A site: the host names that are routed to one port of a service, and the settings for their requests.

use std::collections::BTreeSet;
use std::time::Duration;

use ipnet::IpNet;
use semver::Version;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::names::Place;
use crate::config::Secret;
use crate::model::duration;

/// The version of the format of sites. A proxy or an agent closes every site that needs a later one, so raising it
/// interrupts all sites during an upgrade.
pub const FORMAT: Version = Version::new(0, 4, 0);

/// The ID and the name of the web UI's site. Its tasks are the agents of the servers.
pub const UI_SITE: &str = "swarmer-ui";

/// One port of a service. A service whose host names lead to several ports has one site for each port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, remote = "Self")]
pub struct Site {
    /// The Swarm's ID of the service, followed by `:PORT` if the port is not the service's default port.
    pub id: String,
    /// The service's name.
    pub name: String,
    /// Empty for a site that only answers the proxy's own requests for forward authentication.
    pub places: Vec<Place>,
    /// `None`: the only port that the service's image exposes.
    pub port: Option<u16>,
    /// Host names that are redirected to the first place.
    pub redirects: Vec<String>,
    /// The client addresses that are allowed. An empty list allows all.
    pub allow: Vec<IpNet>,
    /// The users of basic authentication. With an empty list, no password is required.
    pub logins: Vec<Login>,
    /// The service is scaled to zero replicas, so requests do not wait for a task.
    pub stopped: bool,
    /// The node with the service's data is unreachable, so requests do not wait for a task either.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_stranded: bool,
    /// A label is invalid. It may be the one that restricts access, so all requests are refused.
    pub closed: bool,
    /// The [`FORMAT`] of the program that has read the site's labels.
    pub needs: Option<Version>,
    /// The label `swarmer.timeout`. `None`: the proxy's default applies.
    pub timeout: Option<Duration>,
    pub protocol: BackendProtocol,
    /// A cookie keeps each client on one task.
    pub sticky: bool,
    /// The paths of [`Self::places`] that are removed from requests.
    pub strip_prefixes: Vec<String>,
    pub forward_auth: Option<ForwardAuth>,
    /// The `Authorization` header is removed after it was checked against [`Self::logins`].
    pub remove_login_header: bool,
    /// Names in lower case, and values. An empty value removes the header.
    pub response_headers: Vec<(String, String)>,
    pub compress: bool,
    /// The path that the agent requests to check the site. `None`: the path of each place.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_path: Option<String>,
    /// The agent must not request the site.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skips_check: bool,
}

impl Site {
    /// The Swarm's ID of the service, which all of its sites share.
    pub fn service_id(&self) -> &str {
        self.id.split_once(':').map_or(&self.id, |(id, _)| id)
    }

    /// Describes the settings that differ from the defaults. Values that may be secret are left out.
    pub fn settings(&self) -> Vec<String> {
        let mut settings = Vec::new();
        settings.extend(self.port.map(|port| format!("port {port}")));
        let timeout = self.timeout.map(duration::format);
        settings.extend(timeout.map(|timeout| format!("timeout {timeout}")));
        let switches = [
            (self.protocol == BackendProtocol::H2c, "h2c"),
            (self.protocol == BackendProtocol::Https, "HTTPS backend"),
            (!self.allow.is_empty(), "IP allow list"),
            (!self.logins.is_empty(), "password"),
            (self.remove_login_header, "removes Authorization"),
            (self.sticky, "sticky sessions"),
            (self.compress, "compression"),
        ];
        let enabled = switches.into_iter().filter(|(is_on, _)| *is_on);
        settings.extend(enabled.map(|(_, name)| name.to_owned()));
        let auth = self.forward_auth.as_ref();
        settings.extend(auth.map(|auth| format!("authentication by {}", auth.service)));
        let mut prefixes: Vec<&String> = self.places.iter().map(|place| &place.path).collect();
        prefixes.retain(|path| self.strip_prefixes.contains(path));
        prefixes.dedup();
        settings.extend(prefixes.iter().map(|path| format!("strips {path}")));
        let headers = self.response_headers.iter();
        settings.extend(headers.map(|(name, value)| {
            if value.is_empty() {
                format!("removes {name}")
            } else {
                format!("sets {name}")
            }
        }));
        settings
    }
}

/// A reader that ignored a field could serve a site without its authentication. A site is therefore sent as closed,
/// and only a reader that implements its format opens it. Version 0.8.0 sends and reads sites in this way.
impl Serialize for Site {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let sent = Self {
            closed: self.closed || self.needs.is_some(),
            needs: self.needs.clone().filter(|_| !self.closed),
            ..self.clone()
        };
        Self::serialize(&sent, serializer)
    }
}

impl<'de> Deserialize<'de> for Site {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut site = Self::deserialize(deserializer)?;
        if let Some(needs) = &site.needs {
            site.closed = *needs > FORMAT;
        }
        Ok(site)
    }
}

/// The protocol that a service's tasks speak.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackendProtocol {
    /// HTTP/1.1 without TLS.
    #[default]
    Http,
    /// HTTP/2 without TLS, as gRPC servers speak it.
    H2c,
    Https,
}

/// The service that decides whether a request may pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ForwardAuth {
    /// The [`Site::id`] of the authentication service.
    pub site: String,
    /// The name of that service.
    pub service: String,
    /// The path, and optionally the query, of its endpoint.
    pub path: String,
    /// The identity headers, in lower case, that are copied from its response to the request. With an empty list,
    /// those of Authelia and oauth2-proxy are copied.
    pub headers: Vec<String>,
}

/// A user name, and the bcrypt hash of the user's password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    pub name: String,
    pub hash: Secret,
}

/// The host names of `sites`, including those that only redirect.
pub fn wanted(sites: &[Site]) -> BTreeSet<&str> {
    let names = sites.iter().flat_map(|site| {
        let hosts = site.places.iter().map(|place| place.host.as_str());
        hosts.chain(site.redirects.iter().map(String::as_str))
    });
    names.collect()
}

/// The site for a request: among the sites with this host name, or else its wildcard, the one with the longest path.
pub fn find<'s>(sites: &'s [Site], host: &str, path: &str) -> Option<&'s Site> {
    find_place(sites, host, path).map(|(site, _)| site)
}

/// Like [`find`], and also returns the place that matches.
pub fn find_place<'s>(sites: &'s [Site], host: &str, path: &str) -> Option<(&'s Site, &'s Place)> {
    let named = |host: &str| {
        let places = sites
            .iter()
            .flat_map(|site| site.places.iter().map(move |place| (site, place)));
        let places = places.filter(|(_, place)| place.host == host && place.has(path));
        places.max_by_key(|(_, place)| place.path.len())
    };
    named(host).or_else(|| {
        let (_, domain) = host.split_once('.')?;
        named(&format!("*.{domain}"))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_reader_that_implements_the_format_opens_a_site() {
        let future = Version::new(99, 0, 0);
        for (needs, closed, is_sent_closed, closed_for_us) in [
            (None, false, false, false),
            (None, true, true, true),
            (Some(FORMAT), false, true, false),
            (Some(FORMAT), true, true, true),
            (Some(future), false, true, true),
        ] {
            let site = Site {
                closed,
                needs,
                ..Site::default()
            };
            let read = |sent| serde_json::from_value::<Site>(sent).unwrap();
            let sent = json!(site);
            assert_eq!(sent["closed"], is_sent_closed, "{site:?}");
            // A server sends the site to an agent, which sends it on to its proxy.
            assert_eq!(read(json!(read(sent.clone()))).closed, closed_for_us);
        }
    }
}
