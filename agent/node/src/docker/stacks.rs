//! What deploying a stack changes, and whether Docker would take it.

pub(crate) mod files;
pub mod images;
mod options;
mod problems;
mod removal;
mod validation;
mod writes;

use std::collections::{BTreeMap, BTreeSet};

use files::{FileKind, PlacedFile};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
pub use options::{DeployContext, MayContinue, RollbackOptions, StackOptions};
use problems::{ports, problems};
use serde_json::{Value, json};
use swarmer_compose::export::compose_file;
use swarmer_plan::access::visibility::mask_spec;
use swarmer_plan::deploys::project::Command;
use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::spec::json::{container_spec, string};
use swarmer_plan::spec::labels::STACK_LABEL;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::spec::views::{AttachmentView, NetworkView, find_service, network_names};
use swarmer_plan::spec::{Node, Service, Spec, slow_stop};
use swarmer_plan::stacks::deferred;
use swarmer_plan::stacks::objects::Networks;
use swarmer_plan::stacks::observation::Observation;
use swarmer_plan::stacks::rollback::as_today;
use swarmer_plan::stacks::stack_changes::{
    Act, ServiceChanges, StackPlan, StackProblem, service_changes,
};
use swarmer_runtime::http_client::escape_path;
use validation::{Later, PublishedPort};

use super::error::EngineError;
use super::failover::as_asked;
use super::lists::Filter;
use super::local::LocalEngine;

/// For how many services a plan asks the engine at once. Hundreds would overflow the queue of its socket.
const AT_ONCE: usize = 32;

pub(super) const NETWORKS: &str = "/networks?filters=%7B%22scope%22%3A%5B%22swarm%22%5D%7D";

pub(super) const FILES: [FileKind; 2] = [FileKind::Config, FileKind::Secret];

/// The stack, with all that the Swarm has of it.
pub(super) struct Found {
    /// All services, with the names of their networks instead of ids, and with original images instead of copies.
    pub(super) services: Vec<Service>,
    pub(super) networks: BTreeSet<String>,
    /// Those networks as Docker lists them.
    listed_networks: Vec<Value>,
    /// The names of the networks, by their IDs.
    network_names: BTreeMap<String, String>,
    pub(super) files: [BTreeMap<String, PlacedFile>; 2],
    pub(super) nodes: Vec<Node>,
}

impl Found {
    pub(super) fn service(&self, name: &str) -> Option<&Service> {
        find_service(&self.services, name)
    }

    /// Compares a service as Docker has returned it with the stack's definition of it.
    pub(super) fn changes(&self, stack: &Stack, name: &str, present: &Service) -> ServiceChanges {
        let mut present = lasting_spec(present);
        name_networks(&mut present, &self.network_names);
        let mut wanted = stack.services.get(name).cloned().unwrap_or_default();
        refer(&mut wanted, &self.files);
        service_changes(name, Some(&present), &wanted)
    }

    pub(super) fn networks_of<'f>(&'f self, stack: &'f Stack) -> Networks<'f> {
        Networks {
            stack,
            present: &self.listed_networks,
            services: &self.services,
        }
    }

    /// Leaves an unedited service with data as it is, if only settings that version 0.3.0 ignored would restart it.
    fn defer_new_settings(&self, stack: &mut Stack, options: &StackOptions, plan: &mut StackPlan) {
        for (name, spec) in &mut stack.services {
            let Some(present) = self.service(name) else {
                continue;
            };
            if options.command == Command::Up && options.context.back.is_none() {
                plan.problems
                    .extend(deferred::keep_keys_readable(present.spec(), spec));
            }
            if !options.context.unedited.contains(name) {
                continue;
            }
            let changes = |wanted: &Spec| {
                let mut named = wanted.clone();
                refer(&mut named, &self.files);
                service_changes(name, Some(present.spec()), &named)
            };
            let kept = deferred::without_new_settings(present.spec(), spec);
            if changes(spec).replaces_tasks() && !changes(&kept).replaces_tasks() {
                plan.problems.push(deferred::warning(&changes(spec)));
                *spec = kept;
            }
        }
    }

    pub(super) fn of_stack(&self, stack: &str) -> impl Iterator<Item = &Service> {
        let is_of = move |service: &&Service| service.label(STACK_LABEL) == stack;
        self.services.iter().filter(is_of)
    }

    fn specs(&self, stack: &str) -> BTreeMap<String, Spec> {
        self.of_stack(stack)
            .map(Service::spec)
            .map(|spec| (spec.name().to_owned(), spec.clone()))
            .collect()
    }

