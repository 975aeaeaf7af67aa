//! Waits for the cluster, as one of the hosts sees it.

use std::net::SocketAddr;
use std::time::Duration;

use swarmer_core::model::{
    ClusterStatus, Finding, FindingCode, MemberStatus, duration, is_alive, text,
};
use swarmer_plan::{facts, health};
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
        findings.extend(unsettled_managers(&status));
        findings.retain(|finding| counts(finding) && !finding.code.is_about_application());
        let texts: Vec<String> = findings.iter().map(ToString::to_string).collect();
        let missing = not_joined(plan, &status).or((!texts.is_empty()).then(|| texts.join("; ")));
        // A node reports a restart of its engine with a delay, so one healthy status is not enough.
        let is_confirmed = std::mem::replace(&mut was_healthy, missing.is_none());
        Ok(missing.or((!is_confirmed).then(|| "almost done".to_owned())))
    };
    until_set_up("the cluster is healthy", plan, missing).await
}

/// The voting servers that the Swarm does not list as managers at their present addresses. Such an engine is about to
/// be promoted, or to rejoin the Swarm and restart its containers, even if its last report was healthy.
fn unsettled_managers(status: &ClusterStatus) -> Vec<Finding> {
    let voters = Vec::from_iter(
        status
            .members
            .iter()
            .filter(|member| member.voter && is_alive(member)),
    );
    if voters.len() < 3 {
        return Vec::new();
    }
    let unsettled = voters.iter().filter(|voter| {
        let node = voter.reported(facts::SWARM_NODE);
        let listed = status.swarm.managers.get(&node);
        let listed = listed.and_then(|listed| listed.parse::<SocketAddr>().ok());
        !node.is_empty() && listed.is_none_or(|listed| listed.ip().to_string() != voter.address)
    });
    let problem = "is not yet a Swarm manager at its address";
    unsettled
        .map(|voter| Finding::warns(FindingCode::SwarmAddressOutdated, &voter.name, problem))
        .collect()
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

#[cfg(test)]
mod tests {
    use swarmer_core::model::MemberSummary;

    use super::*;

    #[test]
    fn a_setup_waits_until_each_voter_manages_the_swarm_at_its_address() {
        let voter = |number: u8| MemberSummary {
            name: format!("s{number}"),
            address: format!("10.0.0.{number}"),
            status: "alive".into(),
            voter: true,
            report: [(facts::SWARM_NODE.key.to_owned(), format!("n{number}"))].into(),
            ..MemberSummary::default()
        };
        for (voters, listed, expected) in [
            (3, &[(1, 1), (2, 2), (3, 3)][..], vec![]),
            (3, &[(1, 9), (2, 2)], vec!["s1", "s3"]),
            (3, &[(2, 2), (3, 3)], vec!["s1"]),
            // A single manager cannot correct its address.
            (1, &[(1, 9)], vec![]),
        ] {
            let mut status = ClusterStatus {
                members: (1..=voters).map(voter).collect(),
                ..ClusterStatus::default()
            };
            let managers = listed
                .iter()
                .map(|(node, at)| (format!("n{node}"), format!("10.0.0.{at}:2377")));
            status.swarm.managers = managers.collect();
            let found = unsettled_managers(&status);
            let names = Vec::from_iter(found.iter().map(|finding| finding.subject.to_string()));
            assert_eq!(names, expected, "{listed:?}");
        }
    }
}
