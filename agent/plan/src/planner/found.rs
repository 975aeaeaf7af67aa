//! What the Swarm has of a stack before a deploy: its services, networks, configs and secrets.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::problems::{PublishedPort, ports};
use crate::planner::options::StackOptions;
use crate::spec::json::string;
use crate::spec::labels::STACK_LABEL;
use crate::spec::stack::Stack;
use crate::spec::views::{AttachmentView, NetworkView, find_service};
use crate::spec::{Node, Service, Spec};
use crate::stacks::objects::Networks;
use crate::stacks::stack_changes::{ServiceChanges, service_changes};

#[derive(Clone, Copy)]
pub enum FileKind {
    Config,
    Secret,
}

/// What services call it now, and its id; without one it is yet to be made.
#[derive(Clone, Debug, PartialEq)]
pub struct PlacedFile {
    pub name: String,
    pub id: Option<String>,
}

impl FileKind {
    pub fn path(self) -> &'static str {
        match self {
            Self::Config => "/configs",
            Self::Secret => "/secrets",
        }
    }

    /// Where a service's specification lists them, and how it names one.
    pub fn keys(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Config => ("Configs", "ConfigName", "ConfigID"),
            Self::Secret => ("Secrets", "SecretName", "SecretID"),
        }
    }
}

pub const FILES: [FileKind; 2] = [FileKind::Config, FileKind::Secret];

/// The stack, with all that the Swarm has of it.
#[derive(Default)]
pub struct Found {
    /// All services, with the names of their networks instead of ids, and with original images instead of copies.
    pub services: Vec<Service>,
    pub networks: BTreeSet<String>,
    /// Those networks as Docker lists them.
    pub listed_networks: Vec<Value>,
    /// The names of the networks, by their IDs.
    pub network_names: BTreeMap<String, String>,
    pub files: [BTreeMap<String, PlacedFile>; 2],
    pub nodes: Vec<Node>,
}

impl Found {
    pub fn service(&self, name: &str) -> Option<&Service> {
        find_service(&self.services, name)
    }

    /// Compares the `wanted` specification with the service's present one.
    pub fn changes(&self, name: &str, wanted: &Spec) -> ServiceChanges {
        self.changes_from(name, self.service(name).map(Service::spec), wanted)
    }

    /// `present` has the names of its networks.
    pub fn changes_from(
        &self,
        name: &str,
        present: Option<&Spec>,
        wanted: &Spec,
    ) -> ServiceChanges {
        let mut wanted = wanted.clone();
        refer(&mut wanted, &self.files);
        service_changes(name, present, &wanted)
    }

    pub fn networks_of<'f>(&'f self, stack: &'f Stack) -> Networks<'f> {
        Networks {
            stack,
            present: &self.listed_networks,
            services: &self.services,
        }
    }

    pub fn of_stack(&self, stack: &str) -> impl Iterator<Item = &Service> {
        let is_of = move |service: &&Service| service.label(STACK_LABEL) == stack;
        self.services.iter().filter(is_of)
    }

    pub fn specs(&self, stack: &str) -> BTreeMap<String, Spec> {
        self.of_stack(stack)
            .map(Service::spec)
            .map(|spec| (spec.name().to_owned(), spec.clone()))
            .collect()
    }

    /// The ports that services of this stack have now and give up in this deploy.
    pub fn freed(&self, stack: &Stack, options: &StackOptions) -> Vec<PublishedPort> {
        let freed = self.of_stack(&stack.name).flat_map(|service| {
            let now = ports(service.spec());
            let name = service.name();
            let later = match stack.services.get(name) {
                Some(wanted) => ports(wanted),
                None if options.removes(name) => Vec::new(),
                None => now.clone(),
            };
            now.into_iter().filter(move |port| !later.contains(port))
        });
        freed.collect()
    }
}

/// The networks, configs and secrets that a deploy of the stack creates.
pub fn made(stack: &Stack, found: &Found) -> Vec<String> {
    let replaced = found.networks_of(stack).replaced();
    let networks = stack.networks.keys().filter(|name| {
        !found.networks.contains(*name)
            || replaced
                .iter()
                .any(|network| NetworkView(network).name() == **name)
    });
    let networks = networks.map(|name| format!("network {name}"));
    let files = [("config", &stack.configs), ("secret", &stack.secrets)];
    let files = files.into_iter().zip(&found.files);
    let files = files.flat_map(|((kind, files), placed)| {
        let new = files.keys().filter_map(|name| placed.get(name));
        let new = new.filter(|place| place.id.is_none());
        new.map(move |place| format!("{kind} {}", place.name))
    });
    networks.chain(files).collect()
}

/// Replaces the IDs of the service's networks with their names.
pub fn name_networks(spec: &mut Spec, names: &BTreeMap<String, String>) {
    let attached = spec["TaskTemplate"]["Networks"].as_array_mut();
    for network in attached.into_iter().flatten() {
        if let Some(name) = names.get(AttachmentView(network).target()) {
            AttachmentView::set_target(network, name.as_str());
        }
    }
}

/// Fills in what the service's configs and secrets are called now, and their ids.
pub fn refer(spec: &mut Spec, files: &[BTreeMap<String, PlacedFile>; 2]) {
    for (kind, placed) in FILES.into_iter().zip(files) {
        let (list, name, id) = kind.keys();
        let references = spec["TaskTemplate"]["ContainerSpec"][list].as_array_mut();
        for reference in references.into_iter().flatten() {
            if let Some(place) = placed.get(string(&reference[name])) {
                reference[name] = json!(place.name);
                reference[id] = json!(place.id);
            }
        }
    }
}