    /// The ports that services of this stack have now and give up in this deploy.
    pub(super) fn freed(&self, stack: &Stack, options: &StackOptions) -> Vec<PublishedPort> {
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

impl LocalEngine {
    /// Returns what a deploy of the stack would change, and writes nothing.
    pub async fn plan_stack(
        &self,
        stack: &mut Stack,
        options: &StackOptions,
    ) -> Result<StackPlan, EngineError> {
        let found = self.find(stack).await?;
        self.plan(stack, &found, options).await
    }

    /// The stack's services and their tasks, and all nodes.
    pub async fn observe_stack(&self, stack: &str) -> Result<Observation, EngineError> {
        let (mut services, tasks, nodes) = tokio::try_join!(
            self.list_services(Filter::stack(stack)),
            self.list_tasks(Filter::stack(stack)),
            self.list_nodes(Filter::ALL),
        )?;
        for service in &mut services {
            *service.spec_mut() = lasting_spec(service);
        }
        Ok(Observation {
            services,
            tasks,
            nodes,
            suspect_nodes: BTreeSet::new(),
        })
    }

    /// The services of the stack that exist, but run something else than its definition says.
    pub async fn differing_services(&self, stack: &Stack) -> Result<BTreeSet<String>, EngineError> {
        let found = self.find(stack).await?;
        let differs = |name: &&String| {
            let present = found.service(name);
            present.is_some_and(|present| {
                let mut service = found.changes(stack, name, present);
                // The leader adds the constraints of pinned volumes at any time.
                let is_placement =
                    |key: &[String]| key.get(1).is_some_and(|key| key == "placement");
                service.changes.retain(|change| !is_placement(&change.key));
                service.replaces_tasks()
            })
        };
        Ok(stack.services.keys().filter(differs).cloned().collect())
    }

    /// How many services each stack has.
    pub async fn stacks(&self) -> Result<BTreeMap<String, u64>, EngineError> {
        let services = self.list_services(Filter::ALL).await?;

        let mut stacks = BTreeMap::new();
        for stack in services
            .iter()
            .map(|service| service.spec())
            .filter_map(Spec::stack)
        {
            *stacks.entry(stack.to_owned()).or_default() += 1;
        }
        Ok(stacks)
    }

    /// One service, as the Compose file that would make it.
    pub async fn compose_file(&self, name: &str, is_masked: bool) -> Result<String, EngineError> {
        let (mut service, networks) = tokio::try_join!(
            self.inspect_service(name),
            self.get_all("network ls", NETWORKS),
        )?;
        *service.spec_mut() = lasting_spec(&service);
        if is_masked {
            mask_spec(service.spec_mut());
        }
        let services = std::slice::from_ref(&service);
        let names = self.network_names(&networks, services).await;
        name_networks(service.spec_mut(), &names);
        let networks = networks
            .iter()
            .map(|network| (NetworkView(network).name().to_owned(), network.clone()));
        Ok(compose_file(service.spec(), &networks.collect()))
    }

    /// Returns the names of networks by their IDs. Docker does not list the Swarm's IDs of the networks `host` and
    /// `bridge`, so these are looked up for the services that use them.
    pub(super) async fn network_names(
        &self,
        listed: &[Value],
        services: &[Service],
    ) -> BTreeMap<String, String> {
        let mut names = network_names(listed);
        let attached = services
            .iter()
            .map(|service| service.spec())
            .flat_map(Spec::networks);
        let ids = BTreeSet::from_iter(attached.map(|network| network.target().to_owned()));
        for id in ids {
            let path = format!("/networks/{}?scope=swarm", escape_path(&id));
            if names.contains_key(&id) {
                continue;
            }
            match self.get("network inspect", &path).await {
                Ok(network) => _ = names.insert(id, NetworkView(&network).name().to_owned()),
                Err(error) => tracing::debug!(network = id, %error, "cannot read a network's name"),
            }
        }
        names
    }

    pub(super) async fn find(&self, stack: &Stack) -> Result<Found, EngineError> {
        let (mut services, networks, nodes, configs, secrets) = tokio::try_join!(
            self.list_services(Filter::ALL),
            self.get_all("network ls", NETWORKS),
            self.list_nodes(Filter::ALL),
            self.find_files(FileKind::Config, &stack.configs),
            self.find_files(FileKind::Secret, &stack.secrets),
        )?;
        let network_names = self.network_names(&networks, &services).await;
        for service in &mut services {
            let mut spec = lasting_spec(service);
            name_networks(&mut spec, &network_names);
            spec.name_original_image();
            *service.spec_mut() = spec;
        }
        Ok(Found {
            services,
            networks: networks
                .iter()
                .map(|network| NetworkView(network).name().to_owned())
                .collect(),
            network_names,
            listed_networks: networks,
            files: [configs, secrets],
            nodes,
        })
    }

    async fn plan(
        &self,
        stack: &mut Stack,
        found: &Found,
        options: &StackOptions,
    ) -> Result<StackPlan, EngineError> {
        let mut plan = StackPlan::default();
        if let Some(back) = &options.context.back {
            let present = found.specs(&stack.name);
            let notes = as_today(stack, &present, &options.skipped, &back.rescaled);
            plan.problems.extend(
                notes
                    .into_iter()
                    .map(|what| StackProblem::warning(ProblemCode::RollbackNote, what)),
            );
        }
        plan.problems.extend(problems(stack, found, options));
        self.pin_images(stack, found, options, &mut plan).await;
        found.defer_new_settings(stack, options, &mut plan);
        for (name, spec) in &stack.services {
            let present = found.service(name).map(Service::spec);
            let mut named = spec.clone();
            refer(&mut named, &found.files);
            let mut changes = service_changes(name, present, &named);
            if options.recreates(present, spec) {
                "The service is removed and created again, because its mode changes."
                    .clone_into(&mut changes.how);
            }
            plan.services.push(changes);
        }
        let refusals = self.refusals(stack, found, &plan.services, options);
        plan.problems.extend(refusals.await?);
        for other in found.of_stack(&stack.name) {
            let name = other.name().to_owned();
            if stack.services.contains_key(&name) {
                continue;
            }
            let (act, how) = if !options.removes(&name) {
                (
                    Act::Leave,
                    "The service is not in the Compose file, but keeps running.",
                )
            } else if other.spec().is_job_template() {
                (
                    Act::Remove,
                    "The schedule ends. A run that is in progress continues to its end.",
                )
            } else {
                (Act::Remove, "All its replicas stop.")
            };
            plan.services.push(ServiceChanges {
                name,
                act,
                changes: Vec::new(),
                how: how.to_owned(),
            });
        }
        plan.made = made(stack, found);
        // An unchanged service may still be waiting because of an earlier deploy.
        plan.stop_seconds = Some(
            found
                .of_stack(&stack.name)
                .filter_map(|service| slow_stop::stop_time(container_spec(service.spec())))
                .map(|time| time.as_secs())
                .sum(),
        );
        Ok(plan)
    }

    /// Asks the engine about each service that is to be written.
    async fn refusals(
        &self,
        stack: &Stack,
        found: &Found,
        services: &[ServiceChanges],
        options: &StackOptions,
    ) -> Result<Vec<StackProblem>, EngineError> {
        let later = Later {
            networks: absent(stack, found),
            ports: found.freed(stack, options),
        };
        let written = services.iter().filter(|service| service.is_written());
        let asked = written.filter_map(|service| {
            let mut spec = stack.services.get(&service.name)?.clone();
            refer(&mut spec, &found.files);
            let present = found.service(&service.name);
            let later = &later;
            if options.recreates(present.map(Service::spec), &spec) {
                return None;
            }
            Some(async move { Ok((service, self.refusal(present, &spec, later).await?)) })
        });
        let asked = stream::iter(Vec::from_iter(asked)).buffered(AT_ONCE);
        let asked: Vec<(&ServiceChanges, Option<String>)> = asked.try_collect().await?;
        let refused = asked.into_iter().filter_map(|(changes, why)| {
            let what = format!("Docker rejects service {}: {}", changes.name, why?);
            Some(
                StackProblem::failure(ProblemCode::ServiceRejected, what)
                    .of_service(changes.name.clone()),
            )
        });
        Ok(refused.collect())
    }
}

/// The external networks that are missing, and all of the stack's own networks. Swarm may still list a network
/// that is about to disappear, because the stack was removed a moment ago.
fn absent<'s>(stack: &'s Stack, found: &Found) -> Vec<&'s str> {
    let others = stack.external_networks.iter();
    let others = others.filter(|name| !found.networks.contains(*name));
    let all = stack.networks.keys().chain(others);
    all.map(String::as_str).collect()
}

fn made(stack: &Stack, found: &Found) -> Vec<String> {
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

/// The service's specification without the passing changes of a failover or a slow stop.
pub(super) fn lasting_spec(service: &Service) -> Spec {
    let mut spec = if service.is_half_way() {
        service.previous_spec().clone()
    } else {
        service.spec().clone()
    };
    as_asked(&mut spec);
    spec.set_awaited(None);
    spec
}

/// Replaces the IDs of the service's networks with their names.
pub(super) fn name_networks(spec: &mut Spec, names: &BTreeMap<String, String>) {
    let attached = spec["TaskTemplate"]["Networks"].as_array_mut();
    for network in attached.into_iter().flatten() {
        if let Some(name) = names.get(AttachmentView(network).target()) {
            AttachmentView::set_target(network, name.as_str());
        }
    }
}

/// Fills in what the service's configs and secrets are called now, and their ids.
pub(super) fn refer(spec: &mut Spec, files: &[BTreeMap<String, PlacedFile>; 2]) {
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
