//! What exists in the cluster, and whose it is.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::owners::{Admission, Owners, lasting_uses};
use super::resources::{Kind, Resource, claims, driver_volumes, stack_claims, uses};
use crate::access::containers::has_full_access;
use crate::spec::Spec;
use crate::spec::one_off::RUN_STACK_LABEL;
use crate::spec::stack::Stack;

/// A named volume on one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeVolume {
    pub name: String,
    /// The stack whose service has created it.
    pub stack: Option<String>,
    pub has_driver_options: bool,
    /// Identifies the driver and its options. `None` if a plugin does not report the options.
    #[serde(default)]
    pub settings: Option<u64>,
}

/// A network, config, secret, volume or catalog name that exists.
#[derive(Clone, Debug)]
pub struct Object {
    pub resource: Resource,
    /// The stack that has created it.
    pub stack: Option<String>,
    /// It is a volume with driver options, or a network that is not an ordinary overlay network.
    pub reaches_host: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    ThisStack,
    OtherStack,
    /// The resource exists, but no stack has created it.
    Nobody,
    Free,
}

/// What a server has observed before it checks a deployer's request.
#[derive(Debug, Default)]
pub struct Cluster {
    /// The specifications of all services, with the names of their networks.
    pub(super) services: Vec<Spec>,
    /// The claims of each service, with its stack.
    claims: Vec<(Option<String>, Resource)>,
    pub(super) owners: Owners,
    pub objects: Vec<Object>,
    /// The later versions of configs and secrets, each with the name of the first version.
    pub versions: BTreeMap<Resource, String>,
    /// The nodes that did not list their volumes.
    pub unanswered: Vec<String>,
    pub registry_ports: BTreeSet<u16>,
    /// The images whose [`ImageCheck`](super::ImageCheck) has failed.
    pub unverified_images: BTreeSet<String>,
}

impl Cluster {
    /// Whether a service's label lets it write through the HTTP API.
    pub fn grants_api_writes(&self) -> bool {
        self.services.iter().any(has_full_access)
    }

    pub fn new(mut services: Vec<Spec>, owners: Owners) -> Self {
        // A run is a copy of its service, and has no stack label.
        services.retain(|spec| spec.labels()[RUN_STACK_LABEL].is_null());
        let claims = services.iter().flat_map(|spec| {
            let stack = spec.stack();
            claims(spec)
                .into_iter()
                .map(move |claim| (stack.map(str::to_owned), claim))
        });
        Self {
            claims: claims.collect(),
            services,
            owners,
            ..Self::default()
        }
    }

    pub(super) fn services_of<'s>(&'s self, stack: &'s str) -> impl Iterator<Item = &'s Spec> {
        self.services
            .iter()
            .filter(move |spec| spec.stack() == Some(stack))
    }

    pub(super) fn objects_named<'s>(
        &'s self,
        resource: &'s Resource,
    ) -> impl Iterator<Item = &'s Object> {
        self.objects
            .iter()
            .filter(|object| object.resource.overlaps(resource))
    }

    pub(super) fn first_version(&self, resource: &Resource) -> Resource {
        let name = self.versions.get(resource).unwrap_or(&resource.1);
        Resource(resource.0, name.clone())
    }

    /// Whether two names mean one object, or versions of one config or secret.
    pub(super) fn is_same_object(&self, one: &Resource, other: &Resource) -> bool {
        self.first_version(one).overlaps(&self.first_version(other))
    }

    /// All stacks that exist or have left something behind. A name may be repeated.
    pub fn stacks(&self) -> impl Iterator<Item = &str> {
        let running = self.claims.iter().filter_map(|(stack, _)| stack.as_deref());
        let labelled = self
            .objects
            .iter()
            .filter_map(|object| object.stack.as_deref());
        running.chain(labelled).chain(self.owners.stacks())
    }

    pub(super) fn is_used_outside(&self, stack: &str, resource: &Resource) -> bool {
        self.services
            .iter()
            .filter(|spec| spec.stack() != Some(stack))
            .any(|spec| uses(spec).contains(resource))
    }

    /// Docker ignores a mount's options if the volume exists, so such a volume reaches the host in every service.
    pub(super) fn has_driver_options(&self, volume: &Resource) -> bool {
        self.objects_named(volume).any(|object| object.reaches_host)
            || self
                .services
                .iter()
                .flat_map(driver_volumes)
                .any(|candidate| candidate == *volume)
    }

    /// The running services decide first, then the record, and then what is left on the nodes and in the catalog.
    pub(super) fn owner(&self, stack: &str, resource: &Resource) -> Owner {
        let of_objects = self.owner_of_objects(stack, resource);
        // Swarm's own objects have the label of the stack that has created them.
        if matches!(resource.0, Kind::Network | Kind::Secret | Kind::Config)
            && of_objects != Owner::Free
        {
            return of_objects;
        }
        let running = self
            .claims
            .iter()
            .filter(|(_, claim)| claim.overlaps(resource));
        let (own, others): (Vec<_>, Vec<_>) =
            running.partition(|(owner, _)| owner.as_deref() == Some(stack));
        let is_exact =
            |all: &[&(Option<String>, Resource)]| all.iter().any(|(_, claim)| claim == resource);
        let is_shared_volume = resource.0 == Kind::Volume && is_exact(&others);
        if is_exact(&own) && !is_shared_volume {
            return Owner::ThisStack;
        }
        if self.owners.owns(stack, resource) && !is_exact(&others) {
            return Owner::ThisStack;
        }
        if !others.is_empty() || self.owners.is_held_outside(stack, resource) {
            return Owner::OtherStack;
        }
        match of_objects {
            // The catalog has `NAME-PORT` for the stack's own name.
            Owner::Nobody if resource.0 == Kind::ServiceName && !own.is_empty() => Owner::ThisStack,
            Owner::Free if resource.0 == Kind::Volume && self.is_used_outside(stack, resource) => {
                Owner::Nobody
            }
            owner => owner,
        }
    }

    fn owner_of_objects(&self, stack: &str, resource: &Resource) -> Owner {
        let stacks: Vec<Option<&str>> = self
            .objects_named(resource)
            .map(|object| object.stack.as_deref())
            .collect();
        if stacks.iter().flatten().any(|other| *other != stack) {
            Owner::OtherStack
        } else if stacks.contains(&Some(stack)) {
            Owner::ThisStack
        } else if stacks.is_empty() {
            Owner::Free
        } else {
            Owner::Nobody
        }
    }

    pub(super) fn admission(
        &self,
        stack: &Stack,
        is_protected: impl Fn(&str) -> bool,
    ) -> Admission {
        let mut claimed = stack_claims(stack);
        // Docker also creates an external volume that does not exist.
        let used = stack.services.values().flat_map(uses);
        claimed.extend(used.filter(|resource| resource.0 == Kind::Volume));
        claimed.retain(|claim| {
            claim.0 != Kind::Image && self.owner(&stack.name, claim) == Owner::Free
        });
        let own = self
            .objects
            .iter()
            .filter(|object| object.stack.as_ref() == Some(&stack.name));
        let running = self
            .services_of(&stack.name)
            .map(|spec| (spec.name(), spec))
            .filter(|(name, _)| !is_protected(name));
        Admission {
            running: running
                .map(|(name, spec)| (name.to_owned(), lasting_uses(spec)))
                .collect(),
            claimed,
            existing: own.map(|object| object.resource.clone()).collect(),
        }
    }
}
