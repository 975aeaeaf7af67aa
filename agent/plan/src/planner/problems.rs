//! Finds the problems of a stack that can be seen without asking Docker to validate it.

use crate::policy::side_effects::ambiguous_names;
use crate::problem_code::ProblemCode;
use crate::spec::json::{container_spec, items, string};
use crate::spec::stack::Stack;
use crate::spec::views::NetworkView;
use crate::spec::{Service, Spec};

use crate::stacks::stack_changes::StackProblem;

use super::found::{FILES, Found};
use crate::planner::options::StackOptions;
use crate::spec::views::PortView;
use std::collections::BTreeSet;

/// Docker makes a stack's network with these drivers, and then refuses its services.
const OF_ONE_NODE: [&str; 3] = ["bridge", "host", "none"];

pub fn problems(
    stack: &Stack,
    found: &Found,
    options: &StackOptions,
    unedited: &BTreeSet<String>,
) -> Vec<StackProblem> {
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
            let wanted =
                items(&container_spec(spec)[list]).map(|reference| string(&reference[key]));
            for file in wanted.filter(|file| !placed.contains_key(*file)) {
                let kind = list.trim_end_matches('s').to_lowercase();
                fails.push(format!(
                    "service {name} needs the {kind} {file}, which does not exist in the Swarm"
                ));
            }
        }
        for port in wanted_ports(spec) {
            let mut others = stack.services.iter().filter(|(other, _)| *other > name);
            let takes = |other: &Spec| {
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
        let driver = NetworkView(spec).driver();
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
    let notes = (stack.notes.iter().cloned())
        .map(|what| StackProblem::warning(ProblemCode::StackNote, what));
    let all = fails
        .into_iter()
        .map(|what| StackProblem::failure(ProblemCode::StackInvalid, what))
        .chain(late_ports(stack, found))
        .chain(
            found
                .networks_of(stack)
                .problems(options.strictness(unedited)),
        )
        .chain(ambiguous_names(stack, &found.services))
        .chain(unmet_constraints(stack, found, options))
        .chain(memory(stack, found));
    all.chain(notes).collect()
}

fn unmet_constraints(stack: &Stack, found: &Found, options: &StackOptions) -> Vec<StackProblem> {
    let started = stack.services.iter().filter(|(_, spec)| !spec.is_stopped());
    let unmet = started.filter_map(|(name, spec)| {
        let unmet = spec.unmet_constraints(&found.nodes)?;
        Some(StackProblem::warning(ProblemCode::PlacementUnmet, format!(
                "service {name} cannot start, because no available node meets its placement constraints: {unmet}"
            )).failing_if(options.is_rollback()).of_service(name.clone()))
    });
    unmet.collect()
}

/// A service that waits for a dependency keeps its ingress ports until then, so no earlier service can take them.
fn late_ports(stack: &Stack, found: &Found) -> Vec<StackProblem> {
    let mut problems = Vec::new();
    for (giver, conditions) in &stack.depends_on {
        let held = found
            .service(giver)
            .map(|service| wanted_ports(service.spec()));
        let takers = stack.services.iter().filter(|(taker, _)| {
            let own = stack.depends_on.get(*taker);
            !conditions.is_empty()
                && own.is_none_or(|own| own != conditions && !own.contains_key(giver))
        });
        for (taker, spec) in takers {
            let mut held = held.iter().flatten().filter(|(_, on_host)| !on_host);
            if let Some(((port, _), _)) = held.find(|(port, _)| ports(spec).contains(port)) {
                problems.push(StackProblem::failure(ProblemCode::PortHeld, format!(
                        "service {taker} needs port {port}, but {giver} keeps it until its depends_on conditions \
                         hold: make {taker} depend on {giver} with `condition: service_started`"
                    )).of_service(taker.clone()));
            }
        }
    }
    problems
}

/// What it publishes, and whether only on the nodes that run it: then the scheduler keeps services apart.
fn wanted_ports(spec: &Spec) -> Vec<(PublishedPort, bool)> {
    let ports = spec
        .ports()
        .filter_map(|port| Some((published(port)?, port.is_host_mode())));
    ports.collect()
}

pub fn ports(spec: &Spec) -> Vec<PublishedPort> {
    let ports = wanted_ports(spec).into_iter();
    ports.map(|(port, _)| port).collect()
}

/// Swarm starts a task only where the memory that it reserves is free.
fn memory(stack: &Stack, found: &Found) -> Option<StackProblem> {
    let sizes: Vec<u64> = found
        .nodes
        .iter()
        .filter(|node| node.is_schedulable())
        .map(|node| node.resources().memory())
        .filter(|size| *size > 0)
        .collect();
    let reserved = |spec: &Spec| {
        let count = spec.replicas_or_one().unwrap_or(sizes.len() as u64);
        spec.template()
            .reservations()
            .memory()
            .saturating_mul(count)
    };
    let others = found.services.iter().map(Service::spec);
    let needed: u64 = others
        .filter(|spec| !stack.services.contains_key(spec.name()))
        .chain(stack.services.values())
        .map(reserved)
        .sum();
    let has: u64 = sizes.iter().sum();
    let own: u64 = stack.services.values().map(reserved).sum();
    let mib = |bytes: u64| bytes / (1024 * 1024);
    (own > 0 && needed > has).then(|| {
        StackProblem::warning(ProblemCode::MemoryInsufficient, format!(
            "the services would together reserve {} MiB of memory, but the nodes have only {} MiB: some replicas \
             will not start",
            mib(needed),
            mib(has)
        ))
    })
}

/// A port that a service publishes, with its protocol.
pub type PublishedPort = (u64, String);

/// `None`: Docker chooses one.
pub fn published(port: PortView) -> Option<PublishedPort> {
    let number = port.published().filter(|port| *port > 0)?;
    Some((number, port.protocol_or_tcp().to_owned()))
}
