//! What deploying a stack changes, and whether Docker would take it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all, try_join_all};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::error::EngineError;
use super::failover::as_asked;
use super::local::LocalEngine;
use super::possible::{Later, PublishedPort, published};
use super::specs::registry_of;
use super::stack_files::{FileKind, PlacedFile, text};
use swarmer_core::config::{IMAGE_LABEL, STACK_LABEL, Stack};
use swarmer_core::plan::docker::json::{container_spec, items, string};
use swarmer_core::plan::docker::placement::unmet;
use swarmer_core::plan::docker::rollback::{as_today, lasting};
use swarmer_core::plan::docker::stack_changes::{
    Act, ServiceChanges, StackPlan, StackProblem, compose_file, service_changes,
};
use swarmer_core::plan::volumes;
use swarmer_runtime::http_client::escape_path;

const NETWORKS: &str = "/networks?filters=%7B%22scope%22%3A%5B%22swarm%22%5D%7D";
/// Docker makes a stack's network with these drivers, and then refuses its services.
const OF_ONE_NODE: [&str; 3] = ["bridge", "host", "none"];

pub(super) const FILES: [FileKind; 2] = [FileKind::Config, FileKind::Secret];

/// Whether a deploy may write its next service.
pub type GoOn = Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>;

/// Nothing may be missing then, and what has changed since stays.
#[derive(Clone, Copy, Debug)]
pub struct RollbackOptions {
    /// Jobs run again.
    pub jobs: bool,
}

/// How a stack is deployed.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct StackOptions {
    /// Services that are not in it any more are removed.
    pub prune: bool,
    /// For registries that want one, by their hosts, as Docker's API takes it.
    pub logins: BTreeMap<String, String>,
    /// It goes back to what ran before.
    #[serde(skip)]
    pub back: Option<RollbackOptions>,
    #[serde(skip)]
    pub go_on: Option<GoOn>,
}

/// The stack, with all that the Swarm has of it.
pub(super) struct Found {
    /// All services, with the names of their networks instead of ids.
    services: Vec<Value>,
    pub(super) networks: BTreeSet<String>,
    pub(super) files: [BTreeMap<String, PlacedFile>; 2],
    nodes: Value,
}

impl Found {
    pub(super) fn service(&self, name: &str) -> Option<&Value> {
        self.services.iter().find(|one| one["Spec"]["Name"] == name)
    }

    fn of_stack(&self, stack: &str) -> impl Iterator<Item = &Value> {
        let is_of = move |one: &&Value| one["Spec"]["Labels"][STACK_LABEL] == stack;
        self.services.iter().filter(is_of)
    }

    fn specs(&self, stack: &str) -> BTreeMap<String, Value> {
        let specs = self.of_stack(stack).map(|one| &one["Spec"]);
        let specs = specs.map(|spec| (text(&spec["Name"]), spec.clone()));
        specs.collect()
    }

    /// The ports that services of this stack have now and give up in this deploy.
    pub(super) fn freed(&self, stack: &Stack, prune: bool) -> Vec<PublishedPort> {
        let freed = self.of_stack(&stack.name).flat_map(|one| {
            let now = ports(&one["Spec"]);
            let later = match stack.services.get(&text(&one["Spec"]["Name"])) {
                Some(wanted) => ports(wanted),
                None if prune => Vec::new(),
                None => now.clone(),
            };
            now.into_iter().filter(move |port| !later.contains(port))
        });
        freed.collect()
    }
}

impl StackOptions {
    pub(super) fn login(&self, spec: &Value) -> Option<&str> {
        let image = spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str()?;
        self.logins.get(registry_of(image)).map(String::as_str)
    }
}

impl LocalEngine {
    /// What deploying it would change. Writes nothing.
    pub async fn plan_stack(
        &self,
        stack: &mut Stack,
        options: &StackOptions,
    ) -> Result<StackPlan, EngineError> {
        let found = Box::pin(self.find(stack)).await?;
        self.plan(stack, &found, options).await
    }

    /// How many services each stack has.
    pub async fn stacks(&self) -> Result<BTreeMap<String, u64>, EngineError> {
        let services = self.get("service ls", "/services").await?;

        let mut stacks = BTreeMap::new();
        for stack in items(&services).filter_map(|one| one["Spec"]["Labels"][STACK_LABEL].as_str())
        {
            *stacks.entry(stack.to_owned()).or_default() += 1;
        }
        Ok(stacks)
    }

