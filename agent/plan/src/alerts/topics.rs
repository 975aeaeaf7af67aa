//! The topic and level under which a finding's incident is stored.
//!
//! The keys that 0.3.0 stored came from the wording. Those findings keep their keys, so that an incident stays open
//! during an upgrade or a downgrade. A newer finding needs no entry here: its code is its topic.

use swarmer_core::model::{Finding, Severity};

use super::message::sentence;
use super::problems::{AVAILABILITY, JOB, Level, SERVICE, VOTERS};
use crate::codes::*;

const DISK: &str = "has MiB left";

/// The findings that share a topic, or whose level is not their severity. Failed backups and renewals are failures
/// here, although status only warns.
const LEVELS: &[(&str, &str, Level)] = &[
    (NODE_PAUSED, AVAILABILITY, Level::Warning),
    (NODE_IMAGES_MISSING, AVAILABILITY, Level::Failure),
    (NODE_NOT_IN_SWARM_YET, AVAILABILITY, Level::Failure),
    (NODE_NOT_MANAGER_YET, AVAILABILITY, Level::Failure),
    (NODE_RESTARTING, AVAILABILITY, Level::Failure),
    (NODE_STARTING, AVAILABILITY, Level::Failure),
    (NODE_FLAPPING, AVAILABILITY, Level::Outage),
    (NODE_UNREACHABLE, AVAILABILITY, Level::Outage),
    (WORKERS_UNREACHABLE, AVAILABILITY, Level::Outage),
    (OFFSITE_FAILED, "backup", Level::Failure),
    (OFFSITE_LATE, "backup", Level::Failure),
    (VOLUME_BACKUP_FAILED, "backup", Level::Failure),
    (OFFSITE_TAKEN_OVER, "backup", Level::Outage),
    (VOLUME_BACKUP_OVERDUE, "backup", Level::Outage),
    (OFFSITE_DAMAGED, "damage", Level::Failure),
    (REPOSITORY_DAMAGED, "damage", Level::Failure),
    (JOB_FAILED, JOB, Level::Failure),
    (NODE_CERTIFICATE_EXPIRING, "renewal", Level::Failure),
    (NODE_CERTIFICATE_EXPIRED, "renewal", Level::Outage),
    (SERVICE_CHECKS_FAILING, SERVICE, Level::Warning),
    (SERVICE_NOT_ANSWERING, SERVICE, Level::Warning),
    (SERVICE_TASKS_MISSING, SERVICE, Level::Failure),
    (SERVICE_DOWN, SERVICE, Level::Outage),
    (SERVICE_NO_TASKS, SERVICE, Level::Outage),
    (VOTERS_MISSING, VOTERS, Level::Failure),
];

/// The same for the findings that 0.3.0 does not have. They share the topics of older findings.
const NEWER_LEVELS: &[(&str, &str, Level)] = &[
    (NODE_DISK_FILLING, DISK, Level::Failure),
    (NODE_DISK_FULL, DISK, Level::Outage),
    (SERVICE_CRASH_LOOP, SERVICE, Level::Failure),
    (SERVICE_REQUESTS_FAILING, SERVICE, Level::Outage),
];

