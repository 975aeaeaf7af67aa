//! Which service gets the requests for a name and path.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::labels::{CREATED, REPLICAS, ServiceLabels, is_ours};
use super::names::{Place, Zones};
use crate::plan::swarm::SwarmService;

/// Of a password's hash.
const MOST_COST: u32 = 14;

/// A service that can be reached from outside.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Site {
    /// The Swarm's id of the service.
    pub id: String,
    pub name: String,
    pub places: Vec<Place>,
    /// `None`: the only one that its image exposes.
    pub port: Option<u16>,
    /// Names that lead to the first place.
    pub redirects: Vec<String>,
    /// Who may use it; empty: everybody.
    pub allow: Vec<IpNet>,
    /// Who must give a password; empty: nobody.
    pub logins: Vec<Login>,
    /// Somebody has set it to no tasks, so that nobody waits for one.
    pub stopped: bool,
    /// A label is wrong. It may be the one that restricts access, so all requests are refused.
    pub closed: bool,
}

/// A name, and the bcrypt hash of its password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    pub name: String,
    pub hash: String,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Login({})", self.name)
    }
}

impl Login {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (name, hash) = text.split_once(':').unwrap_or_default();
        let is_bcrypt = ["$2y$", "$2b$", "$2a$"]
            .iter()
            .any(|it| hash.starts_with(it));
        if name.is_empty() || !is_bcrypt || hash.len() != 60 {
            return Err("expected NAME:HASH as printed by `htpasswd -nbB NAME PASSWORD`, with each $ doubled in a Compose file".to_owned());
        }
        // Each step more doubles the time of a check.
        let cost = hash.get(4..6).and_then(|cost| cost.parse::<u32>().ok());
        if cost.is_none_or(|cost| cost > MOST_COST) {
            return Err(format!(
                "the bcrypt cost of the hash is above {MOST_COST}, so checking a password would take seconds"
            ));
        }
        let (name, hash) = (name.to_owned(), hash.to_owned());
        Ok(Self { name, hash })
    }
}

/// What is wrong with a service's labels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub service: String,
    pub what: String,
    /// Whether nobody gets in because of it.
    pub closed: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sites {
    /// In the order of their services' ids.
    pub sites: Vec<Site>,
    pub problems: Vec<Problem>,
}

/// What the labels of all services mean together. `zones`: names that the cluster's own CA would have to
/// sign and must not.
#[must_use]
pub fn sites(services: &[SwarmService], zones: Option<&Zones>) -> Sites {
    let mut found = Sites::default();
    let labelled = |service: &&SwarmService| service.labels.keys().any(|key| is_ours(key));
    let mut services: Vec<&SwarmService> = services.iter().filter(labelled).collect();
    let created = |service: &SwarmService| service.labels.get(CREATED).cloned();
    // Of two with the same place, the older keeps it.
    services.sort_by_key(|service| (created(service), service.id.clone()));
    let mut taken: BTreeMap<(String, String), String> = BTreeMap::new();
    for service in services {
        let mut wishes = ServiceLabels::read(&service.labels);
        let own = wishes.places.iter().map(|place| &place.host);
        let own = own.chain(&wishes.redirects);
        if let Some(host) = own
            .into_iter()
            .find(|host| zones.is_some_and(|zones| zones.has(host)))
        {
            let why =
                format!("{host} is reserved for the cluster itself: choose another host name");
            wishes.wrong.push(why);
        }
        let closed = !wishes.wrong.is_empty();
        for what in std::mem::take(&mut wishes.wrong) {
            let service = service.name.clone();
            found.problems.push(Problem {
                service,
                what,
                closed,
            });
        }
        let mut is_free = |host: &str, path: &str| {
            let key = (host.to_owned(), path.to_owned());
            if let Some(other) = taken.get(&key) {
                found.problems.push(Problem {
                    service: service.name.clone(),
                    what: format!("{host}{path} is already used by the older service {other}"),
                    closed: false,
                });
                return false;
            }
            taken.insert(key, service.name.clone());
            true
        };
        wishes
            .places
            .retain(|place| is_free(&place.host, &place.path));
        wishes.redirects.retain(|host| is_free(host, ""));
        if wishes.places.is_empty() {
            continue;
        }
        found.sites.push(Site {
            id: service.id.clone(),
            name: service.name.clone(),
            places: wishes.places,
            port: wishes.port,
            redirects: wishes.redirects,
            allow: wishes.allow,
            logins: wishes.logins,
            stopped: service
                .labels
                .get(REPLICAS)
                .is_some_and(|wanted| wanted == "0"),
            closed,
        });
    }
    found.sites.sort_by(|one, other| one.id.cmp(&other.id));
    found
}