    /// One service, as the Compose file that would make it.
    pub async fn compose_file(&self, name: &str) -> Result<String, EngineError> {
        let path = format!("/services/{}", escape_path(name));
        let (mut service, networks) = tokio::try_join!(
            self.get("service inspect", &path),
            self.get("network ls", NETWORKS),
        )?;
        as_asked(&mut service["Spec"]);
        name_networks(&mut service["Spec"], &names(&networks));
        let networks = items(&networks).map(|one| (text(&one["Name"]), one.clone()));
        Ok(compose_file(&service["Spec"], &networks.collect()))
    }

    pub(super) async fn find(&self, stack: &Stack) -> Result<Found, EngineError> {
        let (services, networks, nodes, configs, secrets) = tokio::try_join!(
            self.get("service ls", "/services"),
            self.get("network ls", NETWORKS),
            self.get("node ls", "/nodes"),
            self.find_files(FileKind::Config, &stack.configs),
            self.find_files(FileKind::Secret, &stack.secrets),
        )?;
        let networks = names(&networks);
        let mut services = services.as_array().cloned().unwrap_or_default();
        for service in &mut services {
            as_asked(&mut service["Spec"]);
            name_networks(&mut service["Spec"], &networks);
        }
        Ok(Found {
            services,
            networks: networks.into_values().collect(),
            files: [configs, secrets],
            nodes,
        })
    }

    pub(super) async fn plan(
        &self,
        stack: &mut Stack,
        found: &Found,
        options: &StackOptions,
    ) -> Result<StackPlan, EngineError> {
        let mut plan = StackPlan::default();
        if let Some(back) = options.back {
            let notes = as_today(stack, &found.specs(&stack.name), back.jobs);
            plan.problems
                .extend(notes.into_iter().map(StackProblem::warning));
        }
        plan.problems.extend(problems(stack, found, options));
        self.pin_images(stack, found, options, &mut plan).await;
        for (name, spec) in &stack.services {
            let present = found.service(name).map(|one| &one["Spec"]);
            let mut named = spec.clone();
            refer(&mut named, &found.files);
            plan.services.push(service_changes(name, present, &named));
        }
        let refusals = self.refusals(stack, found, &plan.services, options.prune);
        plan.problems.extend(refusals.await?);
        for other in found.of_stack(&stack.name) {
            let name = text(&other["Spec"]["Name"]);
            if stack.services.contains_key(&name) {
                continue;
            }
            let (act, how) = match options.prune {
                true => (Act::Remove, "All its replicas stop."),
                false => (
                    Act::Leave,
                    "The service is not in the Compose file, but keeps running.",
                ),
            };
            plan.services.push(ServiceChanges {
                name,
                act,
                changes: Vec::new(),
                how: how.to_owned(),
            });
        }
        plan.made = made(stack, found);
        let written = plan.services.iter().filter(|one| one.is_written());
        let written: Vec<&str> = written.map(|one| one.name.as_str()).collect();
        plan.lasting = lasting(stack, &written);
        Ok(plan)
    }

    /// Gives each image its digest.
    async fn pin_images(
        &self,
        stack: &mut Stack,
        found: &Found,
        options: &StackOptions,
        plan: &mut StackPlan,
    ) {
        let is_asked = |(name, spec): &(&String, &mut Value)| {
            let stays = found.service(name).is_some_and(|one| one["Spec"] == **spec);
            let image = &container_spec(spec)["Image"];
            // Whoever carries a deploy out has what its plan has found.
            let is_known = options.go_on.is_some() && text(image).contains('@');
            !stays && !is_known
        };
        let asked = stack.services.iter_mut().filter(is_asked);
        let pinned = asked.map(async |(name, spec)| {
            let login = options.login(spec);
            let problem = self.pin_image(spec, login).await;
            (name, spec, problem)
        });
        let pinned = join_all(pinned).await;
        for (name, spec, problem) in pinned {
            let host = registry_of(string(&spec["Labels"][IMAGE_LABEL]));
            if options.logins.contains_key(host) {
                plan.logins.insert(host.to_owned());
            }
            let Some(error) = problem else { continue };
            let why = error.reason();
            if is_refused(&why) {
                plan.want_login.insert(host.to_owned());
            }
            let image = text(&container_spec(spec)["Image"]);
            let what = format!("cannot find image {image} in registry {host}: {why}");
            keep_digest(spec, found.service(name).map(|one| &one["Spec"]));
            // Several services may have one image.
            if plan.problems.iter().any(|problem| problem.what == what) {
                continue;
            }
            plan.problems.push(StackProblem {
                fails: options.back.is_some() && (is_refused(&why) || is_unknown(&why)),
                ..StackProblem::warning(what)
            });
        }
    }

