//! Prepares the services of `swarmer up` that may be one-off commands: those without `restart`, ports or a host name.
//!
//! Such a service gets the label [`MAY_FINISH`] and the restart condition `none`, so Swarm never repeats its command.
//! The servers restart it instead if it was interrupted: see [`super::supervision`]. If it exits by itself, it has
//! *finished*. It is then scaled to 0 and labelled, because Swarm would run it again after a change of its placement,
//! or after losing its task. After a failure, the label has the exit code, and the next deploy runs the command again.

use std::collections::BTreeSet;

use swarmer_core::model::UnixMillis;

use super::supervision::{SERVER, is_server, is_single};
use crate::spec::labels::{FINISHED_LABEL, MAY_FINISH};
use crate::spec::stack::Stack;
use crate::spec::{Service, Spec};
use crate::stacks::observation::Observation;
use crate::stacks::stack_changes::{Act, ServiceChanges, StackPlan};

/// The value of [`FINISHED_LABEL`] after a failure is this prefix and the exit code.
const EXIT_CODE: &str = "exit:";
/// The usual value of [`MAY_FINISH`].
const COMMAND: &str = "true";
/// The value of [`MAY_FINISH`] if a deploy has interrupted the previous version, which a rollback must start again.
const REPLACEMENT: &str = "replacement";

pub fn is_finished(spec: &Spec) -> bool {
    spec.has_label(FINISHED_LABEL) && spec.replicas() == Some(0)
}

/// The exit code of a finished service whose command has failed.
pub fn failure_code(spec: &Spec) -> Option<i64> {
    let label = spec.label(FINISHED_LABEL);
    let code = label.strip_prefix(EXIT_CODE)?.parse().ok();
    code.filter(|_| is_finished(spec))
}

pub fn set_finished(spec: &mut Spec, failure_code: Option<i64>) {
    let label = failure_code.map_or("true".to_owned(), |code| format!("{EXIT_CODE}{code}"));
    spec.set_label(FINISHED_LABEL, label);
    spec.set_replicas(0);
}

/// Whether the service has finished since a deploy was planned with the specification `wanted`.
pub fn has_finished_meanwhile(present: &Spec, wanted: &Spec) -> bool {
    is_finished(present) && wanted.has_label(MAY_FINISH) && !is_finished(wanted)
}

/// Runs before the stack is compared with the Swarm. The `candidates` keep their present restart condition and labels,
/// so that an unchanged service is neither restarted nor repeated. An earlier deploy's definition adds the services
/// that have the label.
pub fn before_plan(stack: &mut Stack, candidates: &mut BTreeSet<String>, present: &Observation) {
    for (name, spec) in &mut stack.services {
        if !candidates.contains(name) && !spec.has_label(MAY_FINISH) {
            continue;
        }
        candidates.insert(name.clone());
        spec.end_supervision();
        let Some(present) = present.service(name).map(Service::spec) else {
            continue;
        };
        if let Some(value) = present.find_label(MAY_FINISH) {
            spec.set_label(MAY_FINISH, value);
        }
        if present.is_supervised() && spec.restart_condition() == "any" {
            spec.set_restart_condition("none");
        }
        if is_finished(present) && is_single(spec) {
            set_finished(spec, failure_code(present));
        }
    }
}

/// Completes the definitions of the candidates that get new tasks, because only then can their policy change.
pub struct NewTasks<'n> {
    /// As [`before_plan`] has left them.
    pub candidates: &'n BTreeSet<String>,
    pub present: &'n Observation,
    /// No rollback can bring back servers that would leave an interrupted service down.
    pub is_upgraded: bool,
    pub is_rollback: bool,
    pub now: UnixMillis,
}

