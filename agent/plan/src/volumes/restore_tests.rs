use std::collections::BTreeMap;

use serde_json::json;
use swarmer_core::model::{NodeId, UnixMillis};

use super::*;
use crate::spec::pins::ServiceVolumes;

const S1: NodeId = NodeId::from_u128(1);
const W1: NodeId = NodeId::from_u128(2);
const W2: NodeId = NodeId::from_u128(3);

fn nodes() -> Vec<Node> {
    let node = |(id, name): (NodeId, &str)| Node {
        id,
        name: name.to_owned(),
        server: id == S1,
        swarm: crate::spec::Node(
            json!({ "Spec": { "Availability": "active" }, "Status": { "State": "ready" } }),
        ),
        images: [].into(),
        keeps_volumes: false,
        holdings: Some(Holdings::default()),
    };
    [(S1, "s1"), (W1, "w1"), (W2, "w2")].map(node).into()
}

fn on_w1(mark: u64) -> Owner {
    let name = "w1".to_owned();
    Owner {
        node: W1,
        name,
        mark,
    }
}

/// The volume `db`, with one backup.
fn db(owner: Owner) -> BTreeMap<String, Volume> {
    let backup = Backup {
        time: UnixMillis(5),
        snapshot: "abc".into(),
        paused: 0,
        asked: false,
        before_deploy: false,
        skipped_command: false,
    };
    let volume = Volume {
        owner: Some(owner),
        backups: vec![backup],
        ..Volume::default()
    };
    [("db".to_owned(), volume)].into()
}

fn point(time: u64, mark: u64) -> UndoPoint {
    let previous = [("db".to_owned(), on_w1(mark))].into();
    UndoPoint {
        time: UnixMillis(time),
        previous,
        ..UndoPoint::default()
    }
}

