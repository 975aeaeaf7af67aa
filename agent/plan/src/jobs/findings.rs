//! The findings about scheduled jobs. Servers report them as a fact, because workers have no copy of the jobs.

use swarmer_core::model::{
    ClusterStatus, Finding, FindingCode, FindingSubject, UnixMillis, duration,
};
use swarmer_core::state::State;

use super::records::{Job, Run, RunState, all};
use crate::facts;
use crate::spec::job_labels::TIMEOUT_LABEL;

/// The most findings in one report.
const REPORTED: usize = 50;
/// A run that is slow once is no reason for a warning.
const SKIPPED_BEFORE_WARNING: u64 = 3;

/// What is wrong with a job. The subject and the problem stay the same from run to run.
pub fn finding(name: &str, job: &Job, now: UnixMillis) -> Option<Finding> {
    let (finding, began) = problem(name, job)?;
    Some(with_age(finding, began, now))
}

fn with_age(mut finding: Finding, began: Option<UnixMillis>, now: UnixMillis) -> Finding {
    finding.since = began.map(|began| duration::millis(now - began));
    finding
}

/// The finding without its age, and the time at which its problem began.
fn problem(name: &str, job: &Job) -> Option<(Finding, Option<UnixMillis>)> {
    let subject = FindingSubject::Job(name.to_owned());
    let (finding, began) = if job.is_removed || job.is_paused || job.is_stopped {
        return None;
    } else if let Some(error) = &job.error {
        let finding = Finding::fails(FindingCode::JobInvalid, subject, "cannot be scheduled")
            .evidence(error)
            .cost("No scheduled run of the job starts.")
            .next("Correct the service, and deploy it with `swarmer deploy` or `swarmer up`.");
        (finding, None)
    } else if let Some(run) = job.last_result().filter(|run| run.state.is_failure()) {
        let finding = Finding::fails(FindingCode::JobFailed, subject, "has failed")
            .evidence(failure(job, run))
            .cost("The run is not retried. The job runs again at its next due time.")
            .next(format!(
                "Run `swarmer job logs {name}` to see the output, and `swarmer job run {name}` to try again."
            ));
        let newest_first = job.runs.iter().rev();
        let since_success = newest_first.take_while(|run| run.state != RunState::Succeeded);
        let first = since_success
            .filter(|run| run.state.is_failure() && !run.was_stopped)
            .last();
        (finding, first.and_then(|run| run.ended))
    } else {
        let active = job.active()?;
        let skipped = job.runs.last()?.skipped;
        if skipped < SKIPPED_BEFORE_WARNING {
            return None;
        }
        let finding = Finding::warns(
            FindingCode::JobSkippingRuns,
            subject,
            "is skipping its runs",
        )
        .evidence(format!(
            "The run of {} has not ended, so {skipped} due times were skipped.",
            job.local_time(active.due)
        ))
        .cost("No new run starts until that run has ended.")
        .steps([
            format!("Run `swarmer job logs {name}` to see the output."),
            format!("If the run hangs, stop it with `swarmer job stop {name}`."),
            format!("Limit later runs with the label {TIMEOUT_LABEL}."),
        ]);
        (finding, active.started)
    };
    // A job's failure says nothing about the nodes, so it holds up neither an upgrade nor `--wait-healthy`.
    Some((finding.set_apart(true), began))
}

fn failure(job: &Job, run: &Run) -> String {
    let node = run.node.as_ref().map(|node| format!(" on {node}"));
    format!(
        "The run of {}{} failed: {}.",
        job.local_time(run.due),
        node.unwrap_or_default(),
        run.message.as_deref().unwrap_or(run.state.text())
    )
}

/// The value of the fact [`facts::JOB_FINDINGS`].
pub fn report(state: &State) -> Vec<(Finding, Option<UnixMillis>)> {
    let mut problems: Vec<_> = all(state)
        .filter_map(|(name, job)| problem(&name, &job))
        .collect();
    problems.sort_by_key(|(finding, _)| finding.severity);
    problems.truncate(REPORTED);
    problems
}

/// The findings that the leader has reported, or else another server.
pub fn reported(status: &ClusterStatus) -> Vec<Finding> {
    let problems = status.fact(facts::JOB_FINDINGS).into_iter().flatten();
    problems
        .map(|(finding, began)| with_age(finding, began, status.time))
        .collect()
}
