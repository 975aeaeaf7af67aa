use std::time::Duration;

use swarmer_core::model::{Author, Change, Event, Subject, UnixMillis};

use super::host_events::{Boot, HOST_BOOT};
use super::test_cluster::{START, TestCluster};
use super::timeline::{Leaderless, Timeline, unrecorded};
use crate::floating_ip::{FLOATING_IP, FloatingReport};
use crate::health;

/// Observes the cluster every two seconds while these tasks are missing.
fn run(cluster: &mut TestCluster, timeline: &mut Timeline, tasks: &str, seconds: u64) {
    cluster.lacks(tasks);
    cluster.status.findings = health::findings(&cluster.status);
    for _ in 0..seconds / 2 {
        timeline.observe(&cluster.status, ["deployed".to_owned()].into());
        cluster.status.time += Duration::from_secs(2);
    }
}

fn stored(time: u64, subject: Subject, change: Change) -> Event {
    Event {
        index: 7,
        time: UnixMillis(time),
        subject,
        change,
        by: Author::Leader,
        cause: None,
    }
}

#[test]
fn a_service_that_is_being_deployed_has_no_failure() {
    let mut timeline = Timeline::default();
    run(&mut TestCluster::new(), &mut timeline, "deployed=0/1", 40);
    assert_eq!(timeline.due, []);
}

#[test]
fn a_failure_has_one_beginning_and_one_end_although_the_leader_changes() {
    let mut cluster = TestCluster::new();
    let mut timeline = Timeline::default();
    run(&mut cluster, &mut timeline, "web=0/2", 20);
    let mut timeline: Timeline = serde_json::from_value(serde_json::json!(timeline)).unwrap();
    run(&mut cluster, &mut timeline, "web=0/2", 20);
    run(&mut cluster, &mut timeline, "", 20);
    let [began, ended] = &timeline.due[..] else {
        panic!("{timeline:?}");
    };
    assert_eq!(began.subject, Subject::Service("web".into()));
    assert_eq!(began.what, "failure began: web has 0 of 2 tasks running");
    assert_eq!(began.details().time, Some(UnixMillis(START)));
    assert_eq!(ended.details().time, Some(UnixMillis(START + 40_000)));
    assert_eq!(ended.details().evidence, "The problem lasted 40 s");

    let what = began.what.clone();
    let seen = began.seen.clone();
    let events = [stored(
        START,
        began.subject.clone(),
        Change::Reported { what, seen },
    )];
    assert_eq!(unrecorded(began, events.iter()), None);
    assert_eq!(unrecorded(ended, events.iter()).unwrap().cause, Some(7));
}

#[test]
fn a_failure_that_flaps_for_a_day_adds_few_events() {
    for (failing, healthy) in [(4, 4), (4, 20), (30, 30), (60, 700), (60, 3600)] {
        let mut cluster = TestCluster::new();
        let mut timeline = Timeline::default();
        for _ in 0..(86_400 / (failing + healthy)).min(200) {
            run(&mut cluster, &mut timeline, "web=0/2", failing);
            run(&mut cluster, &mut timeline, "", healthy);
        }
        let count = timeline.due.len();
        assert!((1..15).contains(&count), "{failing} {healthy}: {count}");
    }
}

#[test]
fn a_lost_quorum_is_recorded_once_and_not_for_a_server_that_was_cut_off() {
    let time = |began: u64| Leaderless {
        began: UnixMillis(START + began),
        ended: Some(UnixMillis(START + began + 60_000)),
        losses: 1,
        absent: [].into(),
    };
    let mut timeline = Timeline::default();
    timeline.add_leaderless(&time(0));
    timeline.add_leaderless(&time(2000));
    assert_eq!(timeline.due.len(), 2);
    for began in [100_000, 200_000] {
        assert!(!timeline.postpones(&time(began), UnixMillis(START + began + 60_000)));
        timeline.add_leaderless(&time(began));
    }
    assert!(timeline.postpones(&time(300_000), UnixMillis(START + 400_000)));
    assert!(!timeline.postpones(&time(300_000), UnixMillis(START + 4_000_000)));

    for (after, expected) in [(3000, true), (59_000, false)] {
        let events = [stored(
            START + after,
            Subject::Node("s2".into()),
            Change::Silent,
        )];
        assert_eq!(time(0).was_cut_off("s2", events.iter()), expected);
        assert!(!time(0).was_cut_off("s1", events.iter()));
    }
}

#[test]
fn a_lost_quorum_names_the_servers_that_did_not_answer() {
    let at = |seconds: u64| UnixMillis(START + seconds * 1000);
    let silent = |names: &[&str]| {
        names
            .iter()
            .map(|name| ((*name).to_owned(), at(0)))
            .collect()
    };
    let mut time = Leaderless {
        began: at(0),
        ended: None,
        losses: 1,
        absent: [].into(),
    };
    time.follow_servers(&silent(&["s1", "s2"]), |_| false, at(12));
    time.ended = Some(at(90));
    time.follow_servers(&silent(&["s2", "s4"]), |name| name == "s1", at(90));
    assert!(!time.is_settled(|_| true) && time.is_settled(|name| name != "s2"));
    let mut timeline = Timeline::default();
    timeline.add_leaderless(&time);
    assert_eq!(
        timeline.due[0].details().evidence,
        "s1 and s2 did not answer"
    );
    let events = timeline.due[2..].iter();
    let events = events.map(|event| (event.what.as_str(), event.details().time));
    let expected = [
        ("s1 is unreachable", Some(at(0))),
        ("s1 is back", Some(at(90))),
        ("s2 is unreachable", Some(at(0))),
    ];
    assert_eq!(Vec::from_iter(events), expected);
}

#[test]
fn a_boot_and_a_move_of_the_floating_address_are_recorded_once() {
    let mut status = TestCluster::new().status;
    let mut timeline = Timeline::default();
    let boot = Boot {
        time: UnixMillis(START),
        was_shut_down: false,
    };
    status.members[0]
        .report
        .insert(HOST_BOOT.key.to_owned(), (HOST_BOOT.encode)(&boot));
    for holders in [[true, false], [true, false], [true, true], [false, true]] {
        for (member, is_held) in status.members.iter_mut().zip(holders) {
            let report = FloatingReport {
                address: [10, 0, 0, 9].into(),
                is_held,
                is_candidate: true,
                answers: true,
                is_proxy_on: true,
            };
            member
                .report
                .insert(FLOATING_IP.key.to_owned(), (FLOATING_IP.encode)(&report));
        }
        timeline.observe(&status, [].into());
        status.time += Duration::from_secs(3);
    }
    assert_eq!(
        Vec::from_iter(timeline.due.iter().map(|event| event.what.as_str())),
        [
            "s1 has booted",
            "the floating IP address 10.0.0.9 is held by s1",
            "the floating IP address 10.0.0.9 moved from s1 to s2"
        ]
    );
}
