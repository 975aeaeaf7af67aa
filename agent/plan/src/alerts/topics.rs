//! The topic and level under which a finding's incident is stored.
//!
//! The keys that 0.3.0 stored came from the wording. Those findings keep their keys, so that an incident stays open
//! during an upgrade or a downgrade. A newer finding needs no entry here: its code is its topic.

use swarmer_core::model::{Finding, FindingCode, Severity};

use super::message::sentence;
use super::problems::{AVAILABILITY, JOB, Level, SERVICE, VOTERS};

const DISK: &str = "has MiB left";

/// The findings that share a topic, or whose level is not their severity. Failed backups and renewals are failures
/// here, although status only warns.
const LEVELS: &[(FindingCode, &str, Level)] = &[
    (FindingCode::NodePaused, AVAILABILITY, Level::Warning),
    (FindingCode::NodeImagesMissing, AVAILABILITY, Level::Failure),
    (FindingCode::NodeNotInSwarmYet, AVAILABILITY, Level::Failure),
    (FindingCode::NodeNotManagerYet, AVAILABILITY, Level::Failure),
    (FindingCode::NodeRestarting, AVAILABILITY, Level::Failure),
    (FindingCode::NodeStarting, AVAILABILITY, Level::Failure),
    (FindingCode::NodeFlapping, AVAILABILITY, Level::Outage),
    (FindingCode::NodeUnreachable, AVAILABILITY, Level::Outage),
    (FindingCode::WorkersUnreachable, AVAILABILITY, Level::Outage),
    (FindingCode::OffsiteFailed, "backup", Level::Failure),
    (FindingCode::OffsiteLate, "backup", Level::Failure),
    (FindingCode::VolumeBackupFailed, "backup", Level::Failure),
    (FindingCode::OffsiteTakenOver, "backup", Level::Outage),
    (FindingCode::VolumeBackupOverdue, "backup", Level::Outage),
    (FindingCode::OffsiteDamaged, "damage", Level::Failure),
    (FindingCode::RepositoryDamaged, "damage", Level::Failure),
    (FindingCode::JobFailed, JOB, Level::Failure),
    (
        FindingCode::NodeCertificateExpiring,
        "renewal",
        Level::Failure,
    ),
    (
        FindingCode::NodeCertificateExpired,
        "renewal",
        Level::Outage,
    ),
    (FindingCode::ServiceChecksFailing, SERVICE, Level::Warning),
    (FindingCode::ServiceNotAnswering, SERVICE, Level::Warning),
    (FindingCode::ServiceTasksMissing, SERVICE, Level::Failure),
    (FindingCode::ServiceDown, SERVICE, Level::Outage),
    (FindingCode::ServiceNoTasks, SERVICE, Level::Outage),
    (FindingCode::VotersMissing, VOTERS, Level::Failure),
];

/// The same for the findings that 0.3.0 does not have. They share the topics of older findings.
const NEWER_LEVELS: &[(FindingCode, &str, Level)] = &[
    (FindingCode::NodeDiskFilling, DISK, Level::Failure),
    (FindingCode::NodeDiskFull, DISK, Level::Outage),
    (FindingCode::ServiceCrashLoop, SERVICE, Level::Failure),
    (FindingCode::ServiceRequestsFailing, SERVICE, Level::Outage),
];

