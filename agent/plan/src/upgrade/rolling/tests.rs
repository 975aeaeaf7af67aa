use std::time::Duration;

use crate::facts;
use crate::volumes::local::LOCAL_VOLUMES;
use swarmer_core::model::{Finding, FindingCode, UnixMillis};

use super::*;

fn member(number: u128, name: &str, role: &str) -> MemberSummary {
    MemberSummary {
        id: NodeId::from_u128(number),
        name: name.into(),
        role: role.into(),
        status: "alive".into(),
        version: "0.7.0".into(),
        report: [(facts::SWARM.key.to_owned(), "worker".to_owned())].into(),
        ..MemberSummary::default()
    }
}

fn status() -> ClusterStatus {
    let mut leader = member(1, "s1", "server");
    leader.leader = true;
    ClusterStatus {
        cluster: Some("c".into()),
        leader: Some("s1".into()),
        members: vec![
            leader,
            member(2, "s2", "server"),
            member(3, "s3", "server"),
            member(4, "w1", "worker"),
            member(5, "w2", "worker"),
        ],
        ..ClusterStatus::default()
    }
}

fn driver(id: &str, heard: u64) -> Driver {
    let id = id.to_owned();
    Driver {
        id,
        heard: UnixMillis(heard),
    }
}

fn plan(status: &ClusterStatus) -> RollingUpgrade {
    RollingUpgrade::plan(status, &UpgradeRequest::default(), driver("a", 1000))
}

fn next(roll: &RollingUpgrade, status: &ClusterStatus, most: usize) -> Vec<String> {
    let next = roll.next(status, most).into_iter();
    next.map(|machine| machine.name.clone()).collect()
}

#[test]
fn new_site_settings_go_to_a_server_first() {
    let mut roll = plan(&status());
    roll.changes_site = true;
    assert_eq!(next(&roll, &status(), 2), ["s2"]);
}

#[test]
fn workers_come_first_and_the_leader_last_whoever_that_is() {
    let mut status = status();
    let mut roll = plan(&status);
    let mut order = Vec::new();
    while let Some(next) = next(&roll, &status, 1).pop() {
        let machine = roll
            .machines
            .iter_mut()
            .find(|machine| machine.name == next)
            .unwrap();
        machine.step = UpgradeStep::Done;
        order.push(next);
        // An election.
        let leads = if order.len() < 3 { "s1" } else { "s3" };
        for member in &mut status.members {
            member.leader = member.name == leads;
        }
    }
    assert_eq!(order, ["w1", "w2", "s2", "s1", "s3"]);
}

#[test]
fn the_first_machine_is_alone_then_workers_go_together_and_never_two_servers() {
    let mut status = status();
    status.members.push(member(6, "w3", "worker"));
    status.members.push(member(7, "w4", "worker"));
    let mut roll = plan(&status);
    let mut turns = Vec::new();
    while let turn = next(&roll, &status, 2)
        && !turn.is_empty()
    {
        for machine in &mut roll.machines {
            if turn.contains(&machine.name) {
                machine.step = UpgradeStep::Done;
            }
        }
        turns.push(turn.join("+"));
    }
    assert_eq!(turns, ["w1", "w2+w3", "w4", "s2", "s3", "s1"]);
    let bake = Duration::from_secs(60);
    // The first one is watched twice as long.
    assert_eq!(plan(&status).watching_takes(bake, 2), bake * 7);
    assert_eq!(plan(&status).watching_takes(bake, 1), bake * 8);
}

#[test]
fn nobody_is_watched_until_all_in_hand_are_there() {
    let mut roll = plan(&status());
    roll.machines[0].step = UpgradeStep::Joins;
    assert_eq!(roll.is_waited_for(), None);
    for (step, waits) in [
        (UpgradeStep::Empties, true),
        (UpgradeStep::Leaves, true),
        (UpgradeStep::IsReplaced, true),
        (UpgradeStep::Joins, false),
        (UpgradeStep::IsWatched, false),
        (UpgradeStep::Done, false),
    ] {
        roll.machines[1].step = step;
        let other = roll.is_waited_for().map(|machine| machine.name.as_str());
        assert_eq!(other, waits.then_some("w2"), "{:?}", roll.machines[1].step);
    }
}

