//! Waits for the cluster, as one of the hosts sees it.

use std::time::Duration;

use swarmer_core::model::{ClusterStatus, Finding, MemberStatus, duration, text};
use swarmer_plan::health;
use swarmer_runtime::task::clock;

use super::host::Host;
use super::plan::Plan;
use crate::failure::Failure;
use crate::terminal::{output, table};

const LIMIT: Duration = Duration::from_mins(10);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Calls `missing` until it returns `None`. A failed call is repeated, unless a host's connection is lost.
/// `goal` completes the sentence "Waiting until". The time in which `is_paused` holds does not count against `limit`.
pub(super) async fn until(
    goal: &str,
    limit: Duration,
    hosts: &[Host],
    mut missing: impl AsyncFnMut() -> Result<Option<String>, Failure>,
    is_paused: impl Fn() -> bool,
) -> Result<(), Failure> {
    output::line(&format!("Waiting until {goal}"))?;
    let mut polled = clock::now();
    let mut spent = Duration::ZERO;
    let mut reported = (polled, String::new());
    loop {
        let text = match missing().await {
            Ok(None) => return Ok(()),
            Ok(Some(text)) => text,
            Err(failure) => failure.to_string(),
        };
        hosts
            .iter()
            .try_for_each(|host| host.shell.check_connection())?;
        let now = clock::now();
        let text = table::clean(&text);
        if !is_paused() {
            spent += now - polled;
        }
        polled = now;
        if spent >= limit {
            return Err(Failure::new(
                format!(
                    "timed out after {} waiting until {goal}: {text}",
                    duration::format(limit)
                ),
                "Run `sudo swarmer status` and `journalctl -u swarmer` on the hosts.",
            ));
        }
        if text != reported.1 && now - reported.0 >= REPORT_INTERVAL {
            output::line(&format!("  {text}"))?;
            reported = (now, text);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn joined(plan: &Plan, observer: &Host) -> Result<(), Failure> {
    let missing = async || Ok(not_joined(plan, &observer.status().await?));
    until_set_up("all nodes have joined", plan, missing).await
}

async fn until_set_up(
    goal: &str,
    plan: &Plan,
    missing: impl AsyncFnMut() -> Result<Option<String>, Failure>,
) -> Result<(), Failure> {
    until(goal, LIMIT, &plan.survey.hosts, missing, || false).await
}

/// Waits until no finding that `counts` is left. The applications have nothing to do with new nodes.
pub(super) async fn healthy(
    plan: &Plan,
    observer: &Host,
    counts: impl Fn(&Finding) -> bool,
) -> Result<(), Failure> {
    let mut was_healthy = false;
    let missing = async || {
        let status = observer.status().await?;
        let mut findings = health::upgrade_blockers(&status);
        findings.extend(health::unsettled_managers(&status));
        findings.retain(|finding| counts(finding) && !finding.code.is_about_application());
        let texts: Vec<String> = findings.iter().map(ToString::to_string).collect();
        let missing = not_joined(plan, &status).or((!texts.is_empty()).then(|| texts.join("; ")));
        // A node reports a restart of its engine with a delay, so one healthy status is not enough.
        let is_confirmed = std::mem::replace(&mut was_healthy, missing.is_none());
        Ok(missing.or((!is_confirmed).then(|| "almost done".to_owned())))
    };
    until_set_up("the cluster is healthy", plan, missing).await
}

fn not_joined(plan: &Plan, status: &ClusterStatus) -> Option<String> {
    if status.cluster.is_none() || !status.has_leader() {
        let cause = status.waiting.as_ref().or(status.problem.as_ref());
        return Some(
            cause
                .map_or("the cluster has no leader", String::as_str)
                .to_owned(),
        );
    }
    let absent = plan.parts().filter(|part| {
        let mut members = status.members.iter();
        !members.any(|member| member.name == part.node.name && member.status == MemberStatus::Alive)
    });
    let labels: Vec<&str> = absent.map(|part| part.host.label()).collect();
    (!labels.is_empty()).then(|| format!("not a live member yet: {}", text::list(&labels)))
}
