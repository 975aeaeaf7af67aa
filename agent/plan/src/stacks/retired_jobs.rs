//! Keeps Swarm from repeating a job that has ended, which could apply a harmful migration again.
//!
//! Swarm repeats a failed job whenever it elects a leader. When a job's volume is moved or restored, it even marks a
//! completed task as rejected, and replaces it. The job is therefore *retired* first: it asks for no completions,
//! and a label says when it had completed, or which run has failed.

use swarmer_core::model::UnixMillis;

use crate::spec::job_runs::{FAILED, run_of};
use crate::spec::labels::FINISHED_LABEL;
use crate::spec::one_off::is_run;
use crate::spec::stack::Stack;
use crate::spec::task::TaskState;
use crate::spec::{Service, Spec, Task};
use crate::stacks::observation::Observation;
use crate::stacks::stack_changes::StackPlan;

/// When a retired job has completed. `None` for any other service.
pub fn retired_at(spec: &Spec) -> Option<UnixMillis> {
    spec.retirement()?.parse().ok()
}

/// The number of tasks of a job that runs all of them at once, as the jobs of Compose files do.
fn task_count(spec: &Spec) -> Option<u64> {
    let at_once = spec.max_concurrent().unwrap_or(1);
    let total = spec.total_completions().unwrap_or(at_once);
    (spec.is_replicated_job() && total == at_once && total > 0).then_some(total)
}

fn retire(spec: &mut Spec, label: &str) {
    spec.set_label(FINISHED_LABEL, label);
    spec.set_total_completions(0);
}

/// Lets a retired job run again.
pub fn reactivate(spec: &mut Spec) {
    if spec.retirement().is_some() {
        spec.set_total_completions(spec.max_concurrent());
        spec.remove_label(FINISHED_LABEL);
    }
}

/// When a completed task has ended. Its eviction overwrites that time, so the task's start must do instead.
pub fn end(task: &Task) -> UnixMillis {
    if task.raw_state() == TaskState::Complete {
        task.since()
    } else {
        task.created()
    }
}

/// Returns the retired specification if the service is a job whose latest run has completed or failed. The service
/// and its tasks are as Docker lists them.
pub fn retired<'t>(service: &Service, tasks: impl IntoIterator<Item = &'t Task>) -> Option<Spec> {
    let spec = service.spec();
    if is_run(spec.name()) {
        return None;
    }
    let count = task_count(spec)?;
    let run = run_of(service.job_status());
    let (completed, others): (Vec<_>, Vec<_>) = tasks
        .into_iter()
        .filter(|task| run_of(task) == run)
        .partition(|task| task.state() == TaskState::Complete);
    let has_failed = !others.is_empty() && !others.iter().any(|task| task.is_wanted());
    let label = if completed.len() as u64 >= count {
        completed.into_iter().map(end).max()?.to_string()
    } else if has_failed {
        format!("{FAILED}{run}")
    } else {
        return None;
    };
    let mut spec = spec.clone();
    retire(&mut spec, &label);
    Some(spec)
}

/// [`retired`] for a Swarm whose recovery from a backup has `begun` at this time. That Swarm may have
/// written a task's state again, and a job would then seem newer than the backups that have its changes.
pub fn retired_after_restore(
    service: &Service,
    mut tasks: Vec<Task>,
    begun: UnixMillis,
) -> Option<Spec> {
    for task in &mut tasks {
        if task.since() >= begun {
            task["Status"]["Timestamp"] = task["CreatedAt"].clone();
        }
    }
    retired(service, &tasks)
}

/// Rule D7: the names of the failed jobs that are not retired yet.
pub fn failed(present: &Observation) -> Vec<&str> {
    present
        .services
        .iter()
        .filter(|service| {
            let tasks = present.tasks_of(service).map(|observed| observed.task);
            retired(service, tasks).is_some_and(|spec| spec.failed_run().is_some())
        })
        .map(|service| service.name())
        .collect()
}

/// Runs before the stack is compared with the Swarm, so that the retirement of a job is no change.
pub fn before_plan(stack: &mut Stack, present: &Observation) {
    for (name, spec) in &mut stack.services {
        // The definition of an earlier deploy may have been stored while the job was retired.
        reactivate(spec);
        let label = present
            .service(name)
            .and_then(|service| service.spec().retirement());
        if let Some(label) = label
            && task_count(spec).is_some()
        {
            retire(spec, label);
        }
    }
}

