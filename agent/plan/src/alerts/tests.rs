//! Which messages a target receives for what happens in the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use swarmer_core::model::{Command, FailingInstance, FailingService, NodeId, Op, UnixMillis};
use swarmer_core::state::State;

use super::outbox::MOST_MESSAGES;
use super::targets::{Format, Target, Targets};
use super::test_cluster::{self, START, TestCluster};
use super::{Alerts, Kind, Message, Observation, QuorumLoss};
use crate::deploys::verdict::{Outcome, VERDICTS, Verdict};
use crate::deploys::{DEPLOYS, Deploy, History};
use crate::facts;
use crate::stacks::stack_changes::Act;
use crate::upgrade::rolling::{RollingUpgrade, UpgradeState};
use crate::volumes::{Failure, Summary, VOLUMES_PINNED, VolumeJobKind as Job};

const NOTHING: [&str; 0] = [];
const WEB_DOWN: &str = "web has 0 of 2 tasks running";
const WEB_RESOLVED: &str = "Resolved: web has 0 of 2 tasks running";

fn waiting(cluster: &TestCluster, target: &str) -> Vec<Message> {
    cluster.alerts.outbox.waiting_for(target).cloned().collect()
}

#[test]
fn a_failure_is_sent_after_30_seconds_and_again_when_it_is_resolved() {
    let mut cluster = TestCluster::new();
    cluster.targets.push(("unread", false));
    assert_eq!(cluster.run(60), NOTHING);
    assert_eq!(cluster.alerts, Alerts::default());
    cluster.lacks("web=0/2");
    assert_eq!(cluster.run(30), NOTHING);
    assert_eq!(cluster.run(1), [WEB_DOWN]);
    let stored = cluster.alerts.clone();
    assert_eq!(cluster.run(600), NOTHING);
    assert_eq!(cluster.alerts, stored, "an open incident causes no writes");
    cluster.lacks("");
    assert_eq!(cluster.run(16), [WEB_RESOLVED]);

    let [firing, resolved] = &waiting(&cluster, "unread")[..] else {
        panic!("{:?}", cluster.alerts);
    };
    assert_eq!(firing.title(), format!("[lab:prod] {WEB_DOWN}"));
    assert_eq!(firing.body(), "Next step: Run `swarmer ps web` to see why.");
    assert_eq!(resolved.body(), "The problem lasted 10 min.");
    assert_eq!(firing.incident, resolved.incident);
    assert_ne!(firing.id, resolved.id);
}

#[test]
fn a_short_failure_sends_neither_an_alert_nor_a_resolution() {
    let mut cluster = TestCluster::new();
    for _ in 0..3 {
        cluster.lacks("web=0/2");
        assert_eq!(cluster.run(25), NOTHING);
        cluster.lacks("");
        assert_eq!(cluster.run(60), NOTHING);
    }
    cluster.run(120);
    assert_eq!(cluster.alerts, Alerts::default());
}

#[test]
fn a_flapping_service_is_reported_but_does_not_flood() {
    // The seconds for which the service is down and up, and the number of messages in half an hour.
    for (down, up, expected) in [
        (5, 2, 1),
        (5, 60, 1),
        (40, 10, 1),
        (40, 40, 3),
        (60, 300, 3),
    ] {
        let mut cluster = TestCluster::new();
        let mut received = Vec::new();
        for _ in 0..1800 / (down + up) {
            cluster.lacks("web=0/2");
            received.extend(cluster.run(down));
            cluster.lacks("");
            received.extend(cluster.run(up));
        }
        assert_eq!(received.len(), expected, "{down} s, {up} s: {received:?}");
        assert_eq!(cluster.run(601), [WEB_RESOLVED], "{down} s, {up} s");
    }
}