impl NewTasks<'_> {
    pub fn after_plan(&self, stack: &mut Stack, plan: &mut StackPlan) {
        for planned in &mut plan.services {
            let spec = stack.services.get_mut(&planned.name);
            let Some(spec) = spec.filter(|_| self.candidates.contains(&planned.name)) else {
                continue;
            };
            if !self.starts(spec, planned) {
                continue;
            }
            if is_finished(spec) {
                spec.set_replicas(1);
                spec.remove_label(FINISHED_LABEL);
                "The service had finished, and runs again.".clone_into(&mut planned.how);
            }
            self.set_policy(spec, self.present.service(&planned.name));
        }
    }

    fn starts(&self, spec: &Spec, planned: &ServiceChanges) -> bool {
        if !is_finished(spec) {
            planned.act == Act::Create || planned.restarts_tasks()
        } else if self.is_rollback {
            planned.replaces_tasks() && [REPLACEMENT, SERVER].contains(&spec.label(MAY_FINISH))
        } else {
            planned.replaces_tasks() || failure_code(spec).is_some()
        }
    }

    fn set_policy(&self, spec: &mut Spec, present: Option<&Service>) {
        spec.end_supervision();
        if !is_single(spec) {
            return;
        }
        if spec.restart_condition() == "any" {
            if self.is_upgraded {
                spec.set_restart_condition("none");
            } else if self.present.running_task(spec.name()).is_some() {
                return;
            }
        }
        let value = present.map_or(COMMAND, |present| self.label_after(present));
        spec.set_label(MAY_FINISH, value);
    }

    /// The value of [`MAY_FINISH`] for the version that follows `present`.
    fn label_after(&self, present: &Service) -> &'static str {
        let spec = present.spec();
        if is_finished(spec) {
            let has_failed = failure_code(spec).is_some();
            if has_failed && spec.label(MAY_FINISH) == REPLACEMENT {
                REPLACEMENT
            } else {
                COMMAND
            }
        } else if is_server(self.present, present, self.now) {
            SERVER
        } else {
            REPLACEMENT
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;
    use crate::deploys::rollout::Goal;
    use crate::spec::Task;
    use crate::stacks::stack_changes::service_changes;

    /// Reads the image, the restart condition, the value of [`MAY_FINISH`], and an exit code or a replica count.
    fn spec(text: &str) -> Spec {
        let words = Vec::from_iter(text.split(' '));
        let mut spec = Spec(json!({
            "Name": "seed",
            "Labels": {},
            "Mode": { "Replicated": { "Replicas": 1 } },
            "TaskTemplate": {
                "ContainerSpec": { "Image": words[0] },
                "RestartPolicy": { "Condition": words[1] },
            },
        }));
        for word in &words[2..] {
            match *word {
                "completed" => set_finished(&mut spec, None),
                "failed" => set_finished(&mut spec, Some(3)),
                "x3" => spec.set_replicas(3),
                "placed" => spec.set_constraints(vec!["node.role == worker".to_owned()]),
                value => spec.set_label(MAY_FINISH, value),
            }
        }
        spec
    }

    /// Plans a deploy. `what` has its circumstances: `rollback`, `upgrading`, `explicit` or `day`.
    fn deploy(what: &str, present: Option<&str>, wanted: &str) -> (Stack, Observation) {
        let present = present.map(spec);
        let running = present.iter().filter(|spec| !is_finished(spec));
        let observation = Observation {
            services: Vec::from_iter(present.iter().map(|spec| Service(json!({ "Spec": spec })))),
            tasks: Vec::from_iter(running.map(|_| {
                let container = json!({ "ContainerID": "c" });
                Task(json!({ "Status": { "State": "running", "ContainerStatus": container } }))
            })),
            ..Observation::default()
        };
        let mut stack = Stack {
            services: [("seed".to_owned(), spec(wanted))].into(),
            ..Stack::default()
        };
        let mut candidates = BTreeSet::from_iter((what != "explicit").then(|| "seed".to_owned()));
        before_plan(&mut stack, &mut candidates, &observation);
        let changes = service_changes("seed", present.as_ref(), &stack.services["seed"]);
        let mut plan = StackPlan {
            services: vec![changes],
            ..StackPlan::default()
        };
        let hours = if what == "day" { 24 } else { 1 };
        let new_tasks = NewTasks {
            candidates: &candidates,
            present: &observation,
            is_upgraded: what != "upgrading",
            is_rollback: what == "rollback",
            now: UnixMillis::ZERO + Duration::from_hours(hours),
        };
        new_tasks.after_plan(&mut stack, &mut plan);
        (stack, observation)
    }

    #[test]
    #[rustfmt::skip]
    fn the_restart_condition_changes_only_with_the_task_and_after_the_upgrade() {
        for (what, present, wanted, expected) in [
            ("", None, "1 any", "1 none true"),
            ("", None, "1 any x3", "1 any x3"),
            ("", None, "1 on-failure", "1 on-failure true"),
            ("explicit", None, "1 any", "1 any"),
            ("explicit", Some("1 none true"), "1 any", "1 any"),
            ("upgrading", None, "1 any", "1 any true"),
            ("upgrading", Some("1 any true"), "1 any", "1 any true"),
            ("upgrading", Some("1 any"), "2 any", "2 any"),
            ("", Some("1 any"), "1 any", "1 any"),
            ("", Some("1 any"), "1 any placed", "1 any placed"),
            ("", Some("1 any"), "2 any", "2 none replacement"),
            ("day", Some("1 any"), "2 any", "2 none server"),
            ("", Some("1 none server"), "2 any", "2 none server"),
            ("", Some("1 none true"), "1 any", "1 none true"),
            ("", Some("1 none true"), "1 any x3", "1 none true x3"),
            ("", Some("1 none true"), "2 any x3", "2 any x3"),
            ("rollback", Some("1 any"), "1 none true", "1 any"),
        ] {
            let (stack, _) = deploy(what, present, wanted);
            assert_eq!(stack.services["seed"], spec(expected), "{what} {present:?} {wanted}");
        }
    }

    #[test]
    #[rustfmt::skip]
    fn a_finished_service_runs_again_only_after_a_change_or_a_failure() {
        for (what, present, wanted, expected) in [
            ("", "1 any completed", "1 any", "1 any completed"),
            ("", "1 any completed", "2 any", "2 none true"),
            ("", "1 none true completed", "1 any", "1 none true completed"),
            ("", "1 none replacement completed", "2 any", "2 none true"),
            ("", "1 none true failed", "1 any", "1 none true"),
            ("", "2 none replacement failed", "3 any", "3 none replacement"),
            ("rollback", "2 none true failed", "1 none true", "1 none true failed"),
            ("rollback", "2 any completed", "1 any", "1 any completed"),
            ("rollback", "2 none replacement failed", "1 none true", "1 none replacement"),
            ("rollback", "2 none replacement completed", "2 none true", "2 none replacement completed"),
        ] {
            let (stack, _) = deploy(what, Some(present), wanted);
            assert_eq!(stack.services["seed"], spec(expected), "{what} {present} {wanted}");
        }
    }

    #[test]
    fn only_a_deploy_forces_an_unchanged_command_that_has_failed() {
        for (what, is_forced) in [("", true), ("rollback", false)] {
            let (stack, present) = deploy(what, Some("1 none true failed"), "1 any");
            let goal = Goal::of(&stack, &BTreeSet::new());
            let stuck = goal.stuck(&present, &BTreeSet::new(), UnixMillis::ZERO);
            assert_eq!(stuck.contains("seed"), is_forced, "{what}");
        }
    }
}