fn with_view<T>(
    volumes: BTreeMap<String, Volume>,
    nodes: &[Node],
    decide: impl FnOnce(&VolumesInput<'_>) -> T,
) -> T {
    let volumes = &Volumes { volumes };
    let pins = &Pins::default();
    decide(&VolumesInput {
        volumes,
        pins,
        services: &[],
        planned: &[],
        nodes,
        now: UnixMillis::ZERO,
    })
}

#[test]
fn v4_restores_are_undone_from_the_newest_to_the_oldest_and_only_once() {
    let mut restores = Restores::default();
    // Each step: the time of a restore, the marks before and after it, and then the next and the undone restore.
    for (what, restore, before, after, expected) in [
        ("a move", None, 1, 2, (None, None)),
        ("a restore", Some(10), 2, 3, (Some(10), None)),
        ("a failed restore", Some(20), 3, 3, (Some(10), Some(20))),
        ("its retry", Some(30), 3, 4, (Some(30), None)),
        ("a move", None, 4, 5, (Some(30), None)),
        ("an undo", None, 5, 3, (Some(10), Some(30))),
        ("a second undo", None, 3, 2, (None, Some(10))),
        ("a move", None, 2, 6, (None, None)),
    ] {
        let new = restore.map(|time| point(time, before));
        restores.before_change(&db(on_w1(before)), new.as_ref());
        let state = restores.undo_state("db", &db(on_w1(after))["db"]);
        let times = (
            state.next.map(|point| point.time),
            state.undone.map(|point| point.time),
        );
        assert_eq!(
            times,
            (expected.0.map(UnixMillis), expected.1.map(UnixMillis)),
            "{what}"
        );
    }
    for mark in 10..30 {
        restores.before_change(&db(on_w1(mark)), Some(&point(mark, mark)));
    }
    assert!(restores.undo_points.iter().map(|one| one.time.0).eq(20..30));
    let pinned_again = Volume {
        since: UnixMillis(30),
        ..Volume::default()
    };
    assert_eq!(
        restores.undo_state("db", &pinned_again),
        UndoState::default()
    );
}

#[test]
fn v4_a_restore_that_failed_after_replacing_the_directory_can_be_undone() {
    let restores = Restores {
        undo_points: vec![point(10, 1), point(20, 2)],
        ..Restores::default()
    };
    let mut volumes = db(on_w1(2));
    volumes.get_mut("db").unwrap().stopped = true;
    let mut volume = volumes["db"].clone();
    let decision = with_view(volumes, &nodes(), |view| {
        next(view, &["db".to_owned()].into())
    });
    assert!(matches!(decision, Next::Blocked(why, None) if why.contains("restore db --undo")));
    for (stopped, is_blocked, request, expected) in [
        (true, true, None, 20),
        (true, false, Some(point(20, 2).request()), 20),
        (true, false, None, 10),
        (false, true, None, 10),
    ] {
        volume.stopped = stopped;
        volume.request = request;
        volume.blocked = is_blocked.then(String::new);
        let next = restores.undo_state("db", &volume).next;
        assert_eq!(
            next.unwrap().time,
            UnixMillis(expected),
            "{stopped} {is_blocked}"
        );
    }
}

#[test]
fn a_dropped_job_without_a_request_fails_until_its_services_run() {
    for (kind, stopped, request, fails) in [
        (VolumeJobKind::Move, false, None, true),
        (
            VolumeJobKind::Move,
            true,
            Some(VolumeRequest::Move(W2)),
            false,
        ),
        (VolumeJobKind::Restore, true, None, true),
        (VolumeJobKind::Restore, false, None, false),
        (VolumeJobKind::Backup, false, None, false),
    ] {
        let mut volume = db(on_w1(1))["db"].clone();
        volume.job = Some((kind, 8));
        volume.stopped = stopped;
        let mut log = volume.clone();
        log.request = request;
        let volumes = [("db".to_owned(), volume), ("log".to_owned(), log)].into();
        let mut all = Volumes { volumes };
        let has_failed = |all: &Volumes| all.volumes["db"].failures.contains_key(&kind);
        let mut cancelled = all.clone();
        cancelled.ask("db", &VolumeRequest::Backup, UnixMillis(1));
        all.drop_jobs(|id| id == 8, UnixMillis(1));
        assert_eq!((has_failed(&all), has_failed(&cancelled)), (fails, fails));
        assert!(all.volumes.values().all(|one| one.job.is_none()));

        all.volumes.get_mut("db").unwrap().stopped = false;
        let mut services = [ServiceVolumes {
            pins: ["db".to_owned()].into(),
            ..ServiceVolumes::default()
        }];
        all.clear_interruptions(&services);
        assert_eq!(has_failed(&all), fails, "{kind:?}");
        services[0].tasks.started.insert("task".to_owned());
        all.clear_interruptions(&services);
        assert!(!has_failed(&all), "{kind:?}");
    }
}

#[test]
fn v4_an_undo_is_never_taken_for_the_restore_of_a_backup() {
    // The restore has the same time as the backup.
    let request = point(5, 1).request();
    assert!(matches!(request, VolumeRequest::Restore { time, .. } if time != UnixMillis(5)));
    let mut volumes = db(on_w1(2));
    volumes.get_mut("db").unwrap().request = Some(request);
    let decision = with_view(volumes, &nodes(), |view| {
        next(view, &["db".to_owned()].into())
    });
    assert_eq!(decision, Next::Start(Job::Undo(UnixMillis(5))));
}

#[test]
fn an_undo_after_a_move_returns_to_the_node_that_has_the_data() {
    let moved = || {
        db(Owner {
            node: W2,
            name: "w2".into(),
            mark: 9,
        })
    };
    let owners =
        |volumes, nodes: &[Node]| with_view(volumes, nodes, |view| point(5, 1).owners(view));
    let mut nodes = nodes();
    assert_eq!(owners(moved(), &nodes), Ok(point(5, 1).previous));
    let mut both = moved();
    both.insert("log".to_owned(), both["db"].clone());
    assert!(
        owners(both, &nodes)
            .unwrap_err()
            .contains("swarmer volume move log w1")
    );
    nodes[1].id = NodeId::from_u128(7);
    assert_eq!(owners(moved(), &nodes).unwrap()["db"].node, nodes[1].id);
    nodes[1].holdings = None;
    assert!(
        owners(moved(), &nodes)
            .unwrap_err()
            .contains("w1 is unreachable")
    );
    nodes.remove(1);
    assert!(
        owners(moved(), &nodes)
            .unwrap_err()
            .contains("w1 is not in the Swarm")
    );
}

fn request(backup: u64, to: Option<NodeId>, requested: u64) -> SeparateRestore {
    let volume = "db".to_owned();
    let progress = RestoreProgress::Requested;
    SeparateRestore {
        volume,
        backup: UnixMillis(backup),
        to,
        requested: UnixMillis(requested),
        progress,
    }
}

#[test]
fn a_separate_volume_needs_a_new_name_a_backup_and_a_reachable_node() {
    for (name, backup, to, unreachable, expected) in [
        ("drill", 5, None, W2, Ok(W1)),
        ("drill", 5, None, W1, Ok(S1)),
        ("drill", 5, Some(W2), W1, Ok(W2)),
        ("drill", 5, Some(W2), W2, Err("w2 is unreachable")),
        ("drill", 5, None, S1, Err("no server")),
        ("drill", 6, None, W2, Err("no longer exists")),
        ("db", 5, Some(S1), W2, Err("is a pinned volume")),
        ("a/b", 5, None, W2, Err("not a valid volume name")),
        ("a", 5, None, W2, Err("not a valid volume name")),
    ] {
        let mut nodes = nodes();
        nodes
            .iter_mut()
            .find(|node| node.id == unreachable)
            .unwrap()
            .holdings = None;
        let plan = with_view(db(on_w1(1)), &nodes, |view| {
            request(backup, to, 0).plan(name, view)
        });
        match (plan, expected) {
            (Ok(plan), Ok(to)) => assert_eq!((plan.server, plan.to), (S1, to)),
            (Err(why), Err(part)) => assert!(why.contains(part), "{why}"),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_repeated_request_joins_the_restore_and_an_unnoticed_one_fails() {
    let mut first = request(5, Some(W1), 0);
    assert!(first.is_repeated_by(&request(5, None, 1_000)));
    assert!(!first.is_repeated_by(&request(5, Some(W2), 1_000)));
    assert!(!first.is_repeated_by(&request(6, None, 1_000)));
    assert!(matches!(
        first.progress_at(UnixMillis(61_000)),
        RestoreProgress::Failed { .. }
    ));
    assert!(!first.is_repeated_by(&request(5, None, 61_000)));
    first.progress = RestoreProgress::Running { job: u64::MAX };
    assert!(first.is_repeated_by(&request(5, None, 61_000)) && !first.has_expired(UnixMillis::MAX));
    let restores = Restores {
        separate: [("drill".to_owned(), first)].into(),
        undo_points: vec![point(1, u64::MAX)],
    };
    assert_eq!(
        RESTORES
            .decode(&RESTORES.encode(&restores).unwrap())
            .unwrap(),
        restores
    );
}

#[test]
fn a_service_that_is_scaled_up_does_not_wait_for_a_backup() {
    for (replicas, kind, stopped, mark, expected) in [
        (1, VolumeJobKind::Backup, false, 1, Some(8)),
        (0, VolumeJobKind::Backup, false, 1, None),
        (1, VolumeJobKind::Restore, false, 1, None),
        (1, VolumeJobKind::Backup, true, 1, None),
        (1, VolumeJobKind::Backup, false, 2, None),
    ] {
        let mut volumes = db(on_w1(1));
        let mut nodes = nodes();
        let volume = volumes.get_mut("db").unwrap();
        volume.job = Some((kind, 8));
        volume.stopped = stopped;
        let holding = Holding {
            mark: Some(mark),
            ..Holding::default()
        };
        nodes[1]
            .holdings
            .as_mut()
            .unwrap()
            .volumes
            .insert("db".to_owned(), holding);
        let group = std::collections::BTreeSet::from(["db".to_owned()]);
        let services = &[ServiceVolumes {
            pins: group.clone(),
            mounts: group.clone(),
            replicas: Some(replicas),
            ..ServiceVolumes::default()
        }];
        let found = with_view(volumes, &nodes, |view| {
            backup_that_delays_start(&VolumesInput { services, ..*view }, &group)
        });
        assert_eq!(found, expected, "{replicas} {kind:?} {stopped} {mark}");
    }
}