    /// Asks the engine about each service that is to be written.
    async fn refusals(
        &self,
        stack: &Stack,
        found: &Found,
        services: &[ServiceChanges],
        prune: bool,
    ) -> Result<Vec<StackProblem>, EngineError> {
        let later = Later {
            networks: absent(stack, found),
            ports: found.freed(stack, prune),
        };
        let written = services.iter().filter(|one| one.is_written());
        let asked = written.filter_map(|one| {
            let mut spec = stack.services.get(&one.name)?.clone();
            refer(&mut spec, &found.files);
            let (present, later) = (found.service(&one.name), &later);
            Some(async move { Ok((one, self.refusal(present, &spec, later).await?)) })
        });
        let asked: Vec<(&ServiceChanges, Option<String>)> = try_join_all(asked).await?;
        let refused = asked.into_iter().filter_map(|(one, why)| {
            let what = format!("Docker rejects service {}: {}", one.name, why?);
            Some(StackProblem {
                service: Some(one.name.clone()),
                ..StackProblem::failure(what)
            })
        });
        Ok(refused.collect())
    }
}

/// The stack's own networks, which are made if they are missing, and external ones that are missing. What
/// the Swarm lists may be about to go: the stack was removed a moment ago.
fn absent<'s>(stack: &'s Stack, found: &Found) -> Vec<&'s str> {
    let others = stack.external_networks.iter();
    let others = others.filter(|name| !found.networks.contains(*name));
    let all = stack.networks.keys().chain(others);
    all.map(String::as_str).collect()
}

