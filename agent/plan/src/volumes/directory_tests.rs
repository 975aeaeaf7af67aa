use std::time::Duration;

use Verdict::{Allowed, Contested, Pinned, Undecided, Wrong};
use serde_json::json;
use swarmer_core::model::{NodeId, UnixMillis};

use super::*;
use crate::spec::Spec;
use crate::spec::labels::STACK_LABEL;
use crate::spec::pins::{ServiceVolumes, constraint};

const W1: NodeId = NodeId::from_u128(1);
const W2: NodeId = NodeId::from_u128(2);
const HOUR: u64 = 3_600_000;
const NOW: u64 = 100 * HOUR;

/// A service of this stack that mounts this volume, and has the constraint of `old_db`.
fn service(stack: &str, name: &str, volume: &str) -> ServiceVolumes {
    let spec = Spec(json!({
        "Labels": { STACK_LABEL: stack }, "Mode": { "Replicated": {} },
        "TaskTemplate": {
            "ContainerSpec": { "Mounts": [{ "Type": "volume", "Source": volume }] },
            "Placement": { "Constraints": [constraint("old_db")] },
        },
    }));
    ServiceVolumes::of(name, &spec)
}

/// The volume `old_db` is pinned to w1 with the mark 7. The stack `new` is a renamed `old`.
struct World {
    volumes: Volumes,
    pins: Pins,
    services: Vec<ServiceVolumes>,
    nodes: [Node; 2],
}

impl World {
    fn unreviewed() -> Self {
        let node = |id, name: &str| Node {
            id,
            name: name.into(),
            swarm: crate::spec::Node(json!({ "ID": name })),
            images: [].into(),
            keeps_volumes: false,
            holdings: Some(Holdings::default()),
            ..Node::default()
        };
        let mut world = Self {
            volumes: Volumes::default(),
            pins: Pins::default(),
            services: vec![
                service("old", "old_db", "old_db"),
                service("old", "old_sidecar", "old_cache"),
                service("new", "new_db", "new_db"),
            ],
            nodes: [node(W1, "w1"), node(W2, "w2")],
        };
        world.volume().services.insert("old_db".into());
        world.volume().owner = Some(Owner {
            node: W1,
            name: "w1".into(),
            mark: 7,
        });
        world.holding(0, "old_db").mark = Some(7);
        world
    }

    fn new() -> Self {
        let mut world = Self::unreviewed();
        world.review();
        world
    }

    fn volume(&mut self) -> &mut Volume {
        self.volumes.volumes.entry("old_db".into()).or_default()
    }

    fn holding(&mut self, node: usize, volume: &str) -> &mut Holding {
        let all = &mut self.nodes[node].holdings.as_mut().unwrap().volumes;
        all.entry(volume.into()).or_default()
    }

    fn conflict(&mut self, service: &str) {
        let state = self.pins.reviewed.get_mut("old_db").unwrap();
        state.conflicts.insert(service.into(), ["w2".into()].into());
    }

    fn view(&self) -> VolumesInput<'_> {
        VolumesInput {
            volumes: &self.volumes,
            pins: &self.pins,
            services: &self.services,
            planned: &[],
            nodes: &self.nodes,
            now: UnixMillis(1),
        }
    }

    /// Returns the problems and the evidence of the findings.
    fn review(&mut self) -> String {
        self.pins.reviewed = review(&self.view()).states;
        let findings = self.pins.findings(&self.volumes).into_iter();
        let texts = findings.flat_map(|finding| [&*finding.problem, &*finding.evidence]);
        texts.collect()
    }

    fn check(&self, node: usize) -> DirectoryCheck<'_> {
        DirectoryCheck {
            volumes: &self.volumes,
            pins: &self.pins,
            node: self.nodes[node].id,
            swarm_id: self.nodes[node].swarm_id(),
            now: UnixMillis(NOW),
        }
    }

    fn task(&self, node: usize, service: &str, volume: &str, mark: Option<u64>) -> Verdict {
        let directory = Directory {
            volume: volume.into(),
            service: Some(service.into()),
            mark,
            age: Some(500),
            ..Directory::default()
        };
        self.check(node).verdict(&directory, &self.services)
    }

    fn quarantined(&self, volume: &str) -> Verdict {
        let directory = Directory {
            volume: volume.into(),
            is_quarantined: true,
            ..Directory::default()
        };
        self.check(0).verdict(&directory, &self.services)
    }
}

