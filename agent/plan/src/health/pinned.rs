//! Findings about pinned volumes: lost owners, failed backups, and services that endanger the data.

use std::time::Duration;

use swarmer_core::model::{ClusterStatus, Finding, FindingCode, FindingSubject};

use super::backups::with_cause;
use super::{list_of, replication, servers};
use crate::facts;
use crate::volumes::{BlockedCode, CopiedDirectory, Summary, VolumeJobKind, backup_health, pinned};

const HOUR: Duration = Duration::from_hours(1);

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut of_pins = status.fact(facts::PIN_FINDINGS).unwrap_or_default();
    for volume in pinned(status) {
        if CopiedDirectory::of(status, &volume).is_some() {
            // The finding about the copy has the same cause, and better advice.
            of_pins.retain(|other| {
                other.code != FindingCode::VolumeReplaced || other.subject != subject(&volume)
            });
        }
        findings.extend(replication::stuck(status, &volume));
        match unusable(status, &volume) {
            Some(finding) => findings.push(finding),
            None => {
                findings.extend(uncopied(status, &volume));
                findings.extend(replication::findings(status, &volume));
            }
        }
        // An operator's request is not retried, so its failure is reported for an hour.
        let failures = volume.failures.iter().filter(|(kind, failure)| {
            **kind != VolumeJobKind::Backup && status.time - failure.time < HOUR
        });
        for (kind, failure) in failures {
            let problem = format!("was not {}", kind.participle());
            let finding = Finding::warns(failure_code(*kind), subject(&volume), problem);
            findings.push(with_cause(finding, failure, status.time));
        }
        if !volume.misuse.is_empty() {
            let finding = Finding::warns(FindingCode::VolumeUsedUnsafely, subject(&volume), "is used unsafely")
                .evidence(format!("{}.", volume.misuse.join("; ")))
                .cost("Data can be lost or corrupted if a task starts without the volume, or if two tasks write to it at once.");
            findings.push(finding);
        }
    }
    findings.extend(of_pins);
    findings
}

pub(super) fn subject(volume: &Summary) -> FindingSubject {
    FindingSubject::Volume(volume.name.clone())
}

fn failure_code(kind: VolumeJobKind) -> FindingCode {
    match kind {
        VolumeJobKind::Pin => FindingCode::VolumePinFailed,
        VolumeJobKind::Move => FindingCode::VolumeMoveFailed,
        VolumeJobKind::Backup => FindingCode::VolumeBackupFailed,
        VolumeJobKind::Restore => FindingCode::VolumeRestoreFailed,
        VolumeJobKind::Cleanup => FindingCode::VolumeCleanupFailed,
        VolumeJobKind::Replicate => FindingCode::VolumeReplicationFailed,
    }
}