#[test]
fn a_dead_node_and_its_consequences_are_one_message() {
    let mut cluster = TestCluster::new();
    cluster.targets.push(("unread", true));
    cluster.report("s3", facts::SWARM_TASKS, "db,web");
    cluster.set_status("s3", "lapsed");
    cluster.run(15);
    cluster.lacks("db=0/1,web=1/2");
    assert_eq!(cluster.run(16), ["s3 is unreachable"]);
    let consequences = &waiting(&cluster, "unread")[0].consequences;
    assert_eq!(consequences[0], "db has 0 of 1 tasks running");
    cluster.set_status("s3", "failed");
    cluster.node("s3").voter = false;
    cluster.status.voters.pop();
    assert_eq!(cluster.run(200), NOTHING);

    cluster.set_status("s3", "alive");
    cluster.node("s3").health = None;
    assert_eq!(cluster.run(25), ["Resolved: s3 is unreachable"]);
    cluster.node("s3").health = Some("passing".into());
    cluster.status.voters.push("s3".to_owned());
    cluster.lacks("db=0/1");
    assert_eq!(cluster.run(60), ["db has 0 of 1 tasks running"]);
}

#[test]
fn an_outage_is_not_hidden_by_an_earlier_incident() {
    let mut cluster = TestCluster::new();
    cluster.lacks("web=1/2");
    assert_eq!(cluster.run(60), ["web has 1 of 2 tasks running"]);
    cluster.lacks("web=0/2");
    assert_eq!(cluster.run(60), [WEB_DOWN]);

    let mut cluster = TestCluster::new();
    cluster.report("w1", facts::SWARM_TASKS, "web");
    cluster.set_status("w1", "failed");
    assert_eq!(cluster.run(300), ["w1 is unreachable"]);
    cluster.lacks("web=0/2");
    assert_eq!(cluster.run(31), [WEB_DOWN]);
}

#[test]
fn changing_numbers_and_symptoms_are_the_same_incident() {
    let mut cluster = TestCluster::new();
    let mut received = Vec::new();
    for step in 0..20_u64 {
        cluster.report_free_space("w1", (200 - step) << 20);
        cluster.lacks(["web=0/2", ""][usize::from(step % 2 == 1)]);
        cluster.status.failing = vec![FailingService {
            name: "web".to_owned(),
            passing: 0,
            failing: vec![FailingInstance {
                node: format!("w{step}"),
                ..FailingInstance::default()
            }],
        }];
        received.extend(cluster.run(20));
    }
    assert_eq!(
        received,
        [
            "w1 has 199 MiB left on its disk",
            "web is down: it fails on w1"
        ]
    );
}

#[test]
fn missing_information_resolves_nothing() {
    let mut cluster = TestCluster::new();
    cluster.lacks("web=0/2");
    cluster.report("w1", facts::FIREWALL_ERROR, "cannot run nft");
    assert_eq!(cluster.run(31).len(), 2);
    let members = cluster.status.members.clone();
    for member in &mut cluster.status.members {
        member.report.clear();
    }
    assert_eq!(cluster.run(60), NOTHING);
    cluster.status.members = members;
    cluster.set_status("w1", "failed");
    assert_eq!(cluster.run(60), ["w1 is unreachable"]);
}

#[test]
fn the_loss_of_a_swarm_manager_does_not_restart_the_wait_for_a_crash_loop() {
    let mut cluster = TestCluster::new();
    cluster.lacks("web=0/2");
    cluster.run(10);
    cluster.lacks("");
    cluster.run(3);
    cluster.set_status("s3", "lapsed");
    cluster.run(25);
    cluster.lacks("web=0/2");
    assert_eq!(cluster.run(1), [WEB_DOWN]);
}

#[test]
fn the_resolution_of_a_removed_node_does_not_claim_that_it_is_back() {
    let mut cluster = TestCluster::new();
    cluster.targets.push(("unread", false));
    cluster.set_status("w5", "failed");
    cluster.run(60);
    cluster.status.members.pop();
    assert_eq!(cluster.run(20), ["Resolved: w5 is unreachable"]);
    assert!(
        waiting(&cluster, "unread")[1]
            .evidence
            .contains("was removed")
    );
}