#[test]
fn an_older_engine_is_noticed() {
    let mut roll = plan(&status());
    for (was, is, older) in [
        ("20.10.24", "26.1.5", false),
        ("26.1.5+dfsg1", "26.1.5", false),
        ("26.1.5", "20.10.24", true),
        ("", "20.10.24", false),
        ("26.1.5", "", false),
    ] {
        was.clone_into(&mut roll.machines[1].engine);
        is.clone_into(&mut roll.machines[1].new_engine);
        assert_eq!(roll.has_older_engines(), older, "{was} {is}");
    }
}

#[test]
fn a_service_stops_only_if_its_data_is_on_a_machine_that_is_replaced() {
    let mut status = status();
    let volumes = "db-data=1700000000/db".to_owned();
    status.members[4]
        .report
        .insert(LOCAL_VOLUMES.key.to_owned(), volumes);
    let single = ["db".to_owned(), "web".to_owned()];
    let stops = |accepted: &[&str]| {
        let accepted = accepted.iter().map(|name| (*name).to_owned()).collect();
        let request = UpgradeRequest {
            accepted,
            ..UpgradeRequest::default()
        };
        let roll = RollingUpgrade::plan(&status, &request, driver("a", 1));
        roll.stops(&status, &single).join(" ")
    };
    assert_eq!(
        (stops(&[]), stops(&["w2"])),
        (String::new(), "db".to_owned())
    );
}

#[test]
fn a_silent_node_has_to_wait() {
    let mut status = status();
    status.members[3].status = "failed".into();
    let mut roll = plan(&status);
    assert_eq!(next(&roll, &status, 1), ["w2"]);
    for machine in roll
        .machines
        .iter_mut()
        .filter(|machine| machine.name != "w1")
    {
        machine.step = UpgradeStep::Done;
    }
    assert!(next(&roll, &status, 1).is_empty());
    status.members[3].status = "alive".into();
    assert_eq!(next(&roll, &status, 1), ["w1"]);
}

#[test]
fn only_what_began_to_fail_later_is_in_the_way() {
    let mut status = status();
    status.findings = vec![Finding::fails(FindingCode::default(), "old", "fails")];
    let roll = plan(&status);
    assert_eq!(roll.obstacles(&status), Vec::<String>::new());
    status
        .findings
        .push(Finding::fails(FindingCode::default(), "web", "fails"));
    status
        .findings
        .push(Finding::warns(FindingCode::default(), "disk", "is full"));
    assert_eq!(roll.obstacles(&status), ["web fails"]);
    let mut watcher = Watcher::default();
    let fails = roll.obstacles(&status);
    assert!(watcher.look(&fails, UnixMillis::ZERO).is_empty());
    assert!(watcher.look(&[], UnixMillis(10_000)).is_empty());
    assert!(watcher.look(&fails, UnixMillis(11_000)).is_empty());
    assert_eq!(watcher.look(&fails, UnixMillis(27_000)), ["web fails"]);
}

#[test]
fn a_successor_has_the_same_name_or_a_new_one() {
    let mut status = status();
    let mut roll = plan(&status);
    let of = |roll: &RollingUpgrade, status: &ClusterStatus, name: &str| {
        let machine = roll
            .machines
            .iter()
            .find(|machine| machine.name == name)
            .unwrap();
        roll.successor(machine, status)
            .map(|member| member.id.0.as_u128())
    };
    assert_eq!(of(&roll, &status, "w1"), None);
    status.members.retain(|member| member.name != "w1");
    // One of an autoscaling group.
    status.members.push(member(9, "ip-10-0-0-9", "worker"));
    assert_eq!(of(&roll, &status, "w1"), Some(9));
    assert_eq!(of(&roll, &status, "s2"), None);
    for machine in roll
        .machines
        .iter_mut()
        .filter(|machine| machine.name == "w1")
    {
        machine.successor = Some(NodeId::from_u128(9));
    }
    assert_eq!(of(&roll, &status, "w1"), Some(9));
    assert_eq!(of(&roll, &status, "w2"), None);
    status.members.push(member(10, "w2", "worker"));
    assert_eq!(of(&roll, &status, "w2"), Some(10));
}

