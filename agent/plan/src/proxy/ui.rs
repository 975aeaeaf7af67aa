//! The host name at which the proxy serves the web UI and the API of the servers (safety.md, T21).

use std::time::Duration;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarmer_core::proxy::names::{Place, Zones};
use swarmer_core::proxy::site::{self, BackendProtocol, Site, UI_SITE};

use super::setting::Setting;
use super::sites::{Problem, Sites};

/// A blocking query or a followed log may have no data for this long.
const TIMEOUT: Duration = Duration::from_mins(15);
const FORMER_UI_SITE: &str = "swarmer-former-ui";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UiAddress {
    pub host: String,
    /// The client addresses that are allowed. An empty list allows all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<IpNet>,
}

/// A request to serve the web UI at a host name.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UiChange {
    pub host: String,
    /// Without it, the last list applies again.
    pub allow: Option<Vec<IpNet>>,
}

impl UiChange {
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
            .filter(|site| ![UI_SITE, FORMER_UI_SITE].contains(&site.id.as_str()))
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
}

impl Setting {
    /// Serves the web UI at this address, or at none. Its earlier host names stay reserved, because open tabs keep
    /// sending their tokens there.
    pub fn set_ui(&mut self, wanted: Option<UiChange>) {
        self.reserved_hosts
            .extend(self.ui.iter().map(|ui| ui.host.clone()));
        let last = self.ui.take().or(self.former_ui.take());
        let Some(UiChange { host, allow }) = wanted else {
            self.former_ui = last;
            return;
        };
        self.reserved_hosts.remove(&host);
        let allow = allow.or(last.map(|ui| ui.allow)).unwrap_or_default();
        self.ui = Some(UiAddress { host, allow });
    }

    /// Lets services use a former host name of the web UI.
    pub fn release_host(&mut self, host: &str) -> Result<(), String> {
        let host = Place::parse(host)?.host;
        let unknown = format!("{host} is not a former address of the web UI");
        self.reserved_hosts.remove(&host).ok_or(unknown)
    }

    /// Adds the site of the web UI, and takes its present and former host names from every service.
    pub fn add_ui_to(&self, found: &mut Sites) {
        if let Some(ui) = &self.ui {
            let why = "is the address of the cluster's web UI: choose another host name";
            take_host(found, &ui.host, why);
            found.sites.push(Site {
                allow: ui.allow.clone(),
                needs: Some(site::FORMAT),
                timeout: Some(TIMEOUT),
                protocol: BackendProtocol::Https,
                // The indexes of blocking queries must not decrease, as they may between servers.
                sticky: true,
                ..own_site(UI_SITE, [&ui.host])
            });
        }
        for host in &self.reserved_hosts {
            let why = format!(
                "was the address of the cluster's web UI, to which open tabs still send their tokens: choose another host name, or run `swarmer proxy ui --release {host}`"
            );
            take_host(found, host, &why);
        }
        // Other names need no site, for which the cluster would keep ordering certificates.
        let served = site::wanted(&found.sites);
        let has_wildcard = |host: &&String| {
            let domain = host.split_once('.');
            domain.is_some_and(|(_, domain)| served.contains(format!("*.{domain}").as_str()))
        };
        let former = own_site(
            FORMER_UI_SITE,
            self.reserved_hosts.iter().filter(has_wildcard),
        );
        if !former.places.is_empty() {
            found.sites.push(Site {
                closed: true,
                ..former
            });
        }
        found.sites.sort_by(|one, other| one.id.cmp(&other.id));
    }
}

fn own_site<'h>(id: &str, hosts: impl IntoIterator<Item = &'h String>) -> Site {
    let place = |host: &String| Place {
        host: host.clone(),
        path: String::new(),
    };
    Site {
        id: id.to_owned(),
        name: id.to_owned(),
        places: hosts.into_iter().map(place).collect(),
        skips_check: true,
        ..Site::default()
    }
}

/// Closes each service that uses the host name, whatever the path.
fn take_host(found: &mut Sites, host: &str, why: &str) {
    for site in &mut found.sites {
        let before = site.places.len() + site.redirects.len();
        site.places.retain(|place| place.host != host);
        site.redirects.retain(|redirect| redirect != host);
        if site.places.len() + site.redirects.len() < before {
            site.closed = true;
            found.problems.push(Problem {
                service: site.name.clone(),
                what: format!("{host} {why}"),
                closed: true,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(host: &str) -> UiChange {
        UiChange {
            host: host.to_owned(),
            allow: None,
        }
    }

    /// The setting after the web UI was served at each of these host names in turn, or at none.
    fn after(hosts: &[Option<&str>]) -> Setting {
        let mut setting = Setting::default();
        for host in hosts {
            setting.set_ui(host.map(change));
        }
        setting
    }

    /// The site that answers at ui.example.com beside a service at `place`, and whether that service is refused.
    fn answering(setting: &Setting, place: &str) -> (Option<String>, bool) {
        let mut found = Sites {
            sites: vec![shop(place)],
            ..Sites::default()
        };
        setting.add_ui_to(&mut found);
        let site = site::find(&found.sites, "ui.example.com", "/v1/kv");
        let open = site.filter(|site| !site.closed);
        let is_refused = found.problems.iter().any(|problem| problem.closed);
        (open.map(|site| site.name.clone()), is_refused)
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
    fn t21_no_service_gets_a_present_or_former_address_of_the_web_ui() {
        let ui = Some("ui.example.com");
        for (hosts, site) in [
            (&[ui][..], Some(UI_SITE)),
            (&[ui, None], None),
            (&[ui, Some("a.test"), Some("b.test")], None),
            (&[ui, Some("a.test"), ui], Some(UI_SITE)),
        ] {
            for (place, is_refused) in [("ui.example.com/v1", true), ("*.example.com/v1", false)] {
                let expected = (site.map(str::to_owned), is_refused);
                assert_eq!(answering(&after(hosts), place), expected, "{hosts:?}");
            }
        }
    }

    #[test]
    fn only_a_former_address_can_be_released() {
        let mut setting = after(&[Some("ui.example.com"), Some("a.test")]);
        assert!(setting.release_host("a.test").is_err());
        setting.release_host("UI.example.com").unwrap();
        let shop = Some("shop_web".to_owned());
        assert_eq!(answering(&setting, "ui.example.com"), (shop, false));
    }

    #[test]
    fn t21_the_allow_list_stays_until_a_request_replaces_it() {
        let mut setting = Setting::default();
        for (request, networks) in [
            (r#"{"host": "a.test", "allow": ["10.8.0.0/24"]}"#, Some(1)),
            (r#"{"host": "b.test"}"#, Some(1)),
            ("null", None),
            (r#"{"host": "c.test", "allow": null}"#, Some(1)),
            (r#"{"host": "c.test", "allow": []}"#, Some(0)),
        ] {
            setting.set_ui(serde_json::from_str(request).unwrap());
            assert_eq!(setting.ui.as_ref().map(|ui| ui.allow.len()), networks);
        }
    }

    #[test]
    fn the_web_ui_needs_a_free_host_name() {
        let check =
            |host| change(host).checked(&[shop("shop.example.com/a")], &Zones::new("prod", "eu"));
        assert_eq!(check("UI.example.com.").unwrap().host, "ui.example.com");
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