#[test]
fn warnings_are_optional_but_failed_backups_and_renewals_are_not() {
    let mut cluster = TestCluster::new();
    cluster.targets.push(("all", true));
    let failure = Failure {
        time: UnixMillis(START),
        why: "the disk is full".to_owned(),
    };
    let volume = Summary {
        name: "db".to_owned(),
        failures: [(Job::Backup, failure)].into(),
        ..Summary::default()
    };
    cluster.report("s1", VOLUMES_PINNED, &json!([volume]).to_string());
    cluster.report(
        "w1",
        facts::CERTIFICATE_EXPIRES,
        &(START / 1000 + 36_000).to_string(),
    );
    let certificates = json!([["shop.test", "cannot get a new certificate: 429"]]);
    cluster.report("s1", facts::PROXY_NAME_PROBLEMS, &certificates.to_string());
    cluster.status.swarm.locked = true;
    let expected = [
        "shop.test cannot get a new certificate: 429",
        "volume db was not backed up",
        "w1 has a certificate that expires in 9 h",
    ];
    assert_eq!(cluster.run(31), expected);
    let all = cluster.receive("all");
    assert_eq!(all.len(), 4);
    assert!(all.contains(&"Warning: the Swarm has locked managers".to_owned()));
}

#[test]
fn a_mute_delays_new_alerts_but_not_resolutions() {
    let mut cluster = TestCluster::new();
    cluster.lacks("web=0/2,old=0/1");
    assert_eq!(cluster.run(31).len(), 2);
    cluster.is_muted = true;
    cluster.lacks("old=0/1,new=0/1,short=0/1");
    assert_eq!(cluster.run(60), [WEB_RESOLVED]);
    cluster.lacks("old=0/1,new=0/1");
    assert_eq!(cluster.run(60), NOTHING);
    cluster.is_muted = false;
    assert_eq!(cluster.run(1), ["new has 0 of 1 tasks running"]);
}

#[test]
fn a_new_target_gets_the_open_incidents_and_a_removed_one_nothing() {
    let mut cluster = TestCluster::new();
    cluster.targets.push(("old", false));
    cluster.lacks("web=0/2");
    cluster.run(60);
    cluster.targets[1] = ("new", false);
    assert_eq!(cluster.run(1), NOTHING);
    assert_eq!(cluster.receive("new"), [WEB_DOWN]);
    assert_eq!(cluster.receive("old"), NOTHING);
    cluster.targets.clear();
    cluster.run(1);
    assert!(cluster.alerts.is_idle());
}

#[test]
fn a_clock_that_is_set_back_does_not_delay_an_alert_for_long() {
    let mut cluster = TestCluster::new();
    cluster.lacks("web=0/2");
    cluster.run(10);
    cluster.status.time.0 -= 3_600_000;
    assert_eq!(cluster.run(31), [WEB_DOWN]);
}

fn upgrade_of_s3() -> RollingUpgrade {
    let machines = TestCluster::new().status.members.into_iter().map(|member| {
        let step = if member.name == "s3" { "updates" } else { "waits" };
        json!({"name": member.name, "role": member.role, "id": member.id, "version": "", "engine": "", "step": {"is": step}, "since": START})
    });
    let upgrade = json!({
        "begun": START, "state": {"is": "running"}, "machines": machines.collect::<Vec<_>>(),
        "known": [], "driver": {"id": "d", "heard": START},
    });
    serde_json::from_value(upgrade).unwrap()
}

