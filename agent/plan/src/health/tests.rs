use crate::facts;
use crate::services::failures::SERVICES_FAIL;
use crate::volumes::local::LOCAL_VOLUMES;
use swarmer_core::model::{
    Amount, Amounts, Fact, FailingInstance, FailingService, SwarmSummary, UnixMillis,
};

use super::*;

const NOW: u64 = 1_000_000_000_000;

fn member(name: &str, role: &str) -> MemberSummary {
    let engine = if role == "server" {
        "manager"
    } else {
        "worker"
    };
    let report = [
        (facts::ENGINE_ROLE.key, engine),
        (facts::CLOCK_OFFSET.key, "12"),
        (facts::DISK_FREE.key, "50000000000"),
        (facts::DISK_SIZE.key, "100000000000"),
        (facts::CERTIFICATE_EXPIRES.key, "1000200000"),
        (facts::SWARM_COPY.key, "d"),
    ];
    MemberSummary {
        name: name.into(),
        role: role.into(),
        status: "alive".into(),
        health: Some("passing".into()),
        voter: role == "server",
        report: report.map(|(key, value)| (key.into(), value.into())).into(),
        ..MemberSummary::default()
    }
}

pub(super) fn whole() -> ClusterStatus {
    ClusterStatus {
        cluster: Some("c".into()),
        node: "s1".into(),
        expect: Some(3),
        leader: Some("s1".into()),
        voters: ["s1", "s2", "s3"].map(str::to_owned).into(),
        members: vec![
            member("s1", "server"),
            member("s2", "server"),
            member("s3", "server"),
            member("w1", "worker"),
            member("w2", "worker"),
        ],
        swarm: SwarmSummary {
            copy: Some(("d".into(), UnixMillis(NOW - 100_000))),
            ..SwarmSummary::default()
        },
        limits: Amounts::LIMITS,
        time: UnixMillis(NOW),
        ..ClusterStatus::default()
    }
}

pub(super) fn report<T>(member: &mut MemberSummary, fact: Fact<T>, value: &str) {
    member.report.insert(fact.key.into(), value.into());
}

pub(super) fn fails(service: &str, passing: usize, nodes: &[&str]) -> FailingService {
    let instance = |node: &&str| FailingInstance {
        node: (*node).to_owned(),
        check: "up".to_owned(),
        output: "\nHTTP GET http://10.0.0.4: 503\nfull".to_owned(),
        changed: 0,
    };
    FailingService {
        name: service.to_owned(),
        passing,
        failing: nodes.iter().map(instance).collect(),
    }
}

/// `fails s2: is unreachable`, for each finding.
fn found(change: impl FnOnce(&mut ClusterStatus)) -> Vec<String> {
    let mut status = whole();
    change(&mut status);
    let lines = findings(&status).into_iter().map(|finding| {
        let severity = format!("{:?}", finding.severity).to_lowercase();
        format!("{severity} {}: {}", finding.subject, finding.problem)
    });
    lines.collect()
}

#[test]
fn a_whole_cluster_has_no_findings() {
    assert_eq!(found(|_| {}), [""; 0]);
}

type Change = fn(&mut ClusterStatus);

