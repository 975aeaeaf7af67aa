//! Keeps Swarm from repeating a job that has ended, which could apply a harmful migration again.
//!
//! Swarm repeats a failed job whenever it elects a leader. When a job's volume is moved or restored, it even marks a
//! completed task as rejected, and replaces it. The job is therefore *retired* first: it asks for no completions,
//! and a label says when it had completed, or which run has failed.

use serde_json::Value;

use crate::spec::job_runs::{FAILED, failed_run, retirement, run_of};
use crate::spec::labels::FINISHED_LABEL;
use crate::spec::one_off::is_run;
use crate::spec::stack::Stack;
use crate::spec::task::{TaskState, TaskView};
use crate::spec::views::{ServiceView, SpecView, spec_of};
use crate::stacks::observation::Observation;
use crate::stacks::stack_changes::StackPlan;

/// When a retired job has completed, in Unix milliseconds. `None` for any other service.
pub fn retired_at(spec: &Value) -> Option<u64> {
    retirement(spec)?.parse().ok()
}

/// The number of tasks of a job that runs all of them at once, as the jobs of Compose files do.
fn task_count(spec: &Value) -> Option<u64> {
    let spec = SpecView(spec);
    let at_once = spec.max_concurrent().unwrap_or(1);
    let total = spec.total_completions().unwrap_or(at_once);
    (spec.is_replicated_job() && total == at_once && total > 0).then_some(total)
}

fn retire(spec: &mut Value, label: &str) {
    SpecView::set_label(spec, FINISHED_LABEL, label);
    SpecView::set_total_completions(spec, 0);
}

/// Lets a retired job run again.
pub fn reactivate(spec: &mut Value) {
    if retirement(spec).is_some() {
        SpecView::set_total_completions(spec, SpecView(spec).max_concurrent());
        SpecView::remove_label(spec, FINISHED_LABEL);
    }
}

/// When a completed task has ended. Its eviction overwrites that time, so the task's start must do instead.
pub fn end(task: &Value) -> u64 {
    if TaskView::of(task).raw_state() == TaskState::Complete {
        TaskView::of(task).since()
    } else {
        TaskView::of(task).created()
    }
}