#[test]
fn v1_a_task_is_stopped_only_on_a_directory_that_is_known_to_be_wrong() {
    type Case = (fn(&mut World), usize, Option<u64>, Verdict);
    let chosen: fn(&mut World) = |world| world.volume().request = Some(VolumeRequest::Move(W1));
    let cases: [Case; 14] = [
        (|_| {}, 0, Some(7), Pinned),
        // A machine has joined again as a new node, with its disk.
        (|_| {}, 1, Some(7), Pinned),
        (|world| world.volume().services.clear(), 0, Some(7), Pinned),
        (|_| {}, 0, None, Wrong),
        (|_| {}, 1, None, Wrong),
        (|_| {}, 1, Some(6), Wrong),
        (|world| world.volume().owner = None, 1, None, Allowed),
        (|world| world.pins.reviewed.clear(), 1, None, Allowed),
        (
            |world| world.volume().since += Duration::from_millis(1),
            1,
            None,
            Allowed,
        ),
        (
            |world| world.pins.unpinning = ["old_db".into()].into(),
            1,
            None,
            Allowed,
        ),
        (|world| world.conflict("old_db"), 1, None, Allowed),
        (|world| world.conflict("other"), 1, None, Contested),
        (chosen, 0, None, Allowed),
        (chosen, 1, None, Wrong),
    ];
    for (number, (change, node, mark, expected)) in cases.into_iter().enumerate() {
        let mut world = World::new();
        change(&mut world);
        let verdict = world.task(node, "old_db", "old_db", mark);
        assert_eq!(verdict, expected, "case {number}");
    }
}

#[test]
fn v1_a_renamed_stack_is_stopped_while_the_old_one_runs_but_a_sidecar_is_not() {
    let mut world = World::new();
    assert_eq!(world.task(0, "new_db", "new_db", None), Wrong);
    assert_eq!(world.task(0, "old_sidecar", "old_cache", None), Allowed);
    world.holding(0, "new_db").quarantine = Some("/aside-1".into());
    let found = world.review();
    assert!(found.contains("not mounted by new_db") && found.contains("/aside-1 on w1"));
    assert!(!found.contains("old_sidecar"));
    let network_volume = Directory {
        volume: "new_db".into(),
        service: Some("new_db".into()),
        has_options: true,
        ..Directory::default()
    };
    let verdict = world.check(0).verdict(&network_volume, &world.services);
    assert_eq!(verdict, Allowed);

    assert_eq!(world.quarantined("new_db"), Wrong);
    world.services[2].pins.clear();
    assert_eq!(world.quarantined("new_db"), Allowed);
    world.services.pop();
    assert_eq!(world.quarantined("new_db"), Undecided);
}

#[test]
fn a_service_is_not_stopped_on_an_unpinned_directory_that_it_has_worked_with() {
    for (what, service_age, age, is_empty, expected) in [
        ("a renamed stack", 900, Some(500), false, Wrong),
        ("a renamed volume", HOUR, Some(500), false, Wrong),
        ("no birth time", 900, None, true, Wrong),
        ("no birth time, with data", 900, None, false, Allowed),
        ("a removed sibling", HOUR, Some(HOUR - 500), false, Allowed),
        ("an unused cache", HOUR, Some(HOUR - 500), true, Allowed),
        ("a stack deployed again", 900, Some(60_000), false, Allowed),
    ] {
        let mut world = World::new();
        world.services[2].created = UnixMillis(NOW - service_age);
        let directory = Directory {
            volume: "new_db".into(),
            service: Some("new_db".into()),
            age,
            is_empty,
            ..Directory::default()
        };
        let verdict = world.check(0).verdict(&directory, &world.services);
        assert_eq!(verdict, expected, "{what}");
        assert!(world.review().contains("not mounted by new_db"), "{what}");
    }
}