/// The site for a request: of the sites with this host or its wildcard, the one with the longest path.
#[must_use]
pub fn find<'s>(sites: &'s [Site], host: &str, path: &str) -> Option<&'s Site> {
    let named = |host: &str| {
        let places = sites
            .iter()
            .flat_map(|site| site.places.iter().map(move |place| (place, site)));
        let places = places.filter(|(place, _)| place.host == host && place.has(path));
        let best = places.max_by_key(|(place, _)| place.path.len());
        best.map(|(_, site)| site)
    };
    named(host).or_else(|| {
        let (_, domain) = host.split_once('.')?;
        named(&format!("*.{domain}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(name: &str, labels: &[(&str, &str)]) -> SwarmService {
        let labels = labels
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        SwarmService {
            id: format!("id-{name}"),
            name: name.to_owned(),
            labels: labels.collect(),
            ..SwarmService::default()
        }
    }

    fn names(sites: &Sites) -> Vec<&str> {
        sites.sites.iter().map(|site| site.name.as_str()).collect()
    }

    #[test]
    fn one_label_is_enough() {
        let services = [
            service("web", &[("swarmer.host", "shop.example.com")]),
            service("db", &[("SERVICE_NAME", "db")]),
        ];
        let found = sites(&services, None);
        assert_eq!((names(&found), found.problems.len()), (vec!["web"], 0));
        assert!(!found.sites[0].closed && !found.sites[0].stopped);
    }

    #[test]
    fn a_wrong_or_unknown_label_keeps_the_service_closed() {
        let hash = "$2y$05$abcdefghijklmnopqrstuuABCDEFGHIJKLMNOPQRSTUVWXYZ01234";
        assert_eq!(hash.len(), 60);
        for (key, value, closed) in [
            ("swarmer.alow", "10.0.0.0/8", true),
            ("swarmer.allow", "", true),
            ("swarmer.allow", "10.0.0.0/8, fd00::1", false),
            ("swarmer.allow", "example.com", true),
            ("swarmer.login", "ann", true),
            ("swarmer.login", "ann:$apr1$x", true),
            ("swarmer.login", &format!("ann:{hash}"), false),
            ("swarmer.redirect", "www.a.com", false),
            ("swarmer.redirect", "www.a.com/x", true),
            ("swarmer.redirect", "*.a.com", true),
            ("swarmer.redirect", "a.com", true),
            (
                "swarmer.login",
                &format!("ann:{}", hash.replace("$05$", "$15$")),
                true,
            ),
            ("swarmer.port", "http", true),
            ("swarmer.port", "8080", false),
        ] {
            let services = [service("web", &[("swarmer.host", "a.com"), (key, value)])];
            let found = sites(&services, None);
            assert_eq!(found.sites[0].closed, closed, "{key}: {value}");
            assert_eq!(found.problems.len(), usize::from(closed), "{key}: {value}");
        }
    }

    #[test]
    fn of_two_services_with_one_place_the_older_keeps_it() {
        let services = [
            service(
                "a-new",
                &[("swarmer.host", "a.com a.com/x"), (CREATED, "2026-02")],
            ),
            service(
                "old",
                &[
                    ("swarmer.host", "a.com"),
                    (CREATED, "2026-01"),
                    (REPLICAS, "0"),
                ],
            ),
        ];
        let found = sites(&services, None);
        assert_eq!(find(&found.sites, "a.com", "/").unwrap().name, "old");
        assert_eq!(find(&found.sites, "a.com", "/x/1").unwrap().name, "a-new");
        assert_eq!(
            found.problems[0].what,
            "a.com is already used by the older service old"
        );
        assert!(find(&found.sites, "a.com", "/").unwrap().stopped);
    }

    #[test]
    fn the_longest_path_wins_and_a_name_wins_over_a_wildcard() {
        let services = [
            service("all", &[("swarmer.host", "*.a.com")]),
            service("main", &[("swarmer.host", "www.a.com")]),
            service("shop", &[("swarmer.host", "www.a.com/shop")]),
            service("sale", &[("swarmer.host", "www.a.com/shop/sale")]),
        ];
        let found = sites(&services, None);
        for (host, path, name) in [
            ("www.a.com", "/", Some("main")),
            ("www.a.com", "/shop/1", Some("shop")),
            ("www.a.com", "/shop/sale", Some("sale")),
            ("x.a.com", "/shop", Some("all")),
            ("x.y.a.com", "/", None),
            ("a.com", "/", None),
        ] {
            let site = find(&found.sites, host, path);
            assert_eq!(site.map(|site| site.name.as_str()), name, "{host}{path}");
        }
    }

    #[test]
    fn the_cluster_s_ca_signs_none_of_its_own_names_for_a_service() {
        let zones = Zones::new("prod", "eu");
        let own = [service(
            "web",
            &[("swarmer.host", "registry.service.eu.prod")],
        )];
        let found = sites(&own, Some(&zones));
        assert!(found.sites[0].closed && found.problems[0].what.contains("choose another"));
    }
}
