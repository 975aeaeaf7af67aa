//! The rules for the host names and published ports that a stack remembers. An operator's next `swarmer up` applies
//! them without asking again.

use super::{Kind, Policy, Resource};
use crate::spec::choices::Choices;
use crate::spec::stack::Stack;

impl Policy<'_> {
    /// Gives the protected services their `stored` choices back, and refuses a new choice that the deployer could
    /// not deploy itself.
    pub fn check_choices(
        &self,
        stack: &Stack,
        choices: &mut Choices,
        stored: &Choices,
    ) -> Result<(), Vec<String>> {
        let full_name = |service: &str| format!("{}_{service}", self.stack);
        let is_protected = |key: &str| {
            let (service, _) = split_key(key);
            self.protected.contains_key(full_name(service).as_str())
        };
        let Choices { hosts, ports, .. } = choices;
        hosts.retain(|service, _| !is_protected(service));
        ports.retain(|key, _| !is_protected(key));
        let mut wanted = Vec::new();
        for (service, hosts) in &*hosts {
            let known = stored.hosts.get(service).map_or(&[][..], Vec::as_slice);
            for host in hosts.iter().filter(|host| !known.contains(host)) {
                let name = host.name.to_lowercase();
                wanted.push((full_name(service), Resource(Kind::Host, name)));
            }
        }
        for (key, is_published) in &*ports {
            if *is_published && stored.ports.get(key) != Some(&true) {
                let (service, port) = split_key(key);
                wanted.extend(opened_by(port).map(|resource| (full_name(service), resource)));
            }
        }
        let mut kept = stored.clone();
        kept.hosts.retain(|service, _| is_protected(service));
        kept.ports.retain(|key, _| is_protected(key));
        hosts.extend(kept.hosts);
        ports.extend(kept.ports);

        let refusals = wanted.iter().filter_map(|(service, resource)| {
            // An operator might later deploy an unknown service with access to its host.
            if !stack.services.contains_key(service) && self.present(service).is_none() {
                return Some(format!(
                    "service {service} is not deployed, so only an operator may give it {resource}"
                ));
            }
            let why = self.problem(service, resource)?;
            Some(format!("service {service} {why}"))
        });
        let refusals: Vec<String> = refusals.collect();
        refusals.is_empty().ok_or(refusals)
    }
}

/// Splits a key such as `web 8080:80/tcp` into the service and the port.
fn split_key(key: &str) -> (&str, &str) {
    key.split_once(' ').unwrap_or((key, ""))
}

/// What a port such as `8080:80/tcp` opens: the ends of its range, or nothing if Docker chooses the number.
fn opened_by(port: &str) -> impl Iterator<Item = Resource> {
    let mut opened = Vec::new();
    match port.split_once('/') {
        None => opened.push(Resource::new(Kind::Setting, "the node's network")),
        Some((ports, protocol)) => {
            let published = ports.split_once(':').map(|(published, _)| published);
            for number in published.into_iter().flat_map(|range| range.split('-')) {
                opened.push(Resource(Kind::Port, format!("{number}/{protocol}")));
            }
        }
    }
    opened.into_iter()
}