fn made(stack: &Stack, found: &Found) -> Vec<String> {
    let networks = stack.networks.keys();
    let networks = networks.filter(|name| !found.networks.contains(*name));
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

/// Whether a registry wants to know who asks.
fn is_refused(why: &str) -> bool {
    let why = why.to_lowercase();
    let words = [
        "unauthorized",
        "authentication required",
        "no basic auth",
        "denied",
    ];
    words.iter().any(|word| why.contains(word))
}

/// Whether a registry has answered that it does not have the image.
fn is_unknown(why: &str) -> bool {
    why.contains("manifest unknown") || why.contains("not found")
}

/// Of networks, by their ids.
fn names(networks: &Value) -> BTreeMap<String, String> {
    let names = items(networks).map(|one| (text(&one["Id"]), text(&one["Name"])));
    names.collect()
}

fn name_networks(spec: &mut Value, names: &BTreeMap<String, String>) {
    let attached = spec["TaskTemplate"]["Networks"].as_array_mut();
    for network in attached.into_iter().flatten() {
        if let Some(name) = names.get(&text(&network["Target"])) {
            network["Target"] = json!(name);
        }
    }
}

/// What the registry can't tell now, the running service may know.
fn keep_digest(spec: &mut Value, present: Option<&Value>) {
    let Some(present) = present else { return };
    if present["Labels"][IMAGE_LABEL] == spec["Labels"][IMAGE_LABEL] {
        let image = &container_spec(present)["Image"];
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = image.clone();
        let platforms = &present["TaskTemplate"]["Placement"]["Platforms"];
        spec["TaskTemplate"]["Placement"]["Platforms"] = platforms.clone();
    }
}

/// Fills in what the service's configs and secrets are called now, and their ids.
pub(super) fn refer(spec: &mut Value, files: &[BTreeMap<String, PlacedFile>; 2]) {
    for (kind, placed) in FILES.into_iter().zip(files) {
        let (list, name, id) = kind.keys();
        let references = spec["TaskTemplate"]["ContainerSpec"][list].as_array_mut();
        for reference in references.into_iter().flatten() {
            if let Some(place) = placed.get(&text(&reference[name])) {
                reference[name] = json!(place.name);
                reference[id] = json!(place.id);
            }
        }
    }
}

fn problems(stack: &Stack, found: &Found, options: &StackOptions) -> Vec<StackProblem> {
    let mut fails = Vec::new();
    let absent = |name: &&String| !found.networks.contains(*name);
    for name in stack.external_networks.iter().filter(absent) {
        fails.push(format!(
            "the external network {name} does not exist: create it with `docker network create --driver \
             overlay {name}`"
        ));
    }
    for (name, spec) in &stack.services {
        for (kind, placed) in FILES.into_iter().zip(&found.files) {
            let (list, key, _) = kind.keys();
            let wanted = items(&container_spec(spec)[list]).map(|one| text(&one[key]));
            for file in wanted.filter(|file| !placed.contains_key(file)) {
                let kind = list.trim_end_matches('s').to_lowercase();
                fails.push(format!(
                    "service {name} needs the {kind} {file}, which does not exist in the Swarm"
                ));
            }
        }
        for port in wanted_ports(spec) {
            let mut others = stack.services.iter().filter(|(other, _)| *other > name);
            let takes = |other: &Value| {
                let mut ports = wanted_ports(other).into_iter();
                ports.any(|theirs| theirs.0 == port.0 && !(theirs.1 && port.1))
            };
            if let Some((other, _)) = others.find(|(_, other)| takes(other)) {
                let number = port.0.0;
                fails.push(format!(
                    "services {name} and {other} cannot both publish port {number}"
                ));
            }
        }
    }
    for (name, spec) in &stack.networks {
        let driver = string(&spec["Driver"]);
        if OF_ONE_NODE.contains(&driver) {
            fails.push(format!(
                "the network {name} has the driver {driver}, which only connects containers of one node: use overlay"
            ));
        }
    }
    for (kind, files) in [("config", &stack.configs), ("secret", &stack.secrets)] {
        let empty = files
            .iter()
            .filter(|(_, file)| file.content.is_empty() && file.spec["Driver"].is_null());
        fails.extend(empty.map(|(name, _)| format!("Docker refuses the empty {kind} {name}")));
    }
    let services = stack
        .services
        .iter()
        .map(|(name, spec)| volumes::Service::of(name, spec));
    let of_volumes = volumes::warnings(&services.collect::<Vec<_>>()).into_iter();
    let notes = of_volumes
        .chain(stack.notes.clone())
        .map(StackProblem::warning);
    let fails = fails.into_iter().map(StackProblem::failure);
    let unmet = stack.services.iter().filter_map(|(name, spec)| {
        let unmet = unmet(spec, &found.nodes)?;
        Some(StackProblem {
            fails: options.back.is_some(),
            ..StackProblem::warning(format!(
                "service {name} cannot start, because no available node meets its placement constraints: {unmet}"
            ))
        })
    });
    let all = fails.chain(unmet).chain(memory(stack, found));
    all.chain(notes).collect()
}

/// What it publishes, and whether only on the nodes that run it: then the scheduler keeps services apart.
fn wanted_ports(spec: &Value) -> Vec<(PublishedPort, bool)> {
    let ports = items(&spec["EndpointSpec"]["Ports"])
        .filter_map(|port| Some((published(port)?, port["PublishMode"] == "host")));
    ports.collect()
}

pub(super) fn ports(spec: &Value) -> Vec<PublishedPort> {
    let ports = wanted_ports(spec).into_iter();
    ports.map(|(port, _)| port).collect()
}

/// Swarm starts a task only where the memory that it reserves is free.
fn memory(stack: &Stack, found: &Found) -> Option<StackProblem> {
    let active = items(&found.nodes).filter(|node| {
        node["Status"]["State"] == "ready" && node["Spec"]["Availability"] == "active"
    });
    let sizes = active.filter_map(|node| node["Description"]["Resources"]["MemoryBytes"].as_u64());
    let sizes: Vec<u64> = sizes.collect();
    let reserved = |spec: &Value| {
        let task = &spec["TaskTemplate"]["Resources"]["Reservations"]["MemoryBytes"];
        let count = match &spec["Mode"]["Replicated"] {
            Value::Null => u64::try_from(sizes.len()).unwrap_or(u64::MAX),
            mode => mode["Replicas"].as_u64().unwrap_or(1),
        };
        task.as_u64().unwrap_or(0).saturating_mul(count)
    };
    let others = found.services.iter().map(|one| &one["Spec"]);
    let others = others.filter(|spec| !stack.services.contains_key(&text(&spec["Name"])));
    let needed: u64 = others.chain(stack.services.values()).map(reserved).sum();
    let has: u64 = sizes.iter().sum();
    let own: u64 = stack.services.values().map(reserved).sum();
    let mib = |bytes: u64| bytes / (1024 * 1024);
    (own > 0 && needed > has).then(|| {
        StackProblem::warning(format!(
            "the services would together reserve {} MiB of memory, but the nodes have only {} MiB: some replicas \
             will not start",
            mib(needed),
            mib(has)
        ))
    })
}