#[test]
fn a_directory_that_another_service_may_use_is_never_quarantined() {
    let mut world = World::new();
    let mut writer = service("other", "writer", "new_db");
    writer.pins.clear();
    world.services.push(writer);
    assert_eq!(world.task(0, "writer", "new_db", None), Allowed);
    assert_eq!(world.task(0, "new_db", "new_db", None), Contested);
    assert_eq!(world.quarantined("new_db"), Allowed);
    world.services[2].writes.clear();
    assert_eq!(world.task(0, "new_db", "new_db", None), Allowed);
}

#[test]
fn a_pinned_volume_that_was_recreated_with_a_driver_is_allowed() {
    let directory = Directory {
        volume: "old_db".into(),
        service: Some("old_db".into()),
        has_options: true,
        ..Directory::default()
    };
    assert_eq!(World::new().check(1).verdict(&directory, &[]), Allowed);
}

#[test]
fn a_renamed_stack_that_had_data_before_the_first_review_keeps_running() {
    let mut world = World::unreviewed();
    assert_eq!(world.task(0, "new_db", "new_db", None), Allowed);
    world.holding(0, "new_db").has_data = true;
    assert!(world.review().contains("not mounted by new_db"));
    assert_eq!(world.task(0, "new_db", "new_db", None), Allowed);
    let removed = world.services.pop().unwrap();
    world.review();
    world.services.push(removed);
    assert_eq!(world.task(0, "new_db", "new_db", None), Wrong);
}

#[test]
fn v4_status_names_the_directory_of_a_stopped_task() {
    let task = StoppedTask {
        service: "old_db".into(),
        volume: "old_db".into(),
        set_aside: Some("/aside-1".into()),
    };
    for (node, expected) in [(1, "another directory on w2"), (0, "was replaced on w1")] {
        let mut world = World::new();
        let mut pins = world.pins.clone();
        world.check(node).record(&mut pins, &task, UnixMillis(1));
        world.pins = pins;
        *world.holding(node, "old_db") = Holding {
            quarantine: task.set_aside.clone(),
            ..Holding::default()
        };
        let found = world.review();
        assert!(
            found.contains(expected) && found.contains("/aside-1"),
            "{found}"
        );
    }
}

#[test]
fn v4_status_names_a_directory_that_the_leader_set_aside_before_the_node_did() {
    let mut world = World::new();
    let task = StoppedTask {
        service: "old_db".into(),
        volume: "old_db".into(),
        set_aside: None,
    };
    let mut pins = world.pins.clone();
    world.check(1).record(&mut pins, &task, UnixMillis(1));
    pins.name_stray_data("old_db", "w2", "/aside-2");
    world.check(1).record(&mut pins, &task, UnixMillis(1));
    world.pins = pins;
    assert!(world.review().contains("/aside-2 on w2"));
}

#[test]
fn v1_a_replaced_directory_loses_its_label_during_a_backup_but_not_during_a_move() {
    for (kind, mark, expected) in [
        (VolumeJobKind::Backup, Some(7), 0),
        (VolumeJobKind::Backup, None, 1),
        (VolumeJobKind::Move, None, 0),
    ] {
        let mut world = World::new();
        world.volume().job = Some((kind, 1));
        world.holding(0, "old_db").mark = mark;
        let stray = world.view().stray_labels(&world.nodes[0].swarm, |_| false);
        assert_eq!(stray.len(), expected, "{kind:?} {mark:?}");
    }
}

#[test]
fn a_verdict_of_a_later_version_changes_nothing() {
    assert_eq!(
        serde_json::from_value::<Verdict>(json!("new")).unwrap(),
        Undecided
    );
}
