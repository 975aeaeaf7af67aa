//! Services of `swarmer up` that turn out to be one-shot commands.
//!
//! A service without `restart:` gets the restart condition `any`, because a server exits with 0 at a shutdown and
//! must come back. If such a service exits with 0 by itself during its first deploy, it has finished. The executor
//! then scales it to 0 and labels it, because a change of the restart condition would run it again.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::super::stacks::observation::Observation;
use crate::spec::json::endpoint_ports;
use crate::spec::stack::{Condition, Stack};
use crate::stacks::stack_changes::StackPlan;

const LABEL: &str = "swarmer:finished";
/// A task that has run for this many milliseconds before a deploy belongs to a server.
const SERVER_AFTER: u64 = 60_000;

#[must_use]
pub fn is_finished(spec: &Value) -> bool {
    spec["Labels"][LABEL].is_string() && spec["Mode"]["Replicated"]["Replicas"] == 0
}

pub fn set_finished(spec: &mut Value) {
    spec["Labels"][LABEL] = json!("true");
    spec["Mode"]["Replicated"]["Replicas"] = json!(0);
}

/// Those of `candidates` that may finish in this deploy. `has_succeeded` says whether a service was part of the
/// last successful deploy: unless it had finished there it is a server, whose exit is a failure.
#[must_use]
pub fn may_finish(
    stack: &Stack,
    candidates: &BTreeSet<String>,
    present: &Observation,
    now: u64,
    has_succeeded: impl Fn(&str) -> bool,
) -> BTreeSet<String> {
    let has_served = |name: &str, service: &Value| {
        let mut tasks = present.tasks_of(service);
        has_succeeded(name) && !is_finished(&service["Spec"])
            || tasks.any(|task| task.state() == "running" && task.unchanged_for(now) > SERVER_AFTER)
    };
    let services = stack.services.iter().filter(|(name, spec)| {
        let mut conditions = stack.depends_on.values().filter_map(|all| all.get(*name));
        let is_server = endpoint_ports(spec).next().is_some()
            || spec["Labels"]["swarmer.host"].is_string()
            || conditions.any(|condition| *condition == Condition::Healthy)
            || present
                .service(name)
                .is_some_and(|one| has_served(name, one));
        let mode = &spec["Mode"]["Replicated"];
        let is_single = mode.is_object() && mode["Replicas"].as_u64().unwrap_or(1) == 1;
        candidates.contains(*name) && is_single && !is_server
    });
    services.map(|(name, _)| name.clone()).collect()
}

/// Runs before the stack is compared with the Swarm, so that an unchanged service stays finished.
pub fn before_plan(stack: &mut Stack, may_finish: &BTreeSet<String>, present: &Observation) {
    for (name, spec) in &mut stack.services {
        let has_finished = present
            .service(name)
            .is_some_and(|one| is_finished(&one["Spec"]));
        if has_finished && may_finish.contains(name) {
            set_finished(spec);
        }
    }
}

/// Lets the finished services run again whose containers have changed.
pub fn after_plan(stack: &mut Stack, plan: &mut StackPlan) {
    for planned in plan.services.iter_mut().filter(|one| one.replaces_tasks()) {
        let spec = stack.services.get_mut(&planned.name);
        if let Some(spec) = spec.filter(|spec| is_finished(spec)) {
            spec["Mode"]["Replicated"]["Replicas"] = json!(1);
            if let Some(labels) = spec["Labels"].as_object_mut() {
                labels.remove(LABEL);
            }
            "The service had finished, and runs again.".clone_into(&mut planned.how);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stacks::stack_changes::{Act, service_changes};

    fn spec(image: &str) -> Value {
        json!({
            "Name": "seed",
            "Labels": {},
            "Mode": { "Replicated": { "Replicas": 1 } },
            "TaskTemplate": { "ContainerSpec": { "Image": image } },
        })
    }

    fn finished(image: &str) -> Value {
        let mut spec = spec(image);
        set_finished(&mut spec);
        spec
    }

    fn situation(wanted: Value, present: Option<&Value>) -> (Stack, Observation) {
        let stack = Stack {
            services: [("seed".to_owned(), wanted)].into(),
            ..Stack::default()
        };
        let observation = Observation {
            services: present
                .map(|spec| json!({ "Spec": spec }))
                .into_iter()
                .collect(),
            ..Observation::default()
        };
        (stack, observation)
    }

    #[test]
    fn a_service_that_has_been_a_server_may_not_finish() {
        let mut behind_proxy = spec("1");
        behind_proxy["Labels"]["swarmer.host"] = json!("shop.example.com");
        for (wanted, present, has_succeeded, expected) in [
            (spec("2"), None, false, true),
            (spec("2"), None, true, true),
            (spec("2"), Some(spec("1")), false, true),
            (spec("2"), Some(spec("1")), true, false),
            (spec("2"), Some(finished("1")), true, true),
            (behind_proxy, None, false, false),
        ] {
            let (stack, observation) = situation(wanted, present.as_ref());
            let candidates = ["seed".to_owned()].into();
            let found = may_finish(&stack, &candidates, &observation, 0, |_| has_succeeded);
            assert_eq!(
                found.contains("seed"),
                expected,
                "{present:?} {has_succeeded}"
            );
        }
    }

    #[test]
    fn a_finished_service_runs_again_only_after_a_change() {
        for (image, act, expected) in [
            ("1", Act::Keep, finished("1")),
            ("2", Act::Update, spec("2")),
        ] {
            let present = finished("1");
            let (mut stack, observation) = situation(spec(image), Some(&present));
            before_plan(&mut stack, &["seed".to_owned()].into(), &observation);
            let mut plan = StackPlan {
                services: vec![service_changes(
                    "seed",
                    Some(&present),
                    &stack.services["seed"],
                )],
                ..StackPlan::default()
            };
            after_plan(&mut stack, &mut plan);
            assert_eq!(
                (plan.services[0].act, &stack.services["seed"]),
                (act, &expected)
            );
        }
    }
}