/// Returns the retired specification if the service is a job whose latest run has completed or failed. The service
/// and its tasks are as Docker lists them.
pub fn retired<'t>(service: &Value, tasks: impl IntoIterator<Item = &'t Value>) -> Option<Value> {
    let spec = spec_of(service);
    if is_run(SpecView(spec).name()) {
        return None;
    }
    let count = task_count(spec)?;
    let run = run_of(ServiceView(service).job_status());
    let tasks = tasks.into_iter().filter(|task| run_of(task) == run);
    let (completed, others): (Vec<_>, Vec<_>) =
        tasks.partition(|task| TaskView::of(task).state() == TaskState::Complete);
    let has_failed =
        !others.is_empty() && !others.iter().any(|task| TaskView::of(task).is_wanted());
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

/// [`retired`] for a Swarm whose recovery from a backup has `begun` at this Unix millisecond. That Swarm may have
/// written a task's state again, and a job would then seem newer than the backups that have its changes.
pub fn retired_after_restore(service: &Value, mut tasks: Vec<Value>, begun: u64) -> Option<Value> {
    for task in &mut tasks {
        if TaskView::of(task).since() >= begun {
            task["Status"]["Timestamp"] = task["CreatedAt"].clone();
        }
    }
    retired(service, &tasks)
}

/// Rule D7: the names of the failed jobs that are not retired yet.
pub fn failed(present: &Observation) -> Vec<&str> {
    let failed = present.services.iter().filter(|service| {
        let tasks = present.tasks_of(service).map(|task| task.json);
        retired(service, tasks).is_some_and(|spec| failed_run(&spec).is_some())
    });
    failed.map(|service| ServiceView(service).name()).collect()
}

/// Runs before the stack is compared with the Swarm, so that the retirement of a job is no change.
pub fn before_plan(stack: &mut Stack, present: &Observation) {
    for (name, spec) in &mut stack.services {
        // The definition of an earlier deploy may have been stored while the job was retired.
        reactivate(spec);
        let label = present
            .service(name)
            .and_then(|service| retirement(spec_of(service)));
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
    use crate::stacks::stack_changes::{Act, service_changes};

    fn job(image: &str) -> Value {
        json!({
            "Name": "migrate", "Labels": {},
            "Mode": { "ReplicatedJob": { "MaxConcurrent": null, "TotalCompletions": null } },
            "TaskTemplate": { "ContainerSpec": { "Image": image } },
        })
    }

    fn after(iteration: u64, state: &str) -> Option<Value> {
        let service =
            json!({ "Spec": job("a:1"), "JobStatus": { "JobIteration": { "Index": 2 } } });
        let status = json!({ "State": state, "Timestamp": "1970-01-01T00:00:50Z" });
        retired(
            &service,
            &[json!({ "JobIteration": { "Index": iteration }, "Status": status })],
        )
    }

    #[test]
    fn only_a_job_whose_latest_run_has_completed_counts_as_completed() {
        assert_eq!(retired_at(&after(2, "complete").unwrap()), Some(50_000));
        // Swarm still wants the failed task, so it has not decided yet whether to restart it.
        for (iteration, state) in [(1, "complete"), (2, "running"), (2, "failed")] {
            assert_eq!(after(iteration, state), None);
        }
    }

    #[test]
    fn a_restore_does_not_make_a_completed_job_newer_than_the_backups() {
        let service =
            json!({ "Spec": job("a:1"), "JobStatus": { "JobIteration": { "Index": 2 } } });
        let task = json!({
            "JobIteration": { "Index": 2 },
            "CreatedAt": "1970-01-01T00:00:10Z",
            "Status": { "State": "complete", "Timestamp": "1970-01-01T00:00:50Z" },
        });
        for (begun, end) in [(60_000, 50_000), (40_000, 10_000)] {
            let spec = retired_after_restore(&service, vec![task.clone()], begun);
            assert_eq!(retired_at(&spec.unwrap()), Some(end));
        }
    }

    #[test]
    fn d7_a_failed_job_is_retired_until_the_next_deploy() {
        let service = |spec: &Value, run: u64| json!({ "Spec": spec, "JobStatus": { "JobIteration": { "Index": run } } });
        let task = |state: &str, desired: &str| json!({ "JobIteration": { "Index": 2 }, "Status": { "State": state }, "DesiredState": desired });
        let active = service(&job("a:1"), 2);
        let failure = task("failed", "shutdown");
        assert_eq!(retired(&active, [&failure, &task("new", "ready")]), None);
        let recovered = retired(&active, [&failure, &task("complete", "complete")]);
        assert!(retired_at(&recovered.unwrap()).is_some());

        let mut spec = retired(&active, [&failure]).unwrap();
        assert_eq!(spec["Mode"]["ReplicatedJob"]["TotalCompletions"], 0);
        assert_eq!(retired_at(&spec), None);
        assert!(TaskView::of(&failure).is_current(&service(&spec, 3)));
        // Swarm may have deleted the failed task by the time of the next deploy.
        let present = Observation {
            services: vec![service(&spec, 3)],
            ..Observation::default()
        };
        let stack = Stack {
            services: [("migrate".to_owned(), job("a:1"))].into(),
            ..Stack::default()
        };
        let stuck = Goal::of(&stack, &[].into()).stuck(&present, &[].into(), 0);
        assert!(stuck.contains("migrate"));
        reactivate(&mut spec);
        assert_eq!(spec, job("a:1"));
    }

    #[test]
    fn a_retired_job_runs_again_only_if_it_has_changed() {
        let retired = after(2, "complete").unwrap();
        let present = Observation {
            services: vec![json!({ "Spec": retired })],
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
                    Some(&retired),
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