/// What happens, and what is found.
const CASES: &[(Change, &[&str])] = &[
    (
        |s| s.cluster = None,
        &["fails s1: is not a member of a cluster yet"],
    ),
    (|s| s.leader = None, &["fails the cluster: has no leader"]),
    (
        |s| s.problem = Some("late".into()),
        &["fails the cluster: has no leader"],
    ),
    (
        |s| s.members[1].status = "lapsed".into(),
        &["fails s2: is unreachable"],
    ),
    (
        |s| s.members[4].status = "failed".into(),
        &["fails w2: is unreachable"],
    ),
    (
        |s| {
            report(&mut s.members[0], facts::SWARM_PAUSED, "n2,n4");
            report(&mut s.members[3], facts::SWARM_NODE, "n4");
        },
        &["warns w1: is paused in the Swarm because it was unreachable"],
    ),
    (
        |s| report(&mut s.members[1], facts::SWARM_HIDES, "a_b=10.0.1.0/24"),
        &["warns the Swarm: has networks that overlap with addresses used outside Docker"],
    ),
    (
        |s| s.members[3].status = "leaving".into(),
        &["warns w1: is leaving the cluster"],
    ),
    (|s| s.members[3].health = None, &["fails w1: is starting"]),
    (
        |s| s.members[1].restarting = true,
        &["fails s2: is restarting its agent"],
    ),
    (
        |s| s.members[3].proving = Some(20_000),
        &["fails w1: has been unreachable repeatedly"],
    ),
    // Its successor has not joined yet.
    (
        |s| {
            s.members.remove(2);
            s.voters.pop();
        },
        &["fails the cluster: has 2 of 3 voting servers"],
    ),
    (
        |s| {
            s.members[2].voter = false;
            s.voters.pop();
        },
        &["fails the cluster: has 2 of 3 voting servers"],
    ),
    // After an election: its lease tells soon whether it is there.
    (|s| s.members[1].report.clear(), &[]),
    (
        |s| s.failing = vec![fails("web", 0, &["w1", "w2"])],
        &["fails web: is down: it fails on w1 and w2"],
    ),
    (
        |s| s.failing = vec![fails("web", 2, &["w1"])],
        &["warns web: fails on w1"],
    ),
    (
        |s| report(&mut s.members[3], facts::CA_BEGINS, "1002592000"),
        &["warns the cluster's CA: is not valid yet: it becomes valid in 30 d"],
    ),
    (
        |s| report(&mut s.members[3], facts::CA_BEGINS, "999999999"),
        &[],
    ),
    (
        |s| report(&mut s.members[1], facts::ENGINE_ROLE, "worker"),
        &["fails s2: is not a Swarm manager yet"],
    ),
    (
        |s| report(&mut s.members[4], facts::ENGINE_ROLE, "starting"),
        &["fails w2: is not in the Swarm yet"],
    ),
    (
        |s| report(&mut s.members[4], facts::ENGINE_ROLE, "silent"),
        &["fails w2: has a Docker Engine that does not answer"],
    ),
    (
        |s| {
            for server in &mut s.members[..3] {
                report(server, facts::ENGINE_ROLE, "no-quorum");
            }
        },
        &["fails the Swarm: has no leader"],
    ),
    (
        |s| report(&mut s.members[0], facts::SWARM_LACKS, "web=2/3,api=0/1"),
        &[
            "fails web: has 2 of 3 tasks running",
            "fails api: has 0 of 1 tasks running",
        ],
    ),
    (
        |s| {
            for server in &mut s.members[1..3] {
                report(server, facts::SWARM_COPY, "old");
            }
        },
        &["warns the Swarm: has its latest snapshot on only one server"],
    ),
    (
        |s| s.swarm.copy = None,
        &["warns the Swarm: has no snapshot of its state"],
    ),
    (
        |s| report(&mut s.members[0], facts::SWARM_NOT_COPIED, "999999400000"),
        &["warns the Swarm: has changed since its latest snapshot"],
    ),
    // It may succeed with the next attempt.
    (
        |s| report(&mut s.members[0], facts::SWARM_NOT_COPIED, "999999990000"),
        &[],
    ),
    // It has an old copy, but others have the newest.
    (
        |s| {
            report(&mut s.members[0], facts::SWARM_COPY, "old");
            report(&mut s.members[0], facts::SWARM_NOT_COPIED, "999999400000");
        },
        &[],
    ),
    (
        |s| s.swarm.locked = true,
        &["warns the Swarm: has locked managers"],
    ),
    (
        |s| {
            s.members[1].address = "10.0.0.9".into();
            report(&mut s.members[1], facts::SWARM_NODE, "n2");
            let listed = ("n2".to_owned(), "10.0.0.2:2377".to_owned());
            s.swarm.managers.extend([listed]);
        },
        &["warns s2: is listed in the Swarm at 10.0.0.2, which is not its address"],
    ),
    (
        |s| report(&mut s.members[3], facts::CLOCK_OFFSET, "2592000999"),
        &["fails w1: has a clock that is 30 d ahead"],
    ),
    // The leader's own clock is wrong, so all others seem to be.
    (
        |s| {
            for other in &mut s.members[1..] {
                report(other, facts::CLOCK_OFFSET, "-9000");
            }
        },
        &["warns s1: has a clock that is 9 s ahead"],
    ),
    (
        |s| {
            report(
                &mut s.members[3],
                crate::disks::LOW_DISKS,
                r#"[{"free":1073741824,"total":100000000000}]"#,
            )
        },
        &["warns w1: has 1024 MiB left on its disk"],
    ),
    (
        |s| report(&mut s.members[3], facts::CERTIFICATE_EXPIRES, "999999999"),
        &["fails w1: has an expired certificate"],
    ),
    (
        |s| report(&mut s.members[3], facts::CERTIFICATE_EXPIRES, "1000003600"),
        &["warns w1: has a certificate that expires in 60 min"],
    ),
    (
        |s| s.stored.keys.number = Amounts::LIMITS.keys.number / 5 * 4,
        &["warns the cluster: has used 80 % of its storage limit for keys"],
    ),
    (
        |s| {
            s.stored.services = Amount {
                number: 1,
                bytes: Amounts::LIMITS.services.bytes,
            }
        },
        &["warns the cluster: has used 100 % of its storage limit for services"],
    ),
];

