//! Keeps Swarm from repeating a completed job, such as a migration, when its volume is moved or restored.
//!
//! The volume's node loses its label then. Swarm marks even the job's completed task as rejected, and later replaces
//! it, which would apply a harmful migration again to the data that was just restored. The job is therefore *retired*
//! first: it asks for no completions, and a label says when it had completed.

use serde_json::{Value, json};

use crate::spec::json::{string, unix_millis};
use crate::spec::labels::FINISHED_LABEL;
use crate::spec::one_off::is_run;
use crate::spec::stack::Stack;
use crate::spec::task::{TaskState, TaskView};
use crate::stacks::observation::Observation;
use crate::stacks::stack_changes::StackPlan;

/// When a retired job has completed, in Unix milliseconds. `None` for any other service.
#[must_use]
pub fn retired_at(spec: &Value) -> Option<u64> {
    let time = spec["Labels"][FINISHED_LABEL].as_str()?.parse().ok()?;
    (spec["Mode"]["ReplicatedJob"]["TotalCompletions"] == 0).then_some(time)
}

/// The number of tasks of a job that runs all of them at once, as the jobs of Compose files do.
fn task_count(spec: &Value) -> Option<u64> {
    let job = &spec["Mode"]["ReplicatedJob"];
    let at_once = job["MaxConcurrent"].as_u64().unwrap_or(1);
    let total = job["TotalCompletions"].as_u64().unwrap_or(at_once);
    (job.is_object() && total == at_once && total > 0).then_some(total)
}

fn retire(spec: &mut Value, time: u64) {
    spec["Labels"][FINISHED_LABEL] = json!(time.to_string());
    spec["Mode"]["ReplicatedJob"]["TotalCompletions"] = json!(0);
}

/// Lets a retired job run again.
pub fn reactivate(spec: &mut Value) {
    if retired_at(spec).is_some() {
        let job = &mut spec["Mode"]["ReplicatedJob"];
        job["TotalCompletions"] = job["MaxConcurrent"].clone();
        if let Some(labels) = spec["Labels"].as_object_mut() {
            labels.remove(FINISHED_LABEL);
        }
    }
}

/// When a completed task has ended. Its eviction overwrites that time, so the task's start must do instead.
#[must_use]
pub fn end(task: &Value) -> u64 {
    match TaskView::of(task).raw_state() == TaskState::Complete {
        true => unix_millis(&task["Status"]["Timestamp"]),
        false => unix_millis(&task["CreatedAt"]),
    }
}

/// Returns the retired specification if the service is a job whose latest run has completed. The service and its
/// tasks are as Docker lists them.
#[must_use]
pub fn retired(service: &Value, tasks: &[Value]) -> Option<Value> {
    let mut spec = service["Spec"].clone();
    let count = task_count(&spec).filter(|_| !is_run(string(&spec["Name"])))?;
    let iteration = |job: &Value| job["JobIteration"]["Index"].as_u64().unwrap_or(0);
    let completed = tasks.iter().filter(|task| {
        iteration(task) == iteration(&service["JobStatus"])
            && TaskView::of(task).state() == TaskState::Complete
    });
    let ends: Vec<u64> = completed.map(end).collect();
    let time = ends.iter().max().filter(|_| ends.len() as u64 >= count)?;
    retire(&mut spec, *time);
    Some(spec)
}

/// Runs before the stack is compared with the Swarm, so that the retirement of a job is no change.
pub fn before_plan(stack: &mut Stack, present: &Observation) {
    for (name, spec) in &mut stack.services {
        // The definition of an earlier deploy may have been stored while the job was retired.
        reactivate(spec);
        let time = present
            .service(name)
            .and_then(|one| retired_at(&one["Spec"]));
        if let Some(time) = time.filter(|_| task_count(spec).is_some()) {
            retire(spec, time);
        }
    }
}

/// Reactivates the jobs that the complete plan runs again.
pub fn after_plan(stack: &mut Stack, plan: &StackPlan) {
    for planned in plan.services.iter().filter(|one| one.is_written()) {
        if let Some(spec) = stack.services.get_mut(&planned.name) {
            reactivate(spec);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
    fn only_a_job_whose_latest_run_has_completed_is_retired() {
        assert_eq!(retired_at(&after(2, "complete").unwrap()), Some(50_000));
        for (iteration, state) in [(1, "complete"), (2, "running"), (2, "failed")] {
            assert_eq!(after(iteration, state), None);
        }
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