/// Reactivates the jobs that the complete plan runs again.
pub fn after_plan(stack: &mut Stack, plan: &StackPlan) {
    for planned in plan.services.iter().filter(|service| service.is_written()) {
        if let Some(spec) = stack.services.get_mut(&planned.name) {
            reactivate(spec);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::deploys::rollout::Goal;
    use crate::spec::Node;
    use crate::stacks::stack_changes::{Act, service_changes};

    fn job(image: &str) -> Spec {
        Spec(json!({
            "Name": "migrate", "Labels": {},
            "Mode": { "ReplicatedJob": { "MaxConcurrent": null, "TotalCompletions": null } },
            "TaskTemplate": { "ContainerSpec": { "Image": image } },
        }))
    }

    fn after(iteration: u64, state: &str) -> Option<Spec> {
        let service =
            json!({ "Spec": job("a:1"), "JobStatus": { "JobIteration": { "Index": 2 } } });
        let status = json!({ "State": state, "Timestamp": "1970-01-01T00:00:50Z" });
        retired(
            Service::from_json(&service),
            &[Task(
                json!({ "JobIteration": { "Index": iteration }, "Status": status }),
            )],
        )
    }

    #[test]
    fn only_a_job_whose_latest_run_has_completed_counts_as_completed() {
        assert_eq!(
            retired_at(Spec::from_json(&after(2, "complete").unwrap())),
            Some(UnixMillis(50_000))
        );
        // Swarm still wants the failed task, so it has not decided yet whether to restart it.
        for (iteration, state) in [(1, "complete"), (2, "running"), (2, "failed")] {
            assert_eq!(after(iteration, state), None);
        }
    }

    #[test]
    fn a_restore_does_not_make_a_completed_job_newer_than_the_backups() {
        let service =
            json!({ "Spec": job("a:1"), "JobStatus": { "JobIteration": { "Index": 2 } } });
        let task = Task(json!({
            "JobIteration": { "Index": 2 },
            "CreatedAt": "1970-01-01T00:00:10Z",
            "Status": { "State": "complete", "Timestamp": "1970-01-01T00:00:50Z" },
        }));
        for (begun, end) in [(60_000, 50_000), (40_000, 10_000)] {
            let spec = retired_after_restore(
                Service::from_json(&service),
                vec![task.clone()],
                UnixMillis(begun),
            );
            assert_eq!(retired_at(&spec.unwrap()), Some(UnixMillis(end)));
        }
    }

    #[test]
    fn d7_a_failed_job_is_retired_until_the_next_deploy() {
        let service = |spec: &Spec, run: u64| {
            Service(json!({ "Spec": spec, "JobStatus": { "JobIteration": { "Index": run } } }))
        };
        let task = |state: &str, desired: &str| {
            Task(
                json!({ "JobIteration": { "Index": 2 }, "Status": { "State": state }, "DesiredState": desired }),
            )
        };
        let active = service(&job("a:1"), 2);
        let failure = task("failed", "shutdown");
        assert_eq!(retired(&active, [&failure, &task("new", "ready")]), None);
        let recovered = retired(&active, [&failure, &task("complete", "complete")]);
        assert!(retired_at(&recovered.unwrap()).is_some());

        let mut spec = retired(&active, [&failure]).unwrap();
        assert_eq!(spec["Mode"]["ReplicatedJob"]["TotalCompletions"], 0);
        assert_eq!(retired_at(&spec), None);
        assert!(failure.is_current(Node::MISSING, &service(&spec, 3)));
        // Swarm may have deleted the failed task by the time of the next deploy.
        let present = Observation {
            services: vec![service(&spec, 3)],
            ..Observation::default()
        };
        let stack = Stack {
            services: [("migrate".to_owned(), job("a:1"))].into(),
            ..Stack::default()
        };
        let stuck = Goal::of(&stack, &[].into()).stuck(&present, &[].into(), UnixMillis::ZERO);
        assert!(stuck.contains("migrate"));
        reactivate(&mut spec);
        assert_eq!(spec, job("a:1"));
    }

    #[test]
    fn a_retired_job_runs_again_only_if_it_has_changed() {
        let retired = after(2, "complete").unwrap();
        let present = Observation {
            services: vec![Service(json!({ "Spec": retired }))],
            ..Observation::default()
        };
        for (image, act, expected) in [
            ("a:1", Act::Keep, retired.clone()),
            ("a:2", Act::Update, job("a:2")),
        ] {
            let mut stack = Stack {
                services: [("migrate".to_owned(), job(image))].into(),
                ..Stack::default()
            };
            before_plan(&mut stack, &present);
            let plan = StackPlan {
                services: vec![service_changes(
                    "migrate",
                    Some(Spec::from_json(&retired)),
                    &stack.services["migrate"],
                )],
                ..StackPlan::default()
            };
            after_plan(&mut stack, &plan);
            assert_eq!(
                (plan.services[0].act, &stack.services["migrate"]),
                (act, &expected)
            );
            assert!(!plan.services[0].how.contains("0 times"));
        }
    }
}