#[test]
fn each_cause_is_one_finding() {
    for (change, expected) in CASES {
        assert_eq!(found(change), *expected);
    }
}

#[test]
fn r12_a_copied_data_folder_is_named_with_both_addresses() {
    let found = found(|status| {
        status.members[1].address = "10.0.0.2".into();
        report(
            &mut status.members[1],
            facts::SECOND_ADDRESS,
            "10.0.0.9:8300",
        );
    });
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].contains("runs twice, at 10.0.0.2 and at 10.0.0.9:8300"));
}

/// What s1, which leads the Swarm, says of its services, then the volumes of s1, w1 and w2.
const VOLUMES: &[([&str; 4], &[&str])] = &[
    (["", "agent=5/agent", "agent=6/agent", "agent=7/agent"], &[]),
    (["db=1", "", "data=5/db", ""], &[]),
    (
        [
            "db=3,web=2,log=1",
            "web=5/web",
            "data=5/db,wal=5/db,log=5/log",
            "",
        ],
        &["warns the data of db and web: is on one machine only"],
    ),
    // It ran on w1 before.
    (
        ["db=3", "", "data=5", "data=6/db"],
        &["fails db: runs on w2 without its data"],
    ),
    (
        ["db=1", "", "data=5", "data=6/db"],
        &["fails db: runs on w2 without its data"],
    ),
    // It was away, and is back.
    (["db=1", "", "data=5/db", "data=6"], &[]),
    // Another container's volume has the same name.
    (["db=1", "data=4/", "data=5/db", ""], &[]),
];

#[test]
fn a_service_that_moved_away_from_its_data_fails() {
    for ([services, s1, w1, w2], expected) in VOLUMES {
        let found = found(|status| {
            report(&mut status.members[0], facts::SWARM_SINGLE, services);
            for (member, volumes) in [(0, s1), (3, w1), (4, w2)] {
                report(&mut status.members[member], LOCAL_VOLUMES, volumes);
            }
        });
        assert_eq!(found, *expected, "{services}; {s1}; {w1}; {w2}");
    }
}

#[test]
fn the_data_on_a_silent_machine_is_remembered() {
    let mut status = whole();
    report(&mut status.members[0], facts::SWARM_SINGLE, "db=3");
    report(&mut status.members[3], LOCAL_VOLUMES, "data=999999000/db");
    report(&mut status.members[4], LOCAL_VOLUMES, "data=999999990/db");
    status.members[3].status = "lapsed".into();
    let findings = findings(&status);
    let problems: Vec<String> = findings.iter().map(ToString::to_string).collect();
    assert_eq!(
        problems,
        ["w1 is unreachable", "db runs on w2 without its data"]
    );
    assert_eq!(findings[1].since, Some(10_000));
    assert!(findings[1].evidence.contains("the data is on w1"));
}

#[test]
fn many_silent_workers_are_one_finding() {
    let lines = found(|status| {
        for number in 0..12 {
            let mut worker = member(&format!("x{number}"), "worker");
            worker.status = "lapsed".into();
            status.members.push(worker);
        }
    });
    assert_eq!(lines, ["fails 12 workers: are unreachable"]);
}

