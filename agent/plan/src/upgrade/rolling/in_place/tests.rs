use swarmer_core::model::{FindingCode, UnixMillis};

use super::CommandState::{Disconnected, Due, Failed, Interrupted, Running, Succeeded};
use super::HostState::{Rebooted, SameBoot, ShutdownPending, Unreachable};
use super::*;
use crate::upgrade::rolling::{Driver, UpgradeRequest};
use crate::volumes::local::LOCAL_VOLUMES;

fn id(number: u128) -> NodeId {
    NodeId::from_u128(number)
}

/// The leader s1, the servers s2 and s3, and the worker w4.
fn cluster() -> ClusterStatus {
    let member = |number: u128| {
        let (role, engine) = match number {
            4 => ("worker", "worker"),
            _ => ("server", "manager"),
        };
        MemberSummary {
            id: id(number),
            name: format!("{}{number}", &role[..1]),
            role: role.into(),
            status: "alive".into(),
            address: format!("10.0.0.{number}"),
            version: "0.7.0".into(),
            leader: number == 1,
            report: [(facts::ENGINE_ROLE.key.into(), engine.into())].into(),
            ..MemberSummary::default()
        }
    };
    ClusterStatus {
        leader: Some("s1".into()),
        members: (1..=4).map(member).collect(),
        ..ClusterStatus::default()
    }
}

fn driver() -> Driver {
    let id = "a".to_owned();
    Driver {
        id,
        heard: UnixMillis(1),
    }
}

fn plan(status: &ClusterStatus, accepted: &[&str]) -> RollingUpgrade {
    let request = UpgradeRequest {
        accepted: accepted.iter().map(|name| (*name).to_owned()).collect(),
        in_place: true,
        ..UpgradeRequest::default()
    };
    RollingUpgrade::plan(status, &request, driver())
}

fn report(status: &mut ClusterStatus, index: usize, key: &str, value: &str) {
    status.members[index]
        .report
        .insert(key.into(), value.into());
}

/// The situation, both states, the seconds for which they have lasted, and the decision.
#[rustfmt::skip]
const DECISIONS: &[(&str, CommandState, HostState, u64, &str)] = &[
    ("first look", Due, Rebooted, 0, "Run"),
    ("a reboot is already scheduled", Due, ShutdownPending, 0, "Wait"),
    ("apt is slow", Running, SameBoot, 9000, "Wait"),
    ("apt failed", Failed, SameBoot, 0, "CommandFailed"),
    ("apt failed, and the host rebooted", Failed, Rebooted, 0, "CommandFailed"),
    ("reboot returned at once", Succeeded, SameBoot, 59, "Wait"),
    ("shutdown -r +5", Succeeded, ShutdownPending, 299, "Wait"),
    ("the host is down", Succeeded, Unreachable, 900, "Wait"),
    ("the host is back", Succeeded, Rebooted, 0, "Finished"),
    ("no reboot was required", Succeeded, SameBoot, 60, "Finished"),
    ("the connection has just dropped", Disconnected, SameBoot, 1, "Wait"),
    ("the reboot dropped the connection", Disconnected, Rebooted, 0, "Finished"),
    ("the login failed", Disconnected, SameBoot, 15, "CommandFailed"),
    ("a script continues after the reboot", Running, Rebooted, 59, "Wait"),
    ("ssh hangs", Running, Rebooted, 60, "Finished"),
    ("Ctrl-C before the shutdown began", Interrupted, SameBoot, 59, "Wait"),
    ("Ctrl-C during the reboot", Interrupted, Unreachable, 900, "Wait"),
    ("Ctrl-C, and the host is back", Interrupted, Rebooted, 0, "Finished"),
    ("Ctrl-C during apt", Interrupted, SameBoot, 60, "Run"),
];

#[test]
fn a_host_is_finished_only_when_no_reboot_can_follow() {
    for &(case, command, host, seconds, expected) in DECISIONS {
        let decision = decide(command, host, Duration::from_secs(seconds), false);
        let decision = format!("{decision:?}");
        assert!(decision.starts_with(expected), "{case}: {decision}");
    }
}

#[test]
fn the_timeout_applies_to_a_host_that_does_not_return() {
    let times_out = |command, host| {
        let decision = decide(command, host, Duration::ZERO, true);
        matches!(decision, Decision::TimedOut(_))
    };
    for command in [Due, Running, Succeeded, Disconnected, Interrupted] {
        assert!(times_out(command, Unreachable) && times_out(command, ShutdownPending));
        assert!(!times_out(command, Rebooted) && !times_out(command, SameBoot));
    }
}

#[test]
fn only_a_new_boot_id_counts_as_a_reboot() {
    let update = HostUpdate {
        boot_id: "old".into(),
        ..HostUpdate::default()
    };
    assert_eq!(update.host_state(None), Unreachable);
    for (boot_id, shutdown_pending, expected) in [
        // An agent that has restarted reports the same.
        ("old", false, SameBoot),
        ("old", true, ShutdownPending),
        ("new", false, Rebooted),
        ("new", true, ShutdownPending),
    ] {
        let host = BootStatus {
            boot_id: boot_id.into(),
            shutdown_pending,
        };
        assert_eq!(update.host_state(Some(&host)), expected);
    }
}

#[test]
fn exit_codes_of_apt_are_failures_and_those_of_ssh_need_a_reboot() {
    let states =
        [Some(0), Some(1), Some(100), Some(255), Some(143), None].map(CommandState::of_exit);
    assert_eq!(
        states,
        [
            Succeeded,
            Failed,
            Failed,
            Disconnected,
            Disconnected,
            Disconnected
        ]
    );
}

