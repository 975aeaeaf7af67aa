//! The host names in services' labels, and those of them that `--host` replaces.

use std::collections::BTreeSet;

use swarmer_core::proxy::site::Site;

use super::label_values::{route, words};
use super::labels::{HOST, REDIRECT};
use super::sites::sites;
use super::traefik::of_traefik;
use crate::spec::Spec;
use crate::spec::choices::Choices;
use crate::spec::json::labels;

use crate::spec::stack::Stack;
use crate::spec::swarm::SwarmService;

/// The host names, with their paths, that a service's labels route or redirect.
pub fn claimed_places(spec: &Spec) -> BTreeSet<String> {
    let labels = labels(spec).map(|(key, value)| (key.to_owned(), value.to_owned()));
    let service = [SwarmService {
        labels: labels.collect(),
        ..SwarmService::default()
    }];
    let mut all = sites(&service, None).sites;
    all.extend(of_traefik(&service, None));
    all.iter().flat_map(places).collect()
}

fn places(site: &Site) -> impl Iterator<Item = String> {
    let routed = site.places.iter().map(ToString::to_string);
    routed.chain(site.redirects.iter().cloned())
}

/// Removes the names that another stack serves from the labels of the services that `--host` has given names.
/// `present` has all services of the Swarm, and `own` the names of this stack's.
pub fn drop_taken_hosts(
    stack: &mut Stack,
    choices: &Choices,
    present: &[SwarmService],
    own: &BTreeSet<String>,
) {
    let all = sites(present, None).sites;
    let others = all.iter().filter(|site| !own.contains(&site.name));
    let taken: BTreeSet<String> = others.flat_map(places).collect();
    for (service, hosts) in &choices.hosts {
        let Some(spec) = stack.services.get_mut(&format!("{}_{service}", stack.name)) else {
            continue;
        };
        let is_replaced = |word: &&str| {
            let place = route(word).map(|(place, _)| place.to_string());
            place.is_ok_and(|place| {
                taken.contains(&place) && hosts.iter().all(|host| host.name != place)
            })
        };
        for label in [HOST, REDIRECT] {
            let text = spec.label(label).to_owned();
            let (replaced, kept): (Vec<&str>, Vec<&str>) = words(&text).partition(is_replaced);
            if replaced.is_empty() {
                continue;
            }
            if kept.is_empty() {
                spec.remove_label(label);
            } else {
                spec.set_label(label, kept.join(" "));
            }
            stack.notes.push(format!(
                "{service}: --host replaces the names in {label} that another stack serves"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::CREATED;
    use super::*;
    use crate::spec::choices::Host;

    fn running(stack: &str, created: &str) -> SwarmService {
        let labels = [(CREATED, created), (HOST, "a.com"), (REDIRECT, "www.a.com")];
        SwarmService {
            id: stack.to_owned(),
            name: format!("{stack}_web"),
            labels: labels.map(|(key, value)| (key.into(), value.into())).into(),
            ..SwarmService::default()
        }
    }

    #[test]
    fn a_chosen_name_replaces_only_the_names_of_another_stack() {
        // Both claim the names, and the older one serves them.
        let present = [running("staging", "2027"), running("shop", "2026")];
        let www = Some("www.a.com");
        for (name, chosen, label, expected) in [
            (
                "staging",
                Some("s.com"),
                "A.com:81,b.com s.com",
                ("b.com s.com", None),
            ),
            ("staging", Some("a.com"), "a.com", ("a.com", None)),
            ("staging", None, "a.com", ("a.com", www)),
            ("shop", Some("s.com"), "a.com,s.com", ("a.com,s.com", www)),
        ] {
            let service = format!("{name}_web");
            let spec = Spec(json!({ "Labels": { HOST: label, REDIRECT: www } }));
            let mut stack = Stack {
                name: name.to_owned(),
                services: [(service.clone(), spec)].into(),
                ..Stack::default()
            };
            let mut choices = Choices::default();
            if let Some(chosen) = chosen {
                let host = Host {
                    name: chosen.to_owned(),
                    port: None,
                };
                choices.hosts.insert("web".to_owned(), vec![host]);
            }
            drop_taken_hosts(&mut stack, &choices, &present, &[service.clone()].into());
            let spec = &stack.services[&service];
            assert_eq!((spec.label(HOST), spec.find_label(REDIRECT)), expected);
        }
    }
}