/// The topics of the other findings of 0.3.0. They are stored, so they do not follow a new wording.
const TOPICS: &[(&str, &str)] = &[
    (ALERT_TARGET_FAILED, "does not accept"),
    (CA_NOT_VALID_YET, "is not valid"),
    (CLUSTER_NO_LEADER, "has no leader"),
    (CLUSTER_RECOVERED_ELSEWHERE, "was recovered on"),
    (ENGINE_IN_OLD_SWARM, "has an engine"),
    (ENGINE_NOT_ANSWERING, "has a Docker"),
    (ENGINE_OUTSIDE_SWARM, "has an engine"),
    (HEARTBEAT_FAILED, "does not reach"),
    (JOB_INVALID, "cannot be scheduled"),
    (JOB_SKIPPING_RUNS, "is skipping its"),
    (NODE_CLOCK_WRONG, "has a clock"),
    (NODE_CONTAINER_DNS_WRONG, "does not give"),
    (NODE_DISK_LOW, DISK),
    (NODE_DNS_NOT_LISTENING, "does not answer"),
    (NODE_FIREWALL_BLOCKS_CONTAINERS, "has a firewall"),
    (NODE_FIREWALL_BLOCKS_SWARM, "has a firewall"),
    (NODE_FIREWALL_FAILED, "cannot apply its"),
    (NODE_HOST_DNS_WRONG, "cannot resolve"),
    (NODE_LEAVING, "is leaving the"),
    (NODE_NOT_MEMBER, "is not a"),
    (NODE_SWARM_PORT_UNREACHABLE, "cannot be reached"),
    (OFFSITE_INCOMPLETE, "is incomplete"),
    (OFFSITE_MAINTENANCE_FAILED, "could not be"),
    (OFFSITE_REPAIRED, "was damaged and"),
    (OFFSITE_SWARM_LOCKED, "cannot include the"),
    (OLD_SERVERS_RUNNING, "was recovered without"),
    (PROXY_CANNOT_FORWARD, "cannot forward requests"),
    (PROXY_PORT_UNAVAILABLE, "cannot open port"),
    (PROXY_STOPPED, "does not serve"),
    (PROXY_UNREACHABLE, "cannot be reached"),
    (REGISTRY_BUCKET_INCOMPLETE, "is missing some"),
    (REGISTRY_IMAGES_LOST, "has lost images"),
    (REGISTRY_SINGLE_REPLICA, "stores backups and"),
    (REPOSITORY_CHECK_FAILED, "could not be"),
    (REPOSITORY_CLEANUP_FAILED, "could not be"),
    (REPOSITORY_REPAIRED, "was damaged and"),
    (SERVICE_STRANDED, "has no running"),
    (STORAGE_LIMIT_NEAR, "has used of"),
    (SWARM_ADDRESS_OUTDATED, "is listed in"),
    (SWARM_LOCKED, "has locked managers"),
    (SWARM_NETWORKS_OVERLAP, "has networks that"),
    (SWARM_NO_LEADER, "has no leader"),
    (SWARM_SNAPSHOT_MISSING, "has no snapshot"),
    (SWARM_SNAPSHOT_OUTDATED, "has changed since"),
    (SWARM_SNAPSHOT_SINGLE, "has its latest"),
    (VOLUME_ANONYMOUS, "is in an"),
    (VOLUME_AWAITS_RESTORE, "has not been"),
    (VOLUME_BACKUPS_THINNED, "has fewer backups"),
    (VOLUME_BLOCKED, "be used"),
    (VOLUME_CLEANUP_FAILED, "was not cleaned"),
    (VOLUME_CONFLICT, "is pinned to"),
    (VOLUME_EXCLUDES_MOUNT, "does not contain"),
    (VOLUME_MOVE_FAILED, "was not moved"),
    (VOLUME_NODE_LEFT, "was on which"),
    (VOLUME_NODE_UNREACHABLE, "is unavailable"),
    (VOLUME_NOT_MOUNTED, "is not mounted"),
    (VOLUME_NOT_PINNED, "is on one"),
    (VOLUME_PIN_FAILED, "was not pinned"),
    (VOLUME_REPLACED, "was replaced on"),
    (VOLUME_RESTORE_FAILED, "was not restored"),
    (VOLUME_SHRUNK, "has suddenly shrunk"),
    (VOLUME_STRAY_TASK, "is on but"),
    (VOLUME_USED_UNSAFELY, "is used unsafely"),
    (VOLUMES_AWAIT_UPGRADE, "are not fully"),
];

/// The stored topics of these findings depend on an address, a node's name or a label's error, so they still come from
/// the wording.
const BY_WORDING: [&str; 3] = [NODE_RUNS_TWICE, PROXY_SITE_PROBLEM, SERVICE_WITHOUT_DATA];

pub(super) fn topic_and_level(finding: &Finding) -> (String, Level) {
    let code = finding.code.as_str();
    let mut levels = LEVELS.iter().chain(NEWER_LEVELS);
    let listed = levels.find(|(listed, ..)| *listed == code);
    if let Some((_, topic, level)) = listed {
        return ((*topic).to_owned(), *level);
    }
    let topic = match TOPICS.iter().find(|(listed, _)| *listed == code) {
        Some((_, topic)) => (*topic).to_owned(),
        None if code.is_empty() || BY_WORDING.contains(&code) => first_words(&finding.problem),
        None => sentence(code),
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
            if !BY_WORDING.contains(&code) {
                finding["problem"] = "is down in other words".into();
                assert_eq!(key(finding), expected, "reworded: {line}");
            }
            seen.push(code);
        }
        let listed = LEVELS.iter().map(|row| row.0);
        for code in listed.chain(TOPICS.iter().map(|row| row.0)) {
            assert!(seen.contains(&code), "{code} is not in released_keys.txt");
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
            cluster.status.time += 1000;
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
