//! Servers that lack copies of the registry's images, and a bucket that does.

use super::is_alive;
use crate::model::{ClusterStatus, Finding, MemberSummary, facts};

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let alive = status.members.iter().filter(|member| is_alive(member));
    let servers = alive.filter_map(|member| {
        let missing = member.report.get(facts::IMAGES_MISSING)?;
        Some((member, missing.as_str()))
    });
    let (whole, lacking): (Vec<_>, Vec<_>) = servers.partition(|(_, missing)| *missing == "0");
    let lacking = lacking.into_iter();
    let mut findings: Vec<Finding> = lacking
        .map(|(server, missing)| {
            let finding = copies(status, server, missing);
            match whole.is_empty() {
                true => finding.next("If this warning persists, the missing images are not on any server: push them again, or remove them with `swarmer registry rm`."),
                false => finding.cost("An image that is stored on only one server is lost if that server fails."),
            }
        })
        .collect();
    findings.extend(bucket(status));
    findings
}

fn copies(status: &ClusterStatus, server: &MemberSummary, missing: &str) -> Finding {
    let finding = Finding::fails(&server.name, "does not have all images yet");
    let Some(since) = server.number::<u64>(facts::IMAGES_MISSING_SINCE) else {
        return finding.evidence("The server is still checking which images it has to replicate.");
    };
    let bytes: u64 = server.number(facts::IMAGES_MISSING_BYTES).unwrap_or(0);
    let mib = bytes.div_ceil(1 << 20);
    finding
        .since(status.time.saturating_sub(since))
        .evidence(format!(
            "The server still has to replicate {missing} layers and manifests, {mib} MiB."
        ))
}

fn bucket(status: &ClusterStatus) -> Option<Finding> {
    let leader = status.members.iter().find(|member| member.leader)?;
    let why = leader.reported(facts::IMAGES_BUCKET);
    let finding = Finding::warns("the registry's bucket", "is missing some images");
    (!why.is_empty()).then(|| {
        finding
            .evidence(why)
            .cost("These images are stored only on the servers' disks.")
    })
}
