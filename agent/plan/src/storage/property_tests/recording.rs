//! Records sequences of the simulation, which `tests/tests/soak/volumes/model.rs` replays on real engines.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use super::files::File;
use super::steps::{Action, Step, steps};
use super::world::{Container, Deployed, World, below};
use super::{STACKS, Simulation};
use crate::operations::change_check::ServiceChange;

const RECORDED: usize = 20;

/// The files in the container's mounts, by their paths in the container.
fn visible_files(world: &World, service: &Deployed, container: &Container) -> BTreeSet<String> {
    let mut visible = BTreeSet::new();
    for mount in &service.mounts {
        let directory = service.resolve(&mount.path, container.id).unwrap();
        for file in &world.machines[container.machine].files {
            let path = below(file, &directory).map(|rest| format!("{}{rest}", mount.path));
            visible.extend(
                path.filter(|path| service.resolve(path, container.id).as_ref() == Some(file)),
            );
        }
    }
    visible
}

/// The services' names get the number of the sequence, as the stacks' names do.
fn numbered(service: &str) -> String {
    service.replace('_', "#_")
}

fn stack_file(file: &File) -> Value {
    let mut volumes = json!({});
    let services = file
        .iter()
        .map(|(name, service)| (*name, service.compose(&mut volumes)));
    let services: BTreeMap<&str, Value> = services.collect();
    json!({ "services": services, "volumes": volumes })
}

/// The command line of a step that the planner has judged.
fn command(step: &Step, service: &str) -> String {
    let stack = STACKS[step.stack];
    match &step.action {
        Action::Revert(true) => format!("stack rollback {stack}# --yes"),
        Action::Deploy(_, false) => format!("deploy stack.json --name {stack}# --yes"),
        Action::Deploy(..) | Action::Revert(_) => {
            format!("deploy stack.json --name {stack}# --yes --prune")
        }
        Action::Operate(ServiceChange::Replicas(count)) => format!("scale {service}={count} --yes"),
        Action::Operate(ServiceChange::Stop) => format!("stop {service} --yes"),
        Action::Operate(ServiceChange::Start) => format!("start {service} --yes"),
        Action::Operate(_) => format!("restart {service} --yes"),
        _ => format!("stack rm {stack}# --yes"),
    }
}

/// What a user would do and see, if the machines are chosen by `chance`. `None`: real engines cannot replay the
/// sequence, because they would wait for a task that cannot start, or would need another machine.
fn record(steps: &[Step], chance: usize) -> Option<Vec<Value>> {
    let mut simulation = Simulation {
        world: World::new(),
        ..Simulation::default()
    };
    simulation.world.machines.rotate_left(chance / 3);
    simulation.world.chance = chance;
    let mut recorded = Vec::new();
    // The stack whose last command was a deploy that changed its file. Only then is a rollback's target certain.
    let mut just_changed = None;
    for step in steps {
        let mut step = step.clone();
        let services = simulation.services_of(step.stack);
        let service = services
            .iter()
            .cycle()
            .nth(step.service)
            .map_or_default(|name| numbered(name));
        let earlier = simulation.files[step.stack].last().cloned();
        let writes = std::mem::take(&mut step.writes);
        let mut entry = match &mut step.action {
            Action::ReplaceMachine(_) => return None,
            Action::Revert(true) if just_changed != Some(step.stack) => return None,
            Action::Drain(index) => {
                let host = format!("n{index}");
                let mut machines = simulation.world.machines.iter();
                *index = machines.position(|machine| machine.host == host)?;
                let is_drained = simulation.world.machines[*index].is_drained;
                json!({ "node": format!("<{host}>"), "availability": if is_drained { "active" } else { "drain" } })
            }
            Action::Crash => json!({ "crash": service }),
            _ => json!({}),
        };
        simulation.step(&step).unwrap();
        let world = &mut simulation.world;
        let last_file = &simulation.last_file;
        if let Some(risks) = simulation.last_risks.take() {
            let is_deploy = matches!(step.action, Action::Deploy(..) | Action::Revert(false));
            let has_changed =
                earlier.is_some() && simulation.files[step.stack].last() != earlier.as_ref();
            just_changed = (is_deploy && has_changed).then_some(step.stack);
            entry = json!({ "command": command(&step, &service), "file": stack_file(last_file), "risks": risks, "accepts": step.accepts_risks });
        }
        let can_start = world
            .services
            .values()
            .all(|service| service.containers.len() == service.replicas);
        if !can_start
            || last_file.is_empty()
            || !last_file.values().all(|service| service.is_replayable())
        {
            return None;
        }
        entry["files"] = json!({});
        entry["writes"] = json!({});
        for (name, service) in &world.services {
            let containers = service.containers.iter();
            let mut files = Vec::from_iter(
                containers.map(|container| visible_files(world, service, container)),
            );
            files.sort();
            if !files.is_empty() {
                entry["files"][numbered(name)] = json!(files);
            }
        }
        for name in Vec::from_iter(world.services.keys().filter(|_| writes).cloned()) {
            entry["writes"][numbered(&name)] = json!(world.write(&name));
        }
        recorded.push(entry);
    }
    Some(recorded)
}

/// Real engines make their own choices, so only the sequences that do not depend on those are printed. Each has a risk.
#[test]
#[ignore = "the release check runs it"]
fn print_sequences_for_real_engines() {
    let mut runner = TestRunner::deterministic();
    let sequences = std::iter::repeat_with(|| steps().new_tree(&mut runner).unwrap().current());
    let mut recorded = sequences.filter_map(|steps| {
        let recorded = record(&steps, 0)?;
        let has_risk = recorded.iter().any(|step| step["risks"][0].is_string());
        let is_certain = || (1..9).all(|chance| record(&steps, chance).as_ref() == Some(&recorded));
        (recorded.len() > 4 && has_risk && is_certain()).then_some(recorded)
    });
    for number in 0..RECORDED {
        let needs_drain = number % 5 == 0;
        let sequence = recorded
            .find(|steps| !needs_drain || steps.iter().any(|step| step["node"].is_string()));
        println!("\n{}", json!(sequence));
    }
}