#[test]
fn a_rolling_upgrade_is_quiet_until_it_stops_or_something_else_fails() {
    let upgrading = || {
        let mut cluster = TestCluster::new();
        cluster.upgrade = Some(upgrade_of_s3());
        cluster.report("s3", facts::SWARM_TASKS, "db");
        cluster.set_status("s3", "failed");
        cluster.node("s3").voter = false;
        cluster.status.voters.pop();
        cluster.lacks("db=0/1,web=1/2");
        assert_eq!(cluster.run(80), NOTHING);
        cluster
    };
    let mut cluster = upgrading();
    cluster.lacks("db=0/1,web=0/2");
    cluster.set_status("w1", "lapsed");
    assert_eq!(cluster.run(31), ["w1 is unreachable", WEB_DOWN]);

    let expected = ["s3 is unreachable", "web has 1 of 2 tasks running"];
    let mut stopped = upgrading();
    stopped.upgrade.as_mut().unwrap().state = UpgradeState::Stopped { why: String::new() };
    assert_eq!(stopped.run(31), expected);
    let mut interrupted = upgrading();
    assert_eq!(interrupted.run(71), expected);
}

#[test]
fn a_failing_target_is_a_finding_that_the_other_targets_receive() {
    let mut cluster = TestCluster::new();
    cluster.targets.push(("chat", false));
    cluster
        .alerts
        .failed("chat", "503 Service Unavailable", UnixMillis(START));
    assert_eq!(cluster.alerts.findings(UnixMillis(START + 59_000)), []);
    let findings = cluster.alerts.findings(UnixMillis(START + 60_000));
    assert!(findings[0].apart);
    cluster.report("s1", facts::ALERT_FINDINGS, &json!(findings).to_string());
    assert_eq!(
        cluster.run(31),
        ["alert target chat does not accept messages"]
    );
    assert_eq!(waiting(&cluster, "chat"), []);
    cluster.alerts.delivered("chat", None, UnixMillis(START));
    assert_eq!(cluster.alerts.findings(UnixMillis(START + 60_000)), []);
}

#[test]
fn a_full_outbox_summarizes_its_oldest_messages_and_holds_up_no_other_target() {
    let mut cluster = TestCluster::new();
    cluster.targets.push(("down", false));
    for number in 0..MOST_MESSAGES {
        cluster.lacks(&format!("app{number}=0/1"));
        assert_eq!(cluster.run(31).len(), 1 + usize::from(number > 0));
    }
    let waiting = waiting(&cluster, "down");
    assert_eq!(waiting.len(), MOST_MESSAGES + 1);
    assert_eq!(waiting[0].headline(), "this target has missed alerts");
    assert!(waiting[0].evidence.contains("the oldest 49."));
    assert_eq!(waiting[0].consequences.len(), 20);
}

fn deploy(number: u64, begun: u64) -> Deploy {
    let deploy = json!({
        "number": number, "begun": begun, "by": "ci", "operator": "Root",
        "content": format!("digest{number}"), "size": 1, "kept": [], "carrier": NodeId::from_u128(1), "images": {},
        "changes": [{"service": "web", "act": Act::Create, "keys": ""}], "jobs": [], "progress": "done", "ran": false,
    });
    serde_json::from_value(deploy).unwrap()
}