#[test]
fn the_old_system_is_recognized() {
    let mut machine = plan(&status()).machines.remove(0);
    machine.engine = "20.10.24".into();
    machine.image_built = Some(1);
    for (version, engine, built, same) in [
        ("0.7.0", "20.10.24", Some(1), true),
        ("0.7.0", "", None, true),
        ("0.8.0", "20.10.24", Some(1), false),
        ("0.7.0", "26.1.5", Some(1), false),
        ("0.7.0", "20.10.24", Some(2), false),
    ] {
        assert_eq!(
            machine.is_the_same_system(version, engine, built),
            same,
            "{version} {engine} {built:?}"
        );
    }
}

#[test]
fn only_new_machines_get_the_old_image_again() {
    let status = status();
    let mut roll = plan(&status);
    roll.machines[1].successor = Some(NodeId::from_u128(4));
    let request = UpgradeRequest {
        only: Some(roll.new_machines()),
        ..UpgradeRequest::default()
    };
    let undoing = RollingUpgrade::plan(&status, &request, driver("a", 1));
    let names: Vec<&str> = undoing
        .machines
        .iter()
        .map(|machine| machine.name.as_str())
        .collect();
    assert_eq!(names, ["w1"]);
}

#[test]
fn data_that_only_one_node_has_is_left_alone_until_somebody_accepts_it() {
    let mut status = status();
    let volumes = "db-data=1700000000/db".to_owned();
    status.members[4]
        .report
        .insert(LOCAL_VOLUMES.key.to_owned(), volumes);
    let step = |roll: &RollingUpgrade| {
        let machine = roll
            .machines
            .iter()
            .find(|machine| machine.name == "w2")
            .unwrap();
        machine.step.clone()
    };
    let UpgradeStep::LeftOut { why } = step(&plan(&status)) else {
        panic!("it is not left out");
    };
    assert!(why.contains("db-data"), "{why}");
    let request = UpgradeRequest {
        accepted: BTreeSet::from(["w2".to_owned()]),
        ..UpgradeRequest::default()
    };
    let roll = RollingUpgrade::plan(&status, &request, driver("a", 1));
    assert_eq!(step(&roll), UpgradeStep::Waits);
    status
        .members
        .retain(|member| !member.is_server() || member.leader);
    let roll = plan(&status);
    assert!(matches!(
        roll.machines.last().unwrap().step,
        UpgradeStep::LeftOut { .. }
    ));
}

#[test]
fn one_command_drives_and_another_goes_on_when_it_is_gone() {
    let roll = plan(&status());
    assert!(!roll.is_driven_by_another("a", UnixMillis(2000)));
    assert!(roll.is_driven_by_another("b", UnixMillis(2000)));
    assert!(!roll.is_driven_by_another("b", UnixMillis(30_000)));
    let read = ROLLING_UPGRADE
        .decode(&ROLLING_UPGRADE.encode(&roll).unwrap())
        .unwrap();
    assert_eq!(read, roll);
}

#[test]
fn a_package_is_installed_on_all_machines_and_they_stay() {
    let mut status = status();
    let volumes = "db-data=1700000000/db".to_owned();
    status.members[4]
        .report
        .insert(LOCAL_VOLUMES.key.to_owned(), volumes);
    let request = UpgradeRequest {
        package: Digest::parse(&format!("sha256:{}", "0f".repeat(32))),
        ..UpgradeRequest::default()
    };
    let mut roll = RollingUpgrade::plan(&status, &request, driver("a", 1));
    assert_eq!(
        roll.names_at(&UpgradeStep::Waits).len(),
        5,
        "no data is lost"
    );
    assert_eq!(roll.first_step(), UpgradeStep::Fetches);
    let new = roll.successor(&roll.machines[0], &status).map(|new| new.id);
    assert_eq!(new, Some(roll.machines[0].id));

    roll.machines[0].begins(UpgradeStep::Installs, UnixMillis(2));
    roll.state = UpgradeState::Stopped {
        why: "it has the package before again".into(),
    };
    let roll = roll.goes_on(driver("b", 3), &BTreeSet::new());
    assert_eq!(roll.state, UpgradeState::Running);
    assert_eq!(
        roll.machines[0].step,
        UpgradeStep::Fetches,
        "it is tried again"
    );
}