/// The topics of the other findings of 0.3.0. They are stored, so they do not follow a new wording.
const TOPICS: &[(FindingCode, &str)] = &[
    (FindingCode::AlertTargetFailed, "does not accept"),
    (FindingCode::CaNotValidYet, "is not valid"),
    (FindingCode::ClusterNoLeader, "has no leader"),
    (FindingCode::ClusterRecoveredElsewhere, "was recovered on"),
    (FindingCode::EngineInOldSwarm, "has an engine"),
    (FindingCode::EngineNotAnswering, "has a Docker"),
    (FindingCode::EngineOutsideSwarm, "has an engine"),
    (FindingCode::HeartbeatFailed, "does not reach"),
    (FindingCode::JobInvalid, "cannot be scheduled"),
    (FindingCode::JobSkippingRuns, "is skipping its"),
    (FindingCode::NodeClockWrong, "has a clock"),
    (FindingCode::NodeContainerDnsWrong, "does not give"),
    (FindingCode::NodeDiskLow, DISK),
    (FindingCode::NodeDnsNotListening, "does not answer"),
    (FindingCode::NodeFirewallBlocksContainers, "has a firewall"),
    (FindingCode::NodeFirewallBlocksSwarm, "has a firewall"),
    (FindingCode::NodeFirewallFailed, "cannot apply its"),
    (FindingCode::NodeHostDnsWrong, "cannot resolve"),
    (FindingCode::NodeLeaving, "is leaving the"),
    (FindingCode::NodeNotMember, "is not a"),
    (FindingCode::NodeSwarmPortUnreachable, "cannot be reached"),
    (FindingCode::OffsiteIncomplete, "is incomplete"),
    (FindingCode::OffsiteMaintenanceFailed, "could not be"),
    (FindingCode::OffsiteRepaired, "was damaged and"),
    (FindingCode::OffsiteSwarmLocked, "cannot include the"),
    (FindingCode::OldServersRunning, "was recovered without"),
    (FindingCode::ProxyCannotForward, "cannot forward requests"),
    (FindingCode::ProxyPortUnavailable, "cannot open port"),
    (FindingCode::ProxyStopped, "does not serve"),
    (FindingCode::ProxyUnreachable, "cannot be reached"),
    (FindingCode::RegistryBucketIncomplete, "is missing some"),
    (FindingCode::RegistryImagesLost, "has lost images"),
    (FindingCode::RegistrySingleReplica, "stores backups and"),
    (FindingCode::RepositoryCheckFailed, "could not be"),
    (FindingCode::RepositoryCleanupFailed, "could not be"),
    (FindingCode::RepositoryRepaired, "was damaged and"),
    (FindingCode::ServiceStranded, "has no running"),
    (FindingCode::StorageLimitNear, "has used of"),
    (FindingCode::SwarmAddressOutdated, "is listed in"),
    (FindingCode::SwarmLocked, "has locked managers"),
    (FindingCode::SwarmNetworksOverlap, "has networks that"),
    (FindingCode::SwarmNoLeader, "has no leader"),
    (FindingCode::SwarmSnapshotMissing, "has no snapshot"),
    (FindingCode::SwarmSnapshotOutdated, "has changed since"),
    (FindingCode::SwarmSnapshotSingle, "has its latest"),
    (FindingCode::VolumeAnonymous, "is in an"),
    (FindingCode::VolumeAwaitsRestore, "has not been"),
    (FindingCode::VolumeBackupsThinned, "has fewer backups"),
    (FindingCode::VolumeBlocked, "be used"),
    (FindingCode::VolumeCleanupFailed, "was not cleaned"),
    (FindingCode::VolumeConflict, "is pinned to"),
    (FindingCode::VolumeExcludesMount, "does not contain"),
    (FindingCode::VolumeMoveFailed, "was not moved"),
    (FindingCode::VolumeNodeLeft, "was on which"),
    (FindingCode::VolumeNodeUnreachable, "is unavailable"),
    (FindingCode::VolumeNotMounted, "is not mounted"),
    (FindingCode::VolumeNotPinned, "is on one"),
    (FindingCode::VolumePinFailed, "was not pinned"),
    (FindingCode::VolumeReplaced, "was replaced on"),
    (FindingCode::VolumeRestoreFailed, "was not restored"),
    (FindingCode::VolumeShrunk, "has suddenly shrunk"),
    (FindingCode::VolumeStrayTask, "is on but"),
    (FindingCode::VolumeUsedUnsafely, "is used unsafely"),
    (FindingCode::VolumesAwaitUpgrade, "are not fully"),
];

/// The stored topics of these findings depend on an address, a node's name or a label's error, so they still come from
/// the wording.
const BY_WORDING: [FindingCode; 3] = [
    FindingCode::NodeRunsTwice,
    FindingCode::ProxySiteProblem,
    FindingCode::ServiceWithoutData,
];

pub(super) fn topic_and_level(finding: &Finding) -> (String, Level) {
    let code = &finding.code;
    let listed = LEVELS
        .iter()
        .chain(NEWER_LEVELS)
        .find(|(listed, ..)| listed == code);
    if let Some((_, topic, level)) = listed {
        return ((*topic).to_owned(), *level);
    }
    let topic = match TOPICS.iter().find(|(listed, _)| listed == code) {
        Some((_, topic)) => (*topic).to_owned(),
        None if code.is_empty() || BY_WORDING.contains(code) => first_words(&finding.problem),
        None => sentence(code.as_str()),
    };
    match finding.severity {
        Severity::Fails => (topic, Level::Failure),
        Severity::Warns => (topic, Level::Warning),
    }
}

