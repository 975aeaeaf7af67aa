//! Reads the runs of a Swarm job, which `stacks::retired_jobs` may have retired.

use serde_json::Value;

use super::labels::FINISHED_LABEL;
use crate::spec::Spec;

/// The value of [`FINISHED_LABEL`] after a failure is this prefix and the number of the run.
pub(crate) const FAILED: &str = "failed:";

impl Spec {
    /// The value of [`FINISHED_LABEL`], if the job is retired.
    pub(crate) fn retirement(&self) -> Option<&str> {
        let label = self.find_label(FINISHED_LABEL);
        label.filter(|_| self.total_completions() == Some(0))
    }

    /// The number of the run after whose failure the job was retired.
    pub(crate) fn failed_run(&self) -> Option<u64> {
        self.retirement()?.strip_prefix(FAILED)?.parse().ok()
    }

    /// How many tasks of the latest run must complete. A failed job still owes them after its retirement.
    /// `None` unless the service is a replicated job.
    pub fn completions(&self) -> Option<u64> {
        let total = self.total_completions();
        let total = total.filter(|_| self.failed_run().is_none());
        let count = total.or(self.max_concurrent()).unwrap_or(1);
        self.is_replicated_job().then_some(count)
    }
}

/// The number of the run in a task or in a service's `JobStatus`. It is 0 if the service is no job.
pub(crate) fn run_of(json: &Value) -> u64 {
    json["JobIteration"]["Index"].as_u64().unwrap_or(0)
}