#[test]
fn a_roll_that_goes_on_tries_again_what_has_failed() {
    let mut roll = plan(&status());
    roll.machines[0].begins(UpgradeStep::Joins, UnixMillis(2));
    roll.machines[1].step = UpgradeStep::LeftOut { why: "db".into() };
    roll.state = UpgradeState::Stopped {
        why: "no new machine has joined".into(),
    };
    let accepted = BTreeSet::from([roll.machines[1].name.clone()]);
    let mut roll = roll.goes_on(driver("b", 9), &accepted);
    let steps: Vec<&UpgradeStep> = roll.machines[..2]
        .iter()
        .map(|machine| &machine.step)
        .collect();
    assert_eq!(steps, [&UpgradeStep::IsReplaced, &UpgradeStep::Waits]);
    assert_eq!(
        roll.machines[0].since,
        UnixMillis(9),
        "it has its whole time"
    );
    roll.has_slept(Duration::from_millis(100));
    assert_eq!(
        (roll.machines[0].since, roll.machines[1].since),
        (UnixMillis(109), UnixMillis(9))
    );
}

#[test]
fn data_that_has_moved_keeps_its_machine_when_its_turn_comes() {
    let mut status = status();
    let roll = plan(&status);
    for machine in [3, 4] {
        let volumes = "db-data=1700000000/db".to_owned();
        let report = &mut status.members[machine].report;
        report.insert(LOCAL_VOLUMES.key.to_owned(), volumes);
    }
    let w1 = status.members[3].id;
    let w2 = status.members[4].id;
    assert!(
        roll.must_stay(&status, w1, &[]).is_some(),
        "the same name is no copy"
    );
    let why = roll.must_stay(&status, w2, &[w1]);
    assert!(why.is_some_and(|why| why.contains("db-data")));
}

#[test]
fn a_node_that_was_removed_has_its_turn_under_its_new_id() {
    let mut status = status();
    let mut roll = plan(&status);
    status.members[3].id = NodeId::from_u128(44);
    roll.recognise(&status);
    assert_eq!(roll.next(&status, 1)[0].id, NodeId::from_u128(44));
    status.members.remove(3);
    roll.leave_out_removed(&status);
    assert!(matches!(roll.machines[0].step, UpgradeStep::LeftOut { .. }));
}

#[test]
fn a_known_failure_is_recognised_by_its_code_or_else_by_its_wording() {
    let mut status = status();
    status.findings = vec![Finding::fails(
        FindingCode::Other("too_hot".into()),
        "w1",
        "is hot",
    )];
    let mut roll = plan(&status);
    status.findings = vec![
        Finding::fails(FindingCode::Other("too_hot".into()), "w1", "overheats"),
        Finding::fails(FindingCode::default(), "w1", "is hot"),
        Finding::fails(FindingCode::Other("too_hot".into()), "w2", "overheats"),
        Finding::fails(FindingCode::Other("too_cold".into()), "w1", "freezes"),
    ];
    assert_eq!(roll.obstacles(&status), ["w2 overheats", "w1 freezes"]);
    // An upgrade that was stored before 0.4.0 has no codes.
    roll.known_codes.clear();
    status.findings = vec![Finding::fails(
        FindingCode::Other("too_hot".into()),
        "w1",
        "is hot",
    )];
    assert_eq!(roll.obstacles(&status), [""; 0]);
}

#[test]
fn a_known_failure_may_change_its_numbers() {
    let mut roll = plan(&status());
    roll.known = BTreeSet::from([
        "3 workers are unreachable".into(),
        "s3 is unreachable".into(),
    ]);
    let mut status = status();
    status.findings = vec![
        Finding::fails(FindingCode::default(), "2 workers", "are unreachable"),
        Finding::fails(FindingCode::default(), "s2", "is unreachable"),
    ];
    assert_eq!(roll.obstacles(&status), ["s2 is unreachable"]);
}

#[test]
fn a_paused_command_still_drives_the_machine_in_hand() {
    let mut roll = plan(&status());
    roll.state = UpgradeState::Paused;
    assert!(!roll.is_driven_by_another("b", UnixMillis(1001)));
    roll.machines[0].step = UpgradeStep::IsReplaced;
    assert!(roll.is_driven_by_another("b", UnixMillis(1001)));
}