/// The first three words, without the numbers and error messages that change while a problem lasts.
fn first_words(problem: &str) -> String {
    let words = problem.split(':').next().unwrap_or_default().split(' ');
    let words = words.filter(|word| word.chars().all(char::is_alphabetic));
    sentence(&words.take(3).collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::{Value, json};

    use super::super::problems::Key;
    use super::super::test_cluster::TestCluster;
    use super::super::{Observation, formats};
    use super::*;

    fn key(finding: Value) -> String {
        Key::of(&serde_json::from_value(finding).unwrap()).text()
    }

    #[test]
    fn released_findings_keep_their_keys_in_any_wording() {
        let mut seen = Vec::new();
        for line in include_str!("released_keys.txt").lines().skip(1) {
            let [code, severity, problem, expected] = line.split(" | ").collect::<Vec<_>>()[..]
            else {
                panic!("{line}");
            };
            let mut finding =
                json!({ "code": code, "severity": severity, "subject": "x", "problem": problem });
            assert_eq!(key(finding.clone()), expected, "{line}");
            let code = FindingCode::from(code.to_owned());
            if !BY_WORDING.contains(&code) {
                finding["problem"] = "is down in other words".into();
                assert_eq!(key(finding), expected, "reworded: {line}");
            }
            seen.push(code);
        }
        let listed = LEVELS.iter().map(|row| &row.0);
        for code in listed.chain(TOPICS.iter().map(|row| &row.0)) {
            assert!(seen.contains(code), "{code} is not in released_keys.txt");
        }
    }

    #[test]
    fn an_unknown_code_is_its_own_topic() {
        let finding = json!({ "code": "node_too_hot", "severity": "warns", "subject": "w1", "problem": "is down" });
        assert_eq!(key(finding), "0/node_too_hot/w1");
    }

    #[test]
    fn a_finding_without_a_code_is_read_and_gets_its_topic_from_the_wording() {
        let finding =
            json!({ "severity": "fails", "subject": "w1", "problem": "is too hot: 90 C" });
        assert_eq!(key(finding), "1/is too hot/w1");
    }

    #[test]
    fn a_default_target_hears_of_a_filling_disk_and_again_when_it_is_full() {
        let mut cluster = TestCluster::new();
        cluster.report_free_space("w1", 15_000_000_000);
        assert_eq!(cluster.run(60), ["w1 has 14305 MiB left on its disk"]);
        cluster.report_free_space("w1", 0);
        assert_eq!(cluster.run(60), ["w1 has 0 MiB left on its disk"]);
    }

    /// Observes the cluster for a minute with changed findings, and returns the webhook requests.
    fn webhooks(cluster: &mut TestCluster, change: fn(&mut Finding)) -> Vec<Value> {
        for _ in 0..60 {
            let targets = cluster.observation().targets;
            cluster.status.findings.iter_mut().for_each(change);
            let mut seen = Observation::of_status(&cluster.status);
            seen.targets = targets;
            cluster.alerts.observe(&seen);
            cluster.status.time += Duration::from_secs(1);
        }
        let waiting = cluster.alerts.outbox.waiting_for("ops");
        let bodies =
            waiting.map(|message| serde_json::from_str(&formats::webhook(message)).unwrap());
        let bodies = bodies.collect();
        cluster.receive("ops");
        bodies
    }

    #[test]
    fn an_incident_stays_open_through_a_rewording() {
        let mut cluster = TestCluster::new();
        cluster.set_status("w1", "failed");
        let firing = webhooks(&mut cluster, |_| {});
        let reworded = webhooks(&mut cluster, |finding| {
            finding.problem = "does not respond".to_owned();
        });
        assert_eq!(reworded, Vec::<Value>::new());
        cluster.set_status("w1", "alive");
        let resolved = webhooks(&mut cluster, |_| {});
        assert_eq!((firing.len(), resolved.len()), (1, 1));
        assert_eq!(firing[0]["incident"], resolved[0]["incident"]);
        assert_eq!(firing[0]["code"], "node_unreachable");
        assert_eq!(resolved[0]["code"], "node_unreachable");
    }
}
