//! Services of `swarmer up` that turn out to be one-shot commands.
//!
//! A service without `restart:` gets the restart condition `any`, because a server exits with 0 at a shutdown and
//! must come back. If such a service exits with 0 by itself during its first deploy, it has finished. The executor
//! then scales it to 0 and labels it, because a change of the restart condition would run it again.
//!
//! The same happens if the command fails, because Compose would not repeat it either. The label then has the exit
//! code, and the next deploy runs the command again.
//!
//! A slow command outlasts its deploy, which therefore gives it the label [`MAY_FINISH`]. The servers finish such a
//! service later, if its node confirms that nobody has stopped the container (see [`super::exit_causes`]).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use swarmer_core::model::UnixMillis;

use super::super::stacks::observation::Observation;
use crate::spec::labels::FINISHED_LABEL;
use crate::spec::stack::{Condition, Stack};
use crate::spec::task::TaskState;
use crate::spec::{Service, Spec, Task};
use crate::stacks::stack_changes::{Act, StackPlan};

/// Services that 0.3.0 deployed lack this label, so they are always restarted.
pub const MAY_FINISH: &str = "swarmer:may-finish";
/// A service that has not finished this long after its last update is a server.
const FINISHES_WITHIN: Duration = Duration::from_hours(24);
/// A task that has run for this long before a deploy belongs to a server.
const SERVER_AFTER: Duration = Duration::from_mins(1);
/// The value of [`FINISHED_LABEL`] after a failure is this prefix and the exit code.
const EXIT_CODE: &str = "exit:";
/// The exit codes of a container that Docker could not start, or that a signal has ended.
const INTERRUPTED: RangeInclusive<i64> = 128..=159;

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
    set_may_finish(spec, false);
}

fn has_may_finish(spec: &Spec) -> bool {
    spec.has_label(MAY_FINISH)
}

fn set_may_finish(spec: &mut Spec, may_finish: bool) {
    if may_finish {
        spec.set_label(MAY_FINISH, "true");
    } else {
        spec.remove_label(MAY_FINISH);
    }
}

/// Whether the service has finished since a deploy was planned with the specification `wanted`.
pub fn has_finished_meanwhile(present: &Spec, wanted: &Spec) -> bool {
    is_finished(present) && has_may_finish(wanted)
}

/// Whether an exit of this service may still mean that it has finished.
pub fn is_watched(service: &Service, now: UnixMillis) -> bool {
    has_may_finish(service.spec()) && now - service.updated() < FINISHES_WITHIN
}

/// Whether the task has ended in a way that finishes a command. `restart: on-failure` asks for further attempts.
pub fn ends_command(task: &Task) -> bool {
    let is_own_code = |code| code > 0 && !INTERRUPTED.contains(&code);
    match task.state() {
        TaskState::Complete => true,
        TaskState::Failed => {
            task.template().restart_condition() == "any"
                && task.exit_code().is_some_and(is_own_code)
        }
        _ => false,
    }
}

/// A container whose exit may finish its service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exit {
    /// The node's ID in the Swarm.
    pub node: String,
    pub container: String,
    /// The time since its task was created.
    pub lifetime: Duration,
}

/// The exit of the service's last task, if it ends a command and no other task has started since.
pub fn last_exit(observation: &Observation, service: &Service) -> Option<Exit> {
    let tasks = observation.tasks_of(service);
    let started = tasks.filter(|task| task.has_ended() || task.state().is_started());
    let last = started.max_by_key(|task| task.created())?;
    (ends_command(&last) && last.is_current(service)).then(|| Exit {
        node: last.node_id().to_owned(),
        container: last.container_id().to_owned(),
        lifetime: last.lifetime(),
    })
}

/// The newest task of the service's present version that [`ends_command`].
pub fn ended_task<'o>(observation: &'o Observation, service: &'o Service) -> Option<&'o Task> {
    let tasks = observation.tasks_of(service);
    Some(
        tasks
            .filter(|task| ends_command(task) && task.is_current(service))
            .max_by_key(|task| task.created())?
            .task,
    )
}

/// The exit that finishes a service after its deploy, unless the container was stopped.
pub fn late_exit(observation: &Observation, service: &Service) -> Option<Exit> {
    let spec = service.spec();
    let may_finish = has_may_finish(spec) && is_single_command(spec);
    last_exit(observation, service).filter(|_| may_finish)
}

/// Whether Swarm still wants to run a task of a finished service.
pub fn has_stray_task(observation: &Observation, service: &Service) -> bool {
    is_finished(service.spec()) && observation.tasks_of(service).any(|task| task.is_wanted())
}

/// Whether the service has one replica, and neither ports nor a host name.
fn is_single_command(spec: &Spec) -> bool {
    spec.replicas_or_one() == Some(1) && !spec.is_public()
}

