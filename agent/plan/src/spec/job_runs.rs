//! Reads the runs of a Swarm job, which `stacks::retired_jobs` may have retired.

use serde_json::Value;

use super::labels::FINISHED_LABEL;
use super::views::SpecView;

/// The value of [`FINISHED_LABEL`] after a failure is this prefix and the number of the run.
pub(crate) const FAILED: &str = "failed:";

/// The value of [`FINISHED_LABEL`], if the job is retired.
pub(crate) fn retirement(spec: &Value) -> Option<&str> {
    let label = SpecView(spec).find_label(FINISHED_LABEL);
    label.filter(|_| SpecView(spec).total_completions() == Some(0))
}

/// The number of the run after whose failure the job was retired.
pub(crate) fn failed_run(spec: &Value) -> Option<u64> {
    retirement(spec)?.strip_prefix(FAILED)?.parse().ok()
}

/// The number of the run in a task or in a service's `JobStatus`. It is 0 if the service is no job.
pub(crate) fn run_of(json: &Value) -> u64 {
    json["JobIteration"]["Index"].as_u64().unwrap_or(0)
}

/// How many tasks of the latest run must complete. A failed job still owes them after its retirement.
/// `None` unless the service is a replicated job.
pub fn completions(spec: &Value) -> Option<u64> {
    let total = SpecView(spec).total_completions();
    let total = total.filter(|_| failed_run(spec).is_none());
    let count = total.or(SpecView(spec).max_concurrent()).unwrap_or(1);
    SpecView(spec).is_replicated_job().then_some(count)
}