#[test]
fn spare_servers_are_counted_as_they_are_now() {
    let mut status = whole();
    assert_eq!(spare_servers(&status), 1);
    status.members[1].status = "lapsed".into();
    assert_eq!(spare_servers(&status), 0);
}

#[test]
fn a_machine_that_has_not_joined_is_missed_only_by_whoever_expects_it() {
    let status = whole();
    assert_eq!(missing_machines(&status, 5), None);
    let finding = missing_machines(&status, 6).unwrap();
    assert_eq!(finding.problem, "has 5 of 6 machines");
}

#[test]
fn a_server_without_all_images_is_not_whole() {
    let copying = |status: &mut ClusterStatus| {
        report(&mut status.members[0], facts::IMAGES_MISSING, "0");
        report(&mut status.members[2], facts::IMAGES_MISSING, "?");
    };
    assert_eq!(found(copying), ["fails s3: does not have all images yet"]);
    assert!(found(|status| report(&mut status.members[0], facts::IMAGES_MISSING, "0")).is_empty());
    let mut status = whole();
    let server = &mut status.members[2];
    report(server, facts::IMAGES_MISSING, "3");
    report(server, facts::IMAGES_MISSING_BYTES, "5000000");
    report(server, facts::IMAGES_MISSING_SINCE, "999999999000");
    let finding = findings(&status).remove(0);
    assert_eq!(finding.since, Some(1000));
    assert!(
        finding.evidence.contains("3 layers and manifests, 5 MiB"),
        "{finding:?}"
    );
    assert!(
        finding
            .next
            .contains("the missing images are not on any server"),
        "{finding:?}"
    );
}

/// What is in the way of the next replacement.
fn waits_for(change: impl FnOnce(&mut ClusterStatus)) -> Vec<String> {
    let mut status = whole();
    status.members[0].leader = true;
    change(&mut status);
    status.findings = findings(&status);
    upgrade_blockers(&status)
        .iter()
        .map(ToString::to_string)
        .collect()
}

#[test]
fn a_roll_waits_for_services_that_failed_after_a_node_was_lost() {
    let down = |status: &mut ClusterStatus, since: Option<&str>| {
        status.failing = vec![fails("web", 0, &["w1"])];
        if let Some(since) = since {
            report(&mut status.members[0], SERVICES_FAIL, since);
        }
    };
    let waits = ["web is down: it fails on w1"];
    let after = r#"{"web":{"since":999999990000,"after":"w2"}}"#;
    assert_eq!(waits_for(|status| down(status, Some(after))), waits);
    // The leader does not know yet.
    assert_eq!(waits_for(|status| down(status, Some("{}"))), waits);
    let before = r#"{"web":{"since":999000000000}}"#;
    assert_eq!(waits_for(|status| down(status, Some(before))), [""; 0]);
    // The leader has not reported the fact.
    assert_eq!(waits_for(|status| down(status, None)), [""; 0]);

    let mut status = whole();
    status.members[0].leader = true;
    down(&mut status, Some(after));
    let finding = findings(&status).remove(0);
    assert_eq!(finding.since, Some(10_000));
    assert!(
        finding
            .evidence
            .contains("w1: HTTP GET http://10.0.0.4: 503")
    );
    assert!(finding.evidence.contains("soon after w2 was lost"));
}

#[test]
fn a_roll_waits_until_a_new_leader_has_heard_everybody() {
    let unheard = waits_for(|status| status.members[1].report.clear());
    assert_eq!(
        unheard,
        ["the leader is new, and has not heard from s2 yet"]
    );
    let leaderless = waits_for(|status| {
        status.leader = None;
        status
            .members
            .iter_mut()
            .for_each(|member| member.report.clear());
    });
    assert_eq!(leaderless, ["the cluster has no leader"]);
}

#[test]
fn l6_only_a_renewal_after_the_start_of_the_wait_confirms_a_node() {
    let mut status = whole();
    for (member, age) in status.members.iter_mut().zip([0, 700, 900, 1500, 0]) {
        member.lease_age = Some(age);
    }
    status.members[4].report.clear();
    assert_eq!(unconfirmed(&status, Duration::ZERO).len(), 5);
    assert_eq!(
        unconfirmed(&status, Duration::from_secs(1)),
        ["s3", "w1", "w2"]
    );
}