/// Whether nothing in the stack's definition shows that the service is a server.
fn looks_like_command(stack: &Stack, name: &str, spec: &Spec) -> bool {
    let mut conditions = stack.depends_on.values().filter_map(|all| all.get(name));
    is_single_command(spec) && !conditions.any(|condition| *condition == Condition::Healthy)
}

/// Carries the label [`MAY_FINISH`] over, so that it is no change. A service loses the label if it is not among the
/// `candidates` any more, as after `restart: always` was added. A rollback's definition has the label itself.
pub fn keep_labels(stack: &mut Stack, candidates: &BTreeSet<String>, present: &Observation) {
    let keeps = |(name, spec): &(&String, &Spec)| {
        (candidates.contains(*name) || has_may_finish(spec))
            && looks_like_command(stack, name, spec)
            && present
                .service(name)
                .is_some_and(|service| has_may_finish(service.spec()))
    };
    let kept = stack.services.iter().filter(keeps);
    let kept: BTreeSet<String> = kept.map(|(name, _)| name.clone()).collect();
    for (name, spec) in &mut stack.services {
        set_may_finish(spec, kept.contains(name));
    }
}

/// Those of `candidates` that may finish in this deploy. `has_succeeded` says whether a service was part of the
/// last successful deploy: unless it had finished there it is a server, whose exit is a failure.
pub fn may_finish(
    stack: &Stack,
    candidates: &BTreeSet<String>,
    present: &Observation,
    now: UnixMillis,
    has_succeeded: impl Fn(&str) -> bool,
) -> BTreeSet<String> {
    let has_served = |name: &str, service: &Service| {
        let tasks = || present.tasks_of(service);
        // A slow command may fail after its deploy has succeeded. Its corrected version must still run only once.
        let has_failed = has_may_finish(service.spec())
            && tasks().any(|task| task.state() == TaskState::Failed && task.is_current(service));
        let runs_long = tasks().any(|task| {
            task.state() == TaskState::Running && task.unchanged_for(now) > SERVER_AFTER
        });
        has_succeeded(name) && !is_finished(service.spec()) && !has_failed || runs_long
    };
    let services = stack.services.iter().filter(|(name, spec)| {
        candidates.contains(*name)
            && looks_like_command(stack, name, spec)
            && !present
                .service(name)
                .is_some_and(|service| has_served(name, service))
    });
    services.map(|(name, _)| name.clone()).collect()
}

/// Runs before the stack is compared with the Swarm, so that an unchanged service stays finished.
pub fn before_plan(stack: &mut Stack, may_finish: &BTreeSet<String>, present: &Observation) {
    for (name, spec) in &mut stack.services {
        if let Some(present) = present.service(name).map(Service::spec)
            && is_finished(present)
            && may_finish.contains(name)
        {
            set_finished(spec, failure_code(present));
        }
    }
}

