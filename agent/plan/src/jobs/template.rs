//! What a deploy does with a service that has a schedule: it checks the service, and turns it into a template.

use serde_json::{Value, json};
use swarmer_core::config::distance;
use swarmer_core::model::UnixMillis;

use super::schedule::Settings;
use crate::problem_code::ProblemCode;
use crate::spec::Spec;
use crate::spec::job_labels::{CRON_LABEL, LABELS};
use crate::spec::stack::{Condition, Stack};
use crate::stacks::stack_changes::{Act, StackPlan, StackProblem};

/// Turns the stack's scheduled jobs into templates that run no task, and returns their problems.
pub fn prepare(stack: &mut Stack) -> Vec<StackProblem> {
    let mut problems = Vec::new();
    for (name, spec) in &mut stack.services {
        spec.move_job_labels();
        let mut add = |problem: fn(ProblemCode, String) -> StackProblem, what: String| {
            problems.push(
                problem(ProblemCode::JobSettings, format!("{name}: {what}"))
                    .of_service(name.clone()),
            );
        };
        if let Some(error) = label_error(spec) {
            add(StackProblem::failure, error);
        }
        if !spec.is_job_template() {
            continue;
        }
        let invalid = Settings::of(spec).validate().err();
        for error in invalid.into_iter().chain(conflict(spec)) {
            add(StackProblem::failure, error);
        }
        for (dependent, conditions) in &stack.depends_on {
            if conditions.get(name) == Some(&Condition::Completed) {
                add(
                    StackProblem::failure,
                    format!(
                        "{dependent} waits for this job to complete, but a scheduled job does not run at a deploy: remove it from depends_on"
                    ),
                );
            }
        }
        let restart = spec["TaskTemplate"]["RestartPolicy"]["Condition"].as_str();
        if restart.is_some_and(|condition| condition != "none") {
            let ignored = "the restart policy is ignored, because a scheduled job is never retried";
            add(StackProblem::warning, ignored.to_owned());
        }
        spec.set_mode(json!({ "Replicated": { "Replicas": 0 } }));
        spec["TaskTemplate"]["RestartPolicy"] = json!({ "Condition": "none" });
    }
    problems
}

/// Finds a label that was meant for a job, but has no effect.
fn label_error(spec: &Spec) -> Option<String> {
    let labels = [spec.labels(), spec.container().labels()];
    let labels = labels.into_iter().filter_map(Value::as_object);
    labels.flat_map(|labels| labels.keys()).find_map(|key| {
        if LABELS.contains(&key.as_str()) {
            return (!spec.is_job_template())
                .then(|| format!("{key}: the label {CRON_LABEL} is missing"));
        }
        let lower = key.to_ascii_lowercase();
        let is_meant = lower.starts_with(CRON_LABEL)
            || lower.starts_with("swarmer.schedule")
            || LABELS.iter().any(|known| distance(&lower, known) <= 2);
        let known = LABELS.join(", ");
        is_meant.then(|| format!("unknown label {key}: the labels of a scheduled job are {known}"))
    })
}

/// Finds a setting that a scheduled job cannot have.
fn conflict(spec: &Spec) -> Option<String> {
    let conflict = if spec.is_global() || spec.is_global_job() {
        "runs one task, not one on each node: remove deploy.mode"
    } else if spec.replicas().max(spec.total_completions()) > Some(1) {
        "runs one task: remove deploy.replicas"
    } else if spec.ports().next().is_some() {
        "cannot publish ports: remove them, or define the job as a separate service"
    } else if spec.has_label("swarmer.host") {
        "cannot serve requests: remove swarmer.host, or define the job as a separate service"
    } else {
        return None;
    };
    Some(format!("a scheduled job ({CRON_LABEL}) {conflict}"))
}

/// Why a template in the Swarm cannot be scheduled.
pub fn error(name: &str, spec: &Spec) -> Option<String> {
    let replicas = spec.replicas();
    let unscheduled = match replicas {
        Some(0) => None,
        Some(_) => Some(format!(
            "the service has replicas, so Swarm runs it outside its schedule: run `docker service scale {name}=0`, and deploy it with Swarmer"
        )),
        None => Some(format!(
            "the service's mode makes Swarm run it outside its schedule: run `docker service rm {name}`, and deploy it with Swarmer"
        )),
    };
    Settings::of(spec).validate().err().or(unscheduled)
}

/// Says in the plan of a deploy when each written job runs next.
pub fn describe(stack: &Stack, plan: &mut StackPlan, now: UnixMillis) {
    for planned in plan
        .services
        .iter_mut()
        .filter(|service| service.is_written())
    {
        let Some(spec) = stack.services.get(&planned.name) else {
            continue;
        };
        let settings = Settings::of(spec);
        let schedule = settings.schedule().ok();
        let Some(next) = schedule.and_then(|schedule| schedule.next_after(now)) else {
            continue;
        };
        let mut changes = planned.changes.iter();
        let has_replicas = changes.any(|change| change.key == ["deploy", "replicas"]);
        let stop = if planned.act == Act::Update && has_replicas {
            "Its replicas stop. "
        } else {
            ""
        };
        let next = settings.local_time(next);
        planned.how = format!("{stop}The job runs on its schedule, next at {next}.");
    }
}
