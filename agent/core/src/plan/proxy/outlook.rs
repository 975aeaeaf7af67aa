//! What a stack that is about to be deployed means for the way in from outside.

use std::collections::BTreeMap;

use serde_json::Value;

use super::labels::CREATED;
use super::names::Zones;
use super::setting::Setting;
use super::sites::sites;
use crate::plan::docker::stack_changes::StackProblem;
use crate::plan::swarm::SwarmService;

/// The entry's on every node that serves the web.
const PORTS: [u64; 2] = [80, 443];
/// Later than any time: an older service keeps its place.
const NEW: &str = "~";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outlook {
    /// Where the stack's services can be reached.
    pub addresses: Vec<String>,
    pub problems: Vec<StackProblem>,
}

impl Outlook {
    /// `present`: the Swarm's services. `wanted`: the stack's by name, as Docker is to get them.
    #[must_use]
    pub fn of(
        present: &[SwarmService],
        wanted: &BTreeMap<String, Value>,
        setting: Option<&Setting>,
        zones: Option<&Zones>,
    ) -> Self {
        let mut outlook = Self::default();
        let others = present
            .iter()
            .filter(|one| !wanted.contains_key(&one.name))
            .cloned();
        let own = wanted
            .iter()
            .map(|(name, spec)| service(name, spec, present));
        let all: Vec<SwarmService> = others.chain(own).collect();
        let found = sites(&all, zones);
        for problem in found.problems {
            if wanted.contains_key(&problem.service) {
                let closed = if problem.closed {
                    ". The proxy returns 503 for this service until you fix the label"
                } else {
                    ""
                };
                let what = format!("{}: {}{closed}", problem.service, problem.what);
                outlook.problems.push(about(&problem.service, what, false));
            }
        }
        let own = found
            .sites
            .iter()
            .filter(|site| wanted.contains_key(&site.name) && !site.closed);
        let places = own.flat_map(|site| &site.places);
        outlook.addresses = places.map(|place| format!("https://{place}")).collect();
        if setting.is_some_and(|setting| setting.certificates_only) {
            // Another program leads them to the services, or not.
            outlook.addresses.clear();
        } else if setting.is_some() {
            outlook.take_ports(present, wanted);
        } else if !outlook.addresses.is_empty() {
            let closed = "the proxy is disabled, so the stack's host names are not served yet: enable it with `swarmer proxy on --ca letsencrypt`";
            outlook
                .problems
                .push(StackProblem::warning(closed.to_owned()));
            outlook.addresses.clear();
        }
        outlook
    }

    /// A port that Docker publishes gets all of a node's traffic, and the entry none, without a word.
    fn take_ports(&mut self, present: &[SwarmService], wanted: &BTreeMap<String, Value>) {
        for (name, spec) in wanted {
            let ports = spec["EndpointSpec"]["Ports"].as_array();
            let tcp = ports
                .into_iter()
                .flatten()
                .filter(|port| port["Protocol"].as_str().unwrap_or("tcp") == "tcp");
            let taken = tcp.filter_map(|port| port["PublishedPort"].as_u64());
            for port in taken.filter(|port| PORTS.contains(port)) {
                let mut had = present.iter().filter(|one| one.name == *name);
                let has_it =
                    had.any(|one| one.ports.iter().any(|one| u64::from(one.published) == port));
                let what = format!(
                    "{name} publishes port {port}, which takes that port away from the proxy and all services behind it: use the label swarmer.host instead, or disable the proxy with `swarmer proxy off`"
                );
                // What runs like this already can still be changed.
                self.problems.push(about(name, what, !has_it));
            }
        }
    }
}

fn about(service: &str, what: String, fails: bool) -> StackProblem {
    StackProblem {
        fails,
        service: Some(service.to_owned()),
        ..StackProblem::warning(what)
    }
}

/// As it will be in the Swarm.
fn service(name: &str, spec: &Value, present: &[SwarmService]) -> SwarmService {
    let labels = spec["Labels"].as_object().into_iter().flatten();
    let labels = labels.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())));
    let mut labels: BTreeMap<String, String> = labels.collect();
    let known = present.iter().find(|one| one.name == name);
    let created = known.and_then(|one| one.labels.get(CREATED));
    labels.insert(
        CREATED.to_owned(),
        created.map_or(NEW, String::as_str).to_owned(),
    );
    SwarmService {
        id: known.map_or(name, |one| one.id.as_str()).to_owned(),
        name: name.to_owned(),
        labels,
        ..SwarmService::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::plan::services::registrator::Port;
    use crate::plan::swarm::SwarmPort;

    fn wanted(host: &str, port: u64) -> BTreeMap<String, Value> {
        let ports = json!([{ "PublishedPort": port, "TargetPort": 80 }]);
        let spec =
            json!({ "Labels": { "swarmer.host": host }, "EndpointSpec": { "Ports": ports } });
        [("shop_web".to_owned(), spec)].into()
    }

    fn open() -> Setting {
        Setting {
            ca: "cluster".to_owned(),
            ..Setting::default()
        }
    }

    #[test]
    fn the_addresses_are_told_once_somebody_gets_in() {
        let stack = wanted("shop.example.com shop.example.com/old", 8080);
        let outlook = Outlook::of(&[], &stack, Some(&open()), None);
        assert_eq!(
            outlook.addresses,
            ["https://shop.example.com", "https://shop.example.com/old"]
        );
        assert!(outlook.problems.is_empty());
        let closed = Outlook::of(&[], &stack, None, None);
        assert!(closed.addresses.is_empty());
        assert!(closed.problems[0].what.contains("swarmer proxy on"));
    }

    #[test]
    fn a_name_stays_with_the_older_service_and_a_wrong_one_is_told() {
        let other = SwarmService {
            id: "1".into(),
            name: "old".into(),
            labels: [
                ("swarmer.host".to_owned(), "a.example.com".to_owned()),
                (CREATED.to_owned(), "2026-01".to_owned()),
            ]
            .into(),
            ..SwarmService::default()
        };
        let outlook = Outlook::of(
            &[other],
            &wanted("a.example.com", 8080),
            Some(&open()),
            None,
        );
        assert!(outlook.addresses.is_empty());
        assert!(
            outlook.problems[0]
                .what
                .contains("used by the older service old")
        );
        let wrong = Outlook::of(&[], &wanted("http://a", 8080), Some(&open()), None);
        assert!(
            wrong.problems[0]
                .what
                .ends_with("503 for this service until you fix the label")
        );
    }

    #[test]
    fn no_new_service_takes_the_entry_s_port() {
        let stack = wanted("a.example.com", 443);
        let fails = |present: &[SwarmService], setting: Option<&Setting>| {
            let outlook = Outlook::of(present, &stack, setting, None);
            let mut ports = outlook.problems.iter();
            let port = ports.find(|problem| problem.what.contains("port 443"));
            port.map(|problem| problem.fails)
        };
        assert_eq!(fails(&[], Some(&open())), Some(true));
        assert_eq!(fails(&[], None), None);
        let runs = SwarmService {
            name: "shop_web".into(),
            ports: vec![SwarmPort {
                target: Port::parse("80").unwrap(),
                published: 443,
            }],
            ..SwarmService::default()
        };
        assert_eq!(fails(&[runs], Some(&open())), Some(false));
    }
}