/// Lets the finished services run again that have failed or whose containers have changed, and labels the services
/// that get new tasks.
pub fn after_plan(stack: &mut Stack, may_finish: &BTreeSet<String>, plan: &mut StackPlan) {
    for planned in &mut plan.services {
        let starts = planned.act == Act::Create || planned.replaces_tasks();
        let spec = stack.services.get_mut(&planned.name);
        let Some(spec) = spec.filter(|spec| starts || failure_code(spec).is_some()) else {
            continue;
        };
        set_may_finish(spec, may_finish.contains(&planned.name));
        if is_finished(spec) {
            spec.set_replicas(1);
            spec.remove_label(FINISHED_LABEL);
            "The service had finished, and runs again.".clone_into(&mut planned.how);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::deploys::rollout::Goal;
    use crate::stacks::stack_changes::service_changes;

    fn spec(image: &str) -> Spec {
        Spec(json!({
            "Name": "seed",
            "Labels": {},
            "Mode": { "Replicated": { "Replicas": 1 } },
            "TaskTemplate": { "ContainerSpec": { "Image": image } },
        }))
    }

    fn finished(image: &str) -> Spec {
        let mut spec = spec(image);
        set_finished(&mut spec, None);
        spec
    }

    fn labelled(image: &str) -> Spec {
        let mut spec = spec(image);
        set_may_finish(&mut spec, true);
        spec
    }

    fn situation(wanted: Spec, present: Option<&Spec>) -> (Stack, Observation) {
        let stack = Stack {
            services: [("seed".to_owned(), wanted)].into(),
            ..Stack::default()
        };
        let observation = Observation {
            services: present
                .map(|spec| Service(json!({ "Spec": spec })))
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
            let found = may_finish(&stack, &candidates, &observation, UnixMillis::ZERO, |_| {
                has_succeeded
            });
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
            ("2", Act::Update, labelled("2")),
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
            after_plan(&mut stack, &["seed".to_owned()].into(), &mut plan);
            assert_eq!(
                (plan.services[0].act, &stack.services["seed"]),
                (act, &expected)
            );
        }
    }

    #[test]
    fn a_failed_command_runs_again_in_the_next_deploy() {
        let mut present = labelled("1");
        set_finished(&mut present, Some(3));
        assert_eq!(failure_code(&present), Some(3));
        let (mut stack, observation) = situation(spec("1"), Some(&present));
        let candidates = ["seed".to_owned()].into();
        before_plan(&mut stack, &candidates, &observation);
        let changes = service_changes("seed", Some(&present), &stack.services["seed"]);
        let mut plan = StackPlan {
            services: vec![changes],
            ..StackPlan::default()
        };
        let is_forced = |stack: &Stack| {
            let goal = Goal::of(stack, &BTreeSet::new());
            goal.stuck(&observation, &BTreeSet::new(), UnixMillis::ZERO)
                .contains("seed")
        };
        assert!(!is_forced(&stack), "a rollback runs no command again");
        after_plan(&mut stack, &candidates, &mut plan);
        assert_eq!(stack.services["seed"], labelled("1"));
        assert!(is_forced(&stack));
    }

    #[test]
    fn a_failure_ends_a_command_unless_it_was_killed_or_asks_for_retries() {
        for (condition, code, expected) in [
            ("any", 1, true),
            ("any", 255, true),
            ("any", 137, false),
            ("any", 0, false),
            ("on-failure", 1, false),
        ] {
            let task = Task(json!({
                "Spec": { "RestartPolicy": { "Condition": condition } },
                "Status": { "State": "failed", "ContainerStatus": { "ExitCode": code } },
            }));
            let ends = ends_command(&task);
            assert_eq!(ends, expected, "{condition} {code}");
        }
    }

    fn add_tasks(observation: &mut Observation, states: &[&str]) {
        let template = &observation.services[0]["Spec"]["TaskTemplate"];
        let tasks = states.iter().enumerate().map(|(second, state)| {
            Task(json!({
                "CreatedAt": format!("2026-01-01T00:00:0{second}Z"), "Spec": template,
                "Status": { "State": state, "ContainerStatus": { "ContainerID": "c" } },
            }))
        });
        observation.tasks = tasks.collect();
    }

    #[test]
    #[rustfmt::skip]
    fn only_a_service_that_began_as_a_possible_command_has_the_label() {
        for (what, present, state, wanted, is_candidate, expected) in [
            ("new", None, "", "1", true, (Act::Create, true)),
            ("new, with a restart policy", None, "", "1", false, (Act::Create, false)),
            ("from 0.3.0", Some(spec("1")), "running", "1", true, (Act::Keep, false)),
            ("from 0.3.0, and changed", Some(spec("1")), "failed", "2", true, (Act::Update, false)),
            ("still running", Some(labelled("1")), "running", "1", true, (Act::Keep, true)),
            ("given a restart policy", Some(labelled("1")), "running", "1", false, (Act::Update, false)),
            ("replaced while it runs", Some(labelled("1")), "running", "2", true, (Act::Update, false)),
            ("corrected", Some(labelled("1")), "failed", "2", true, (Act::Update, true)),
        ] {
            let (mut stack, mut observation) = situation(spec(wanted), present.as_ref());
            if present.is_some() {
                add_tasks(&mut observation, &[state]);
            }
            let candidates = BTreeSet::from_iter(is_candidate.then(|| "seed".to_owned()));
            keep_labels(&mut stack, &candidates, &observation);
            let may_finish = may_finish(&stack, &candidates, &observation, UnixMillis::ZERO, |_| true);
            let changes = service_changes("seed", present.as_ref(), &stack.services["seed"]);
            let mut plan = StackPlan { services: vec![changes], ..StackPlan::default() };
            after_plan(&mut stack, &may_finish, &mut plan);
            assert_eq!((plan.services[0].act, has_may_finish(&stack.services["seed"])), expected, "{what}");
        }
    }

    #[test]
    fn only_the_last_task_of_a_labelled_service_can_finish_it() {
        for (present, states, expected) in [
            (labelled("1"), &["complete"][..], true),
            (labelled("1"), &["failed", "complete", "ready"], true),
            (labelled("1"), &["complete", "running"], false),
            (labelled("1"), &["complete", "failed", "ready"], false),
            (labelled("1"), &["shutdown", "ready"], false),
            (spec("1"), &["complete", "ready"], false),
        ] {
            let (_, mut observation) = situation(spec("1"), Some(&present));
            add_tasks(&mut observation, states);
            let exit = late_exit(&observation, &observation.services[0]);
            assert_eq!(exit.is_some(), expected, "{states:?}");
        }
    }
}
