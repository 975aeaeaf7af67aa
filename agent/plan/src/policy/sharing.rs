//! The rules for what a deployer's services share with services that the deployer may not change.

use super::cluster::Owner;
use super::resources::{FILE_REFERENCES, Kind, ON_NETWORK, Resource, files, uses};
use super::specs::host_access;
use super::{ONLY_OPERATORS, Policy};
use crate::spec::Spec;
use crate::spec::json::{container_spec, items, items_mut, string};
use crate::spec::stack::Stack;
use crate::stacks::stack_changes::StackPlan;

impl Policy<'_> {
    /// On a network that stacks share, a name must not attract another stack's connections.
    pub(super) fn alias_problem(&self, alias: &Resource) -> Option<String> {
        let (_, network) = alias.1.rsplit_once(ON_NETWORK)?;
        let network = Resource::new(Kind::Network, network);
        let owner = self.cluster.owner(self.stack, &network);
        if matches!(owner, Owner::OtherStack | Owner::Nobody) {
            return Some(format!("has {alias}, {ONLY_OPERATORS}"));
        }
        let mut all = self.cluster.services.iter();
        all.any(|spec| spec.stack() != Some(self.stack) && self.has(spec, &network))
            .then(|| format!(
                "has {alias}, and a service outside stack {} uses that network: an operator must deploy that name once",
                self.stack
            ))
    }

    /// A service with access to its host may serve that access over its networks, or run files from its volumes.
    pub(super) fn sharing_problem(&self, resource: &Resource) -> Option<String> {
        if !matches!(resource.0, Kind::Network | Kind::Volume | Kind::Secret) {
            return None;
        }
        let cluster = self.cluster;
        let mut all = cluster.services.iter();
        let user = all.find(|spec| host_access(spec).is_some() && self.has(spec, resource))?;
        let is_ordinary = |name: &str| !self.protected.contains_key(name);
        let mut present = cluster.services_of(self.stack);
        let mut given = cluster.owners.given(self.stack);
        let is_shared = present.any(|spec| is_ordinary(spec.name()) && self.has(spec, resource))
            || given
                .any(|(name, given)| is_ordinary(name) && cluster.is_same_object(given, resource));
        (!is_shared).then(|| format!(
            "shares {resource} with {}, which has access to its host: an operator must deploy that once",
            user.name()
        ))
    }

    /// Refuses new content for the configs and secrets of protected services, even if the deploy leaves those
    /// services out. An operator's rollback would give them the newest version.
    pub(super) fn version_refusals(&self, stack: &Stack, plan: &StackPlan) -> Vec<String> {
        let changed = files(stack).filter(|(file, _)| gets_new_version(file, plan));
        let refusals = changed.filter_map(|(file, _)| {
            let user = self
                .protected_services()
                .find(|spec| self.has(spec, &file))?;
            self.refusal_to(&format!("change {file}"), user.name())
        });
        refusals.collect()
    }

    /// The present specification of a protected service, with the names that `wanted` has for the same configs
    /// and secrets. A stored deploy that named their present versions would restore those in a rollback.
    pub(super) fn with_declared_names(&self, present: &Spec, wanted: &Spec) -> Spec {
        let mut spec = present.clone();
        for (kind, list, name, id) in FILE_REFERENCES {
            let references = spec.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{list}"));
            for reference in items_mut(references) {
                let version = Resource::new(kind, string(&reference[name]));
                let Resource(_, first) = self.cluster.first_version(&version);
                let is_declared = items(&container_spec(wanted)[list]).any(|declared| {
                    declared[name] == first && declared["File"]["Name"] == reference["File"]["Name"]
                });
                if is_declared && let Some(reference) = reference.as_object_mut() {
                    reference.insert(name.to_owned(), first.into());
                    reference.remove(id);
                }
            }
        }
        spec
    }

    /// Whether the service uses the resource, in any version.
    fn has(&self, spec: &Spec, resource: &Resource) -> bool {
        let used = uses(spec);
        used.iter()
            .any(|used| self.cluster.is_same_object(used, resource))
    }
}

/// Whether the plan creates `NAME_NUMBER` for this config or secret.
fn gets_new_version(file: &Resource, plan: &StackPlan) -> bool {
    let kind = match file.0 {
        Kind::Secret => "secret",
        _ => "config",
    };
    let prefix = format!("{kind} {}_", file.1);
    let mut numbers = plan
        .made
        .iter()
        .filter_map(|object| object.strip_prefix(&prefix));
    numbers.any(|number| number.parse::<u64>().is_ok())
}
