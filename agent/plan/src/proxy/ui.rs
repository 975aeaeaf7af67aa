//! The host name at which the proxy serves the web UI and the API of the servers (safety.md, T21).

use std::time::Duration;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarmer_core::proxy::names::{Place, Zones};
use swarmer_core::proxy::site::{self, BackendProtocol, Site, UI_SITE};

use super::sites::{Problem, Sites};

/// A blocking query or a followed log may have no data for this long.
const TIMEOUT: Duration = Duration::from_mins(15);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UiAddress {
    pub host: String,
    /// The client addresses that are allowed. An empty list allows all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<IpNet>,
}

impl UiAddress {
    /// Normalizes the host name, and refuses one that a service or the cluster uses.
    pub fn checked(self, sites: &[Site], zones: &Zones) -> Result<Self, String> {
        let place = Place::parse(&self.host)?;
        let host = &place.host;
        if place.is_wildcard() || !place.path.is_empty() {
            return Err(
                "the web UI needs a host name of its own, without a wildcard or a path".to_owned(),
            );
        }
        if zones.has(host) {
            return Err(format!(
                "{host} is reserved for the cluster itself: choose another host name"
            ));
        }
        let uses_host =
            |site: &&Site| site::wanted(std::slice::from_ref(site)).contains(host.as_str());
        match sites
            .iter()
            .filter(|site| site.id != UI_SITE)
            .find(uses_host)
        {
            Some(site) => Err(format!(
                "{host} is used by the service {}: choose another host name",
                site.name
            )),
            None => Ok(Self {
                host: place.host,
                ..self
            }),
        }
    }

    /// Adds the site of the web UI, and takes its host name from every service, whatever the path.
    pub fn add_to(&self, found: &mut Sites) {
        for site in &mut found.sites {
            let before = site.places.len() + site.redirects.len();
            site.places.retain(|place| place.host != self.host);
            site.redirects.retain(|host| *host != self.host);
            if site.places.len() + site.redirects.len() < before {
                site.closed = true;
                found.problems.push(Problem {
                    service: site.name.clone(),
                    what: format!(
                        "{} is the address of the cluster's web UI: choose another host name",
                        self.host
                    ),
                    closed: true,
                });
            }
        }
        found.sites.push(Site {
            id: UI_SITE.to_owned(),
            name: UI_SITE.to_owned(),
            places: vec![Place {
                host: self.host.clone(),
                path: String::new(),
            }],
            allow: self.allow.clone(),
            needs: Some(site::FORMAT),
            timeout: Some(TIMEOUT),
            protocol: BackendProtocol::Https,
            // The indexes of blocking queries must not decrease, as they may between servers.
            sticky: true,
            skips_check: true,
            ..Site::default()
        });
        found.sites.sort_by(|one, other| one.id.cmp(&other.id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(host: &str) -> UiAddress {
        UiAddress {
            host: host.to_owned(),
            allow: Vec::new(),
        }
    }

    fn shop(place: &str) -> Site {
        Site {
            id: "1".to_owned(),
            name: "shop_web".to_owned(),
            places: vec![Place::parse(place).unwrap()],
            ..Site::default()
        }
    }

    #[test]
    fn t21_no_service_gets_a_path_below_the_address_of_the_web_ui() {
        for (place, is_refused) in [("ui.example.com/v1", true), ("*.example.com/v1", false)] {
            let mut found = Sites {
                sites: vec![shop(place)],
                ..Sites::default()
            };
            address("ui.example.com").add_to(&mut found);
            let site = site::find(&found.sites, "ui.example.com", "/v1/kv").unwrap();
            assert_eq!(site.id, UI_SITE);
            assert_eq!(
                found.problems.iter().any(|problem| problem.closed),
                is_refused
            );
        }
    }

    #[test]
    fn the_web_ui_needs_a_free_host_name() {
        let check =
            |host| address(host).checked(&[shop("shop.example.com/a")], &Zones::new("prod", "eu"));
        assert_eq!(check("UI.example.com."), Ok(address("ui.example.com")));
        for host in [
            "shop.example.com",
            "*.example.com",
            "ui.example.com/a",
            "ui.prod",
            "",
        ] {
            assert!(check(host).is_err(), "{host}");
        }
    }
}