#[test]
fn placeholders_are_replaced_with_plain_text_only() {
    let mut member = cluster().members.remove(0);
    let template = "ssh {address} 'docker ps --format {{.Names}}; echo {name} ${name}'";
    let expected = "ssh 10.0.0.1 'docker ps --format {{.Names}}; echo s1 ${name}'";
    assert_eq!(command_for(template, &member).unwrap(), expected);
    for name in ["a b", "a;b", "$(a)", "-v", "{address}"] {
        member.name = name.into();
        assert_eq!(command_for(template, &member), None, "{name}");
    }
    assert!(names_the_host(template) && names_the_host("update $SWARMER_NODE"));
    for command in ["", "reboot", "ssh {adress} reboot", "ssh ${address} reboot"] {
        assert!(!names_the_host(command), "{command}");
    }
}

#[test]
fn the_local_node_is_last_and_alone() {
    let status = cluster();
    assert_eq!(
        plan(&status, &[]).names_at(&UpgradeStep::Waits),
        ["w4", "s2", "s3", "s1"]
    );
    let mut upgrade = plan(&status, &[]);
    upgrade.set_local_node(id(4));
    let mut order = Vec::new();
    while let [next] = upgrade.next(&status, 3)[..] {
        order.push(next.name.clone());
        let next = next.id;
        upgrade.machine(next).unwrap().step = UpgradeStep::Done;
    }
    assert_eq!(order, ["s2", "s3", "s1", "w4"]);
}

#[test]
fn a_cluster_of_one_node_is_upgraded_without_a_drain() {
    let mut status = cluster();
    assert!(can_drain(&status, id(1)));
    status.members.truncate(1);
    assert!(!can_drain(&status, id(1)));
    assert_eq!(plan(&status, &[]).names_at(&UpgradeStep::Waits), ["s1"]);
}

#[test]
fn a_node_with_unpinned_data_that_would_be_left_behind_is_skipped() {
    let mut status = cluster();
    report(
        &mut status,
        0,
        facts::SWARM_SINGLE.key,
        "db=4,constrained=1",
    );
    report(&mut status, 1, LOCAL_VOLUMES.key, "db_data=1/db");
    report(
        &mut status,
        2,
        LOCAL_VOLUMES.key,
        "files=1/constrained,unused=1",
    );
    assert_eq!(
        plan(&status, &[]).names_at(&UpgradeStep::Waits),
        ["w4", "s3", "s1"]
    );
    let accepted = plan(&status, &["s2"]);
    assert_eq!(
        accepted.names_at(&UpgradeStep::Waits),
        ["w4", "s2", "s3", "s1"]
    );
}

#[test]
fn what_an_operator_drained_or_paused_stays_so() {
    let mut status = cluster();
    report(&mut status, 3, facts::SWARM_NODE.key, "abc");
    let restored = |status: &ClusterStatus| {
        let all = ["active", "pause", "drain"];
        all.map(|current| availability_to_restore(status, &status.members[3], current))
    };
    assert_eq!(restored(&status), ["active", "pause", "drain"]);
    report(&mut status, 0, facts::SWARM_PAUSED.key, "abc");
    assert_eq!(restored(&status), ["active", "active", "drain"]);
}

#[test]
fn volumes_are_kept_only_on_request_and_only_during_their_nodes_turn() {
    let mut upgrade = plan(&cluster(), &[]);
    upgrade.machines[0].step = UpgradeStep::Empties;
    let mut volume = Summary::default();
    assert!(upgrade.moves(&volume) && !upgrade.keeps_volumes_on(id(4)));

    upgrade.keep_volumes = true;
    assert!(!upgrade.moves(&volume) && upgrade.keeps_volumes_on(id(4)));
    assert!(!upgrade.keeps_volumes_on(id(1)));
    volume.replication.get_or_insert_default().standby = "s1".to_owned();
    assert!(upgrade.moves(&volume));
    upgrade.state = UpgradeState::Ended;
    assert!(!upgrade.keeps_volumes_on(id(4)));
}

#[test]
fn a_rebooting_node_is_protected_until_the_upgrade_ends() {
    let mut status = cluster();
    let mut upgrade = plan(&status, &[]);
    assert!(upgrade.rebooting().is_empty());
    upgrade.machines[0].step = UpgradeStep::Updates;
    upgrade.machines[0].update.progress = Progress::Succeeded;
    upgrade.state = UpgradeState::Stopped { why: String::new() };
    let stored = IN_PLACE
        .decode(&IN_PLACE.encode(&upgrade).unwrap())
        .unwrap();
    assert_eq!(stored.rebooting(), [id(4)].into());
    upgrade.state = UpgradeState::Ended;
    assert!(upgrade.rebooting().is_empty());

    // A resumed upgrade does not run the command again, and continues without a host that was removed.
    let mut resumed = stored.goes_on(driver(), &BTreeSet::new());
    assert_eq!(
        CommandState::from(resumed.machines[0].update.progress),
        Succeeded
    );
    status.members.pop();
    resumed.skip_removed_hosts(&status);
    assert_eq!(resumed.in_hand().count(), 0);
}

#[test]
fn status_names_the_node_that_a_failed_upgrade_has_drained() {
    let mut status = cluster();
    let mut upgrade = plan(&status, &[]);
    upgrade.machines[0].step = UpgradeStep::Updates;
    upgrade.machines[0].update.availability = Some("active".into());
    assert!(upgrade.left_drained().is_empty());
    upgrade.state = UpgradeState::Stopped { why: String::new() };
    status.cluster = Some("id".into());
    status.left_drained = upgrade.left_drained();
    let found = crate::health::findings(&status);
    assert!(
        found
            .iter()
            .any(|one| one.code == FindingCode::NodeLeftDrained && one.subject.is_named("w4")),
        "{found:?}"
    );
}
