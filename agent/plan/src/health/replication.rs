//! Findings about replicated volumes that would not survive their node, or that cannot grow.

use swarmer_core::model::{ClusterStatus, Finding, duration, is_alive};

use super::{is_unreachable, servers};
use crate::codes;
use crate::volumes::Summary;
use crate::volumes::replication::promotion_cost;

/// A replica grows when it is 70% full, so one that is this full has failed to.
const FILLING: u8 = 85;
/// The failure of an operator's request is reported for this many milliseconds.
const REPORTED: u64 = 3_600_000;

/// The findings about a volume that its services can use.
pub(super) fn findings(status: &ClusterStatus, volume: &Summary, subject: &str) -> Vec<Finding> {
    let Some(replication) = &volume.replication else {
        return Vec::new();
    };
    let failure = replication.failure.as_ref();
    let causes = replication
        .problems
        .iter()
        .chain(failure.map(|failure| &failure.why));
    let causes: String = causes.map(|cause| format!(" {cause}.")).collect();
    let mut findings = Vec::new();
    if replication.enabled
        && let Some(risk) = replication.risk.as_ref()
    {
        let problem = format!("would not survive the loss of {}", volume.owner);
        let left = replication.verification_left(status.time);
        let left = left.map(|left| format!(" That needs about {} more.", duration::age(left)));
        let finding = Finding::warns(codes::VOLUME_NOT_REDUNDANT, subject, problem)
            .evidence(format!("It cannot fail over, because {risk}.{}{causes}", left.unwrap_or_default()))
            .cost(volume.loss(status.time))
            .next(format!("The cluster resyncs or replaces the standby by itself. To choose another one now, run `swarmer volume replicate {} --standby NODE`.", volume.name));
        let mut members = status.members.iter();
        findings.push(
            match members
                .find(|member| member.name == replication.standby && is_unreachable(member))
            {
                Some(standby) => finding.caused_by(&servers::unreachable(status, standby)),
                None => finding,
            },
        );
    } else if let Some(failure) =
        failure.filter(|failure| status.time.saturating_sub(failure.time) < REPORTED)
    {
        let finding = Finding::warns(
            codes::VOLUME_REPLICATION_FAILED,
            subject,
            "has a failed change of its replication",
        );
        findings.push(
            finding
                .since(status.time.saturating_sub(failure.time))
                .evidence(format!("{}.", failure.why)),
        );
    }
    if replication.used_percent >= FILLING {
        let problem = format!("is {}% full", replication.used_percent);
        findings.push(
            Finding::fails(codes::VOLUME_FILLING, subject, problem)
                .evidence(format!("Its replicas have not grown.{causes}"))
                .cost("Writes fail when the volume is full.")
                .next(format!("Free disk space on {} and {}. A volume does not grow during a resync, or beyond 1 TiB.", volume.owner, replication.standby))
                .set_apart(true),
        );
    }
    findings
}

/// The command that starts an unavailable volume from a replica that may be outdated, and its cost.
pub(super) fn promotion(status: &ClusterStatus, volume: &Summary) -> Option<String> {
    let replication = volume.replication.as_ref()?;
    let is_usable = |node: &&String| {
        let mut members = status.members.iter();
        replication.usable.contains(*node)
            && members.any(|member| member.name == **node && is_alive(member))
    };
    let node = [&volume.owner, &replication.standby]
        .into_iter()
        .find(is_usable)?;
    if replication.risk.is_none() && *node == replication.standby {
        return Some(format!("{} is failing over to {node}.", volume.name));
    }
    let cost = promotion_cost(volume, replication, node, status.time);
    Some(format!(
        "To start from the replica on {node} instead of waiting, run `swarmer volume promote {} {node}`. {cost}",
        volume.name
    ))
}
