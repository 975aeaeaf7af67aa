//! Findings about the replicas of images: servers or a bucket that lack some, and what a recovery has lost.

use swarmer_core::model::{ClusterStatus, Finding, FindingCode, FindingSubject, MemberSummary};

use super::{alive, leader};
use crate::facts;

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let servers =
        alive(status).filter(|member| member.report.contains_key(facts::IMAGES_MISSING.key));
    let (complete, lacking): (Vec<_>, Vec<_>) =
        servers.partition(|server| server.fact(facts::IMAGES_MISSING) == Some(0));
    let cost = "An image that is stored on only one server is lost if that server fails.";
    let next = "If this persists, the missing images are not on any server: push them again, or remove them with `swarmer registry rm`.";
    let lacking = lacking.into_iter().map(|server| copies(status, server));
    let mut findings: Vec<Finding> = if complete.is_empty() {
        lacking.map(|finding| finding.next(next)).collect()
    } else {
        lacking.map(|finding| finding.cost(cost)).collect()
    };
    findings.extend(status.members.iter().filter_map(refused_leave));
    findings.extend(bucket(status));
    findings.extend(after_recovery(status));
    findings
}

fn refused_leave(server: &MemberSummary) -> Option<Finding> {
    let why = server
        .fact(facts::IMAGES_NOT_HANDED_OVER)
        .filter(|why| !why.is_empty())?;
    let name = server.name.as_str();
    let finding = Finding::warns(
        FindingCode::NodeKeepsImages,
        name,
        "has not left, because it may have the only copy of an image or a volume backup",
    )
    .evidence(format!("The other servers could not store a copy: {why}."))
    .next(format!("Fix that, and run `swarmer leave {name}` again. To accept the loss instead, add --force images."));
    Some(finding)
}

/// These are warnings, because waiting does not bring lost images back, and nodes must be able to join meanwhile.
fn after_recovery(status: &ClusterStatus) -> Vec<Finding> {
    let Some(leader) = leader(status) else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    if leader.reported(facts::SINGLE_REPLICA) && status.expect != Some(1) {
        findings.push(
            Finding::warns(
                FindingCode::RegistrySingleReplica,
                FindingSubject::Cluster,
                "stores images, backups and deploys on only one server",
            )
            .evidence("No second server has joined since the cluster was recovered.")
            .cost(format!("They are lost if {} is lost.", leader.name))
            .next("Start another server."),
        );
    }
    let lost = leader.reported(facts::IMAGES_LOST);
    if !lost.is_empty() {
        findings.push(
            Finding::warns(
                FindingCode::RegistryImagesLost,
                "the registry",
                "has lost images",
            )
            .evidence(format!("No server has all layers of {lost}."))
            .cost("Nodes cannot pull these images.")
            .next("Push them again, or remove them with `swarmer registry rm`."),
        );
    }
    findings
}

fn copies(status: &ClusterStatus, server: &MemberSummary) -> Finding {
    let finding = Finding::fails(
        FindingCode::NodeImagesMissing,
        &server.name,
        "does not have all images yet",
    );
    let Some(since) = server.fact(facts::IMAGES_MISSING_SINCE) else {
        return finding.evidence("The server is still checking which images it has to replicate.");
    };
    let missing = server.reported(facts::IMAGES_MISSING);
    let mib = server
        .reported(facts::IMAGES_MISSING_BYTES)
        .div_ceil(1 << 20);
    finding.since(status.time - since).evidence(format!(
        "The server still has to replicate {missing} layers and manifests, {mib} MiB."
    ))
}

fn bucket(status: &ClusterStatus) -> Option<Finding> {
    let why = leader(status)?.reported(facts::IMAGES_BUCKET);
    let finding = Finding::warns(
        FindingCode::RegistryBucketIncomplete,
        "the registry's bucket",
        "is missing some images",
    );
    (!why.is_empty()).then(|| {
        finding
            .evidence(why)
            .cost("New images are stored only on the servers' disks, and those of an earlier cluster may be unavailable.")
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{report, whole};
    use super::super::{findings, upgrade_blockers};
    use super::*;

    #[test]
    fn lost_images_and_a_single_replica_are_only_warnings() {
        let mut status = whole();
        status.members[0].leader = true;
        report(&mut status.members[0], facts::SINGLE_REPLICA, "true");
        report(&mut status.members[0], facts::IMAGES_LOST, "shop:2");
        status.findings = findings(&status);
        assert_eq!(
            (status.findings.len(), upgrade_blockers(&status).len()),
            (2, 0)
        );
        assert!(status.findings[1].evidence.contains("shop:2"));
        status.expect = Some(1);
        assert_eq!(after_recovery(&status).len(), 1);
    }
}