#[test]
fn a_deploy_is_quiet_while_it_runs_and_is_sent_once_if_it_fails() {
    let mut state = test_cluster::state();
    let apply = |state: &mut State, op: Op| {
        let command = Command::new(state.time(), op);
        state.apply(state.index() + 1, &command, &mut Vec::new());
    };
    let verdict = |number: u64, reason: Option<&str>| {
        let outcome = reason.map(|reason| Outcome::Failed {
            reason: reason.to_owned(),
            timed_out: false,
            log: None,
            health_output: None,
        });
        let verdict = Verdict {
            outcome,
            ..Verdict::default()
        };
        VERDICTS
            .named(&format!("digest{number}"))
            .put(Some(&verdict), None)
            .unwrap()
    };
    let history = History {
        deploys: vec![deploy(1, START - 1), deploy(2, START)],
        removed: None,
    };
    apply(
        &mut state,
        DEPLOYS.named("shop").put(Some(&history), None).unwrap(),
    );
    apply(&mut state, verdict(1, Some("it is older than the target")));
    apply(&mut state, verdict(2, None));
    let target = Target {
        format: Format::Webhook,
        host: String::new(),
        warnings: false,
        added: UnixMillis(START),
        encrypted_url: String::new(),
    };
    let targets = Targets {
        targets: [("ops".to_owned(), target)].into(),
        ..Targets::default()
    };
    let mut cluster = TestCluster::new();
    cluster.lacks("web=0/2");
    cluster.observation();
    let mut run = |state: &State, seconds: u64| {
        for _ in 0..seconds {
            let seen = Observation::new(state, &cluster.status, &targets, &cluster.alerts.deploys);
            cluster.alerts.observe(&seen);
            cluster.status.time += Duration::from_secs(1);
        }
        cluster.receive("ops")
    };
    assert_eq!(run(&state, 100), NOTHING);
    apply(&mut state, verdict(2, Some("web exited with code 1")));
    assert_eq!(run(&state, 10), ["deploy 2 of stack shop failed"]);
    assert_eq!(run(&state, 100), [WEB_DOWN]);
}

#[test]
fn a2_all_servers_report_a_lost_quorum_with_one_id_and_it_is_resolved_once() {
    let mut cluster = TestCluster::new();
    cluster.status.leader = None;
    cluster.observation();
    let loss = |cluster: &mut TestCluster, node: &str| {
        node.clone_into(&mut cluster.status.node);
        cluster.status.time += Duration::from_secs(1);
        QuorumLoss::new(
            &State::default(),
            &cluster.alerts,
            &cluster.status,
            Duration::from_secs(30),
        )
    };
    let mut first = loss(&mut cluster, "s1");
    cluster.alerts.delivered("ops", None, UnixMillis(START));
    let second = loss(&mut cluster, "s2");
    assert_eq!(first.message.id, second.message.id);
    assert!(first.message.next.contains("swarmer recover"));
    // A server that was cut off and then replaced never resolves its alert.
    cluster.node("s3").id = NodeId::from_u128(99);
    assert_ne!(loss(&mut cluster, "s1").message.id, first.message.id);
    cluster.node("s3").id = NodeId::from_u128(3);

    first.delivered.insert("ops".to_owned());
    let targets: BTreeSet<String> = ["ops", "down"].map(str::to_owned).into();
    for loss in [&first, &second, &first] {
        loss.resolve(&mut cluster.alerts, &targets, UnixMillis(START + 60_000));
    }
    let kinds = |target| {
        waiting(&cluster, target)
            .iter()
            .map(|message| message.kind)
            .collect::<Vec<_>>()
    };
    assert_eq!(kinds("ops"), [Kind::Resolved]);
    assert_eq!(kinds("down"), [Kind::Firing, Kind::Resolved]);
    assert_ne!(loss(&mut cluster, "s1").message.id, first.message.id);
}

#[test]
fn a_message_that_is_always_refused_holds_up_no_other_incident() {
    let mut cluster = TestCluster::new();
    cluster.targets.push(("mail", false));
    for tasks in ["spam=0/1", "", "web=0/2"] {
        cluster.lacks(tasks);
        cluster.run(31);
    }
    let next = |failures| {
        cluster
            .alerts
            .outbox
            .next_for("mail", failures)
            .unwrap()
            .headline()
    };
    let spam = "spam has 0 of 1 tasks running";
    assert_eq!([0, 5, 6, 7].map(next), [spam, spam, WEB_DOWN, spam]);

    let outbox = &cluster.alerts.outbox;
    let mut refused = BTreeSet::from([outbox.next_for("mail", 0).unwrap().id.clone()]);
    let untried = outbox.untried_for("mail", &refused).unwrap();
    assert_eq!(untried.headline(), WEB_DOWN);
    refused.insert(untried.id.clone());
    assert_eq!(outbox.untried_for("mail", &refused), None);
}