fn unusable(status: &ClusterStatus, volume: &Summary) -> Option<Finding> {
    let name = &volume.name;
    let owner = &volume.owner;
    let member = volume.node.and_then(|node| status.member(node));
    let waits = volume.blocked.as_ref();
    let waits = waits.filter(|_| volume.blocked_code == Some(BlockedCode::AwaitsRestore));
    if member.is_none() && (waits.is_some() || volume.doing == Some(VolumeJobKind::Restore)) {
        let why = waits.map_or_default(|why| format!("{why}."));
        let finding = Finding::fails(
            FindingCode::VolumeAwaitsRestore,
            subject(volume),
            "has not been restored yet",
        )
        .evidence(why);
        return Some(finding.cost("Its services start when the volume has its data."));
    }
    let mut finding = match (member, &volume.blocked) {
        (Some(member), _) if member.is_unreachable() => Finding::fails(
            FindingCode::VolumeNodeUnreachable,
            subject(volume),
            format!("is unavailable: node {owner} is unreachable"),
        )
        .since(Duration::from_millis(member.since))
        .caused_by(&servers::unreachable(status, member)),
        (None, _) if volume.node.is_some() => Finding::fails(
            FindingCode::VolumeNodeLeft,
            subject(volume),
            format!("was on {owner}, which has left the cluster"),
        ),
        (_, Some(why)) => {
            Finding::fails(FindingCode::VolumeBlocked, subject(volume), "can't be used")
                .evidence(format!("{why}."))
        }
        _ => return None,
    };
    if !volume.services.is_empty() {
        let services = list_of(&volume.services);
        finding.cost = format!("No task of {services} can start without the volume.");
    }
    // The node runs, so the evidence names the cause and the remedy.
    let is_blocked = finding.code == FindingCode::VolumeBlocked && member.is_some();
    if is_blocked && volume.is_rolled_back {
        return Some(finding.next(
            "Choose between the backup and the older data. Neither choice deletes the other.",
        ));
    }
    if is_blocked && let Some(copy) = CopiedDirectory::of(status, volume) {
        let evidence = format!(
            "Its directory on {owner} was replaced by a copy. {}",
            copy.describe(volume, status.time)
        );
        let accept = format!("To use the copies on {owner}, run `swarmer volume accept {owner}`.");
        let next = if copy.is_outdated(volume) {
            format!("{} {accept}", volume.loss(status.time))
        } else {
            accept
        };
        return Some(finding.evidence(evidence).next(next));
    }
    if let Some(promotion) = replication::promotion(status, volume) {
        return Some(finding.next(promotion));
    }
    let health = backup_health(status).remove(name).unwrap_or_default();
    let loss = match &volume.newest {
        Some(newest) if health.incomplete.contains(&newest.time) => format!(
            "The newest backup of {name} is incomplete. `swarmer volume restore {name}` restores the newest complete one, if there is one."
        ),
        _ => volume.loss(status.time),
    };
    let replication = volume.replication.as_ref();
    let has_replica = replication.is_some_and(|replication| replication.has_files);
    Some(match (volume.node, &volume.newest) {
        (None, _) => finding.set_apart(true),
        _ if is_blocked && has_replica => finding.next(format!(
            "The replica is still on {owner}, and the services start when the cause is fixed. `journalctl -u swarmer-replication` there has details."
        )),
        // The finding about the unreachable node has the steps.
        _ if finding.cause.is_some() => finding.next(loss),
        (_, Some(_)) => finding.steps([
            format!("If possible, start node {owner} again with its original disk."),
            loss,
        ]),
        (_, None) => finding.steps([
            format!("Start node {owner} again with its original disk. {loss}"),
            format!("To abandon the data, run `swarmer volume forget {name}`."),
        ]),
    })
}

fn uncopied(status: &ClusterStatus, volume: &Summary) -> Option<Finding> {
    let failure = volume.failures.get(&VolumeJobKind::Backup);
    let finding = match (volume.is_overdue(status.time), failure) {
        (true, _) => Finding::fails(
            FindingCode::VolumeBackupOverdue,
            subject(volume),
            "is overdue for a backup",
        )
        .set_apart(true),
        (false, Some(_)) => Finding::warns(
            FindingCode::VolumeBackupFailed,
            subject(volume),
            "was not backed up",
        ),
        (false, None) => return None,
    };
    let why = failure.map(|failure| format!("{}.", failure.why));
    let next = format!("Run `swarmer volume backup {}` to try again.", volume.name);
    let finding = finding.evidence(why.unwrap_or_default()).next(next);
    Some(finding.cost(volume.loss(status.time)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmer_core::model::MemberSummary;

    use super::*;
    use crate::volumes::COPIED_VOLUMES;

    #[test]
    fn a_restore_is_advised_only_if_the_copy_of_a_directory_is_older_than_the_backup() {
        for (mark, counter, newest_write, advises_restore) in [
            (7, 5, Some(900), false),
            (7, 4, Some(900), true),
            (6, 50, Some(900), true),
            (7, 5, None, true),
        ] {
            let mut owner = MemberSummary {
                name: "s1".into(),
                status: "alive".into(),
                ..MemberSummary::default()
            };
            let copies = json!({ "db": { "mark": mark, "backup_counter": counter, "bytes": 9, "newest_write": newest_write } });
            owner
                .report
                .insert(COPIED_VOLUMES.key.into(), copies.to_string());
            let volume = json!({
                "name": "db", "home": "s1", "node": owner.id, "blocked": "replaced", "backup_counter": { "mark": 7, "number": 5 }, "bytes": 9,
                "newest": { "time": 500, "snapshot": "a", "paused": 0, "asked": false },
            });
            let status = ClusterStatus {
                members: vec![owner],
                ..ClusterStatus::default()
            };
            let volume = serde_json::from_value(volume).unwrap();
            let next = unusable(&status, &volume).unwrap().next;
            assert!(next.contains("volume accept s1"), "{next}");
            assert_eq!(next.contains("volume restore"), advises_restore, "{next}");
        }
    }
}
