mod replication;
mod rollback;

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use swarmer_core::model::{NodeId, UnixMillis};

use super::*;
use crate::spec::Spec;
use crate::spec::pins::{ServiceVolumes, groups, misuse};

const S1: NodeId = NodeId::from_u128(1);
const W1: NodeId = NodeId::from_u128(2);
const W2: NodeId = NodeId::from_u128(3);
const MINUTE: u64 = 60_000;

struct World {
    volume: Volume,
    service: ServiceVolumes,
    /// The nodes s1, w1 and w2.
    nodes: Vec<Node>,
    now: u64,
}

fn copy(time: u64) -> Backup {
    Backup {
        time: UnixMillis(time),
        snapshot: time.to_string(),
        paused: 0,
        asked: false,
        before_deploy: false,
        skipped_command: false,
    }
}

impl World {
    /// Creates a service that runs on workers, with the new volume `db`.
    fn new() -> Self {
        let node = |id, name: &str, role: &str| Node {
            id,
            name: name.to_owned(),
            server: role == "manager",
            swarm: crate::spec::Node(
                json!({ "Spec": { "Role": role, "Availability": "active" }, "Status": { "State": "ready" } }),
            ),
            images: [].into(),
            keeps_volumes: false,
            holdings: Some(Holdings::default()),
        };
        let spec = Spec(json!({
            "Mode": { "Replicated": {} },
            "TaskTemplate": {
                "ContainerSpec": { "Mounts": [{ "Type": "volume", "Source": "db" }] },
                "Placement": { "Constraints": ["node.labels.volume.db==here", "node.role == worker"] },
            },
        }));
        Self {
            volume: Volume::default(),
            service: ServiceVolumes::of("shop", &spec),
            nodes: vec![
                node(S1, "s1", "manager"),
                node(W1, "w1", "worker"),
                node(W2, "w2", "worker"),
            ],
            now: MINUTE,
        }
    }

    /// Creates a volume that is on w1 and was backed up a minute ago.
    fn settled() -> Self {
        let mut world = Self::new();
        world.volume.owner = Some(Owner {
            node: W1,
            name: "w1".into(),
            mark: 7,
        });
        world.volume.backups.push(copy(0));
        world.data(1, "db").mark = Some(7);
        world.nodes[1].swarm["Spec"]["Labels"] = json!({ "volume.db": "here" });
        world
    }

    fn data(&mut self, node: usize, volume: &str) -> &mut Holding {
        let all = &mut self.nodes[node].holdings.as_mut().unwrap().volumes;
        let holding = all.entry(volume.to_owned()).or_default();
        holding.has_data = true;
        holding
    }

    fn next(&self) -> Next {
        let volumes = [("db".to_owned(), self.volume.clone())].into();
        let view = VolumesInput {
            volumes: &Volumes { volumes },
            pins: &Pins::default(),
            services: std::slice::from_ref(&self.service),
            planned: &[],
            nodes: &self.nodes,
            now: UnixMillis(self.now),
        };
        next(&view, &["db".to_owned()].into())
    }

    #[track_caller]
    fn starts(&self, job: Job) {
        assert_eq!(self.next(), Next::Start(job));
    }

    #[track_caller]
    fn says(&self, text: &str) {
        let next = self.next();
        let fits =
            matches!(&next, Next::Blocked(why, _) | Next::Refuse(_, why) if why.contains(text));
        assert!(fits, "{next:?}");
    }
}

#[test]
fn v1_the_first_home_is_where_the_data_is() {
    let adopt = |node| Job::Adopt("db".into(), node);
    let mut world = World::new();
    world.starts(adopt(W2));
    world.data(1, "db");
    world.starts(adopt(W1));
    world.data(2, "db");
    world.says("the volume has data on w1 and w2");
    world.volume.request = Some(VolumeRequest::Move(S1));
    world.says("the volume has data on w1 and w2");
    world.volume.request = Some(VolumeRequest::Move(W2));
    world.starts(adopt(W2));

    let mut world = World::new();
    world.nodes[1].holdings = None;
    world.says("on the unreachable nodes w1");
    world.data(2, "db").in_use = true;
    world.starts(adopt(W2));
}

#[test]
fn a_new_volume_goes_to_the_node_that_has_the_only_copy_of_the_image() {
    let mut world = World::new();
    let unresolved = |world: &World| {
        let volumes = [("db".to_owned(), world.volume.clone())].into();
        unresolved_images(&Volumes { volumes }, std::slice::from_ref(&world.service))
    };
    world.service.image = "db:1@sha256:ab".into();
    assert_eq!(unresolved(&world), [""; 0]);
    world.service.image = "db:1".into();
    world.nodes[1].images = unresolved(&world).into_iter().collect();
    world.starts(Job::Adopt("db".into(), W1));
    world.data(2, "db");
    world.starts(Job::Adopt("db".into(), W2));
    assert_eq!(unresolved(&World::settled()), [""; 0]);
}

#[test]
fn v1_a_lost_home_is_replaced_only_on_request() {
    let mut world = World::settled();
    world.data(1, "db").mark = None;
    world.says("directory on w1 is missing");
    world.nodes[1].holdings = None;
    world.says("the volume's node w1 is unreachable");
    world.volume.request = Some(VolumeRequest::Move(W2));
    world.says("the volume's node w1 is unreachable");
    let time = 0;
    let lost = true;
    world.volume.request = Some(VolumeRequest::Restore {
        time: UnixMillis(time),
        to: None,
        lost,
    });
    world.starts(Job::Restore {
        backup_server: S1,
        to: W2,
        time: UnixMillis(time),
        lost,
    });
    // The owner's disk has returned under another node ID.
    world.volume.request = None;
    world.data(2, "db").mark = Some(7);
    world.starts(Job::Adopt("db".into(), W2));
}

#[test]
fn v2_after_a_job_that_broke_off_the_services_start_first() {
    let mut world = World::settled();
    world.volume.stopped = true;
    world.volume.request = Some(VolumeRequest::Move(W2));
    world.starts(Job::Label);
}

#[test]
fn v4_only_a_former_home_s_folder_is_set_aside() {
    let mut world = World::settled();
    world.data(2, "db");
    assert_eq!(world.next(), Next::Nothing);
    world.data(2, "db").mark = Some(6);
    world.starts(Job::SetAside("db".into(), W2));
}

#[test]
fn a_volume_moves_only_where_its_service_starts_with_all_its_data() {
    let mut world = World::settled();
    world.volume.request = Some(VolumeRequest::Move(S1));
    world.says("s1 does not meet the constraint `node.role == worker` of shop");
    world.volume.request = None;
    world.nodes[1].swarm["Spec"]["Availability"] = json!("drain");
    world.starts(Job::Move {
        to: W2,
        urgent: true,
        waits: false,
    });
    world.nodes[2].holdings.as_mut().unwrap().leaving = true;
    world.says("no node can take the volume");
}

#[test]
fn copies_follow_the_schedule_and_wait_after_a_failure() {
    let mut world = World::settled();
    world.now = 15 * MINUTE;
    world.starts(Job::Backup { backup_server: S1 });
    let time = world.now;
    let why = "full".to_owned();
    world.volume.end(
        VolumeJobKind::Backup,
        Some(Failure {
            time: UnixMillis(time),
            why,
        }),
    );
    assert_eq!(world.next(), Next::Nothing);
    world.now += 5 * MINUTE;
    world.starts(Job::Backup { backup_server: S1 });
    world.volume.schedule.every = 0;
    assert_eq!(world.next(), Next::Nothing);
}

#[test]
fn hourly_and_daily_copies_stay_for_a_month_of_copies() {
    let mut backups = Vec::new();
    for quarter in 0..30 * 96 {
        backups.push(copy(quarter * 15 * MINUTE));
        backups = kept(&backups, Retention::default(), false);
    }
    let newest = (30 * 96 - 1) * 15 * MINUTE;
    let ages = |backups: &[Backup]| -> Vec<u64> {
        backups
            .iter()
            .rev()
            .map(|copy| (newest - copy.time.0) / MINUTE / 60)
            .collect()
    };
    assert_eq!(
        ages(&backups),
        [0; 3]
            .into_iter()
            .chain(0..24)
            .chain((1..7).map(|day| day * 24))
            .collect::<Vec<_>>()
    );
    assert_eq!(
        ages(&kept(&backups, Retention::default(), true)),
        [0, 1, 24]
    );
    let asked = Backup {
        asked: true,
        ..copy(0)
    };
    let later = (1..9).map(|minutes| copy(minutes * MINUTE));
    let all: Vec<Backup> = [asked.clone()].into_iter().chain(later).collect();
    assert_eq!(
        kept(&all, Retention::default(), true),
        [asked, copy(8 * MINUTE)]
    );
}

#[test]
fn no_wish_ends_without_a_word_and_who_can_not_move_is_copied() {
    let volumes = [("db".to_owned(), World::settled().volume)].into();
    let mut all = Volumes { volumes };
    all.ask("db", &VolumeRequest::Backup, UnixMillis(1));
    all.ask("db", &VolumeRequest::Evacuate(Vec::new()), UnixMillis(2));
    let volume = all.volumes.get_mut("db").unwrap();
    let failure = volume.failures[&VolumeJobKind::Backup].clone();
    assert_eq!(
        failure.why,
        "cancelled because a newer request asked for volume db to be moved"
    );
    volume.end(VolumeJobKind::Move, Some(failure.clone()));
    assert_eq!(volume.request, Some(VolumeRequest::Backup));
    volume.schedule.to.shown = "s3:mistyped".into();
    volume.end(VolumeJobKind::Backup, Some(failure));
    assert!(volume.request.is_none() && volume.schedule.to.is_own());
}

#[test]
fn passes_end_when_they_are_short_or_get_no_shorter() {
    for (seconds, last) in [
        (&[][..], false),
        (&[0], true),
        (&[60, 60], false),
        (&[60, 20, 5], false),
        (&[60, 50, 55], true),
    ] {
        let took: Vec<_> = seconds.iter().copied().map(Duration::from_secs).collect();
        assert_eq!(is_last_live_pass(&took), last, "{seconds:?}");
    }
}

#[test]
fn volumes_of_one_service_belong_together() {
    let set = |names: &str| names.split(' ').map(str::to_owned).collect::<BTreeSet<_>>();
    let services = ["a b", "c d", "b c"].map(|pins| ServiceVolumes {
        pins: set(pins),
        ..ServiceVolumes::default()
    });
    assert_eq!(
        groups(set("a b c d e").iter(), &services),
        [set("e"), set("a b c d")]
    );
}

#[test]
fn second_writers_are_named() {
    let one = World::new().service;
    let with = |change: fn(&mut ServiceVolumes)| {
        let mut other = ServiceVolumes {
            name: "other".into(),
            ..one.clone()
        };
        change(&mut other);
        warnings(&[one.clone(), other]).join("; ")
    };
    assert_eq!(with(|other| other.writes.clear()), "");
    assert_eq!(with(|_| {}), "shop and other write to db");
    assert!(with(|other| other.replicas = Some(3)).contains("3 replicas of other"));
    assert!(with(|other| other.starts_first = true).contains("start-first"));
    assert!(with(|other| other.pins.clear()).contains("other mounts db without"));
}

#[test]
fn a_pin_is_added_to_a_file_as_it_is_written() {
    let file = |rest: &str| {
        format!(
            "# shop\nservices:\n  db:\n    image: pg # 15\n{rest}\n  # next\n  web:\n    image: w\n"
        )
    };
    let listed = |list: &str| {
        file(&format!(
            "    deploy:\n      placement:\n        constraints:{list}\n"
        ))
    };
    for (before, after) in [
        (file(""), listed("\n          - PIN")),
        (
            listed(" [node.hostname == a, 'x == y'] # z"),
            listed(" [x == y, PIN] # z"),
        ),
        (
            listed("\n        - \"node.hostname==a\"\n        - x == y # z"),
            listed("\n        - x == y # z\n        - PIN"),
        ),
    ] {
        for end in ["\n", "\r\n"] {
            let added = with_pins(&before.replace('\n', end), "db", &["PIN".into()]);
            assert_eq!(added, Some(after.replace('\n', end)));
        }
    }
    // Editing these files would lose a setting, or pin another service.
    for text in [
        file("    deploy: { replicas: 1 }"),
        format!(
            "x-a: &a\n  deploy:\n    replicas: 1\n{}",
            file("    <<: *a")
        ),
        file("    deploy: &d\n      replicas: 1") + "    deploy: *d\n",
    ] {
        assert_eq!(with_pins(&text, "db", &["PIN".into()]), None, "{text}");
    }
}

#[test]
fn a_run_holds_off_a_move_but_not_a_drain() {
    let mut world = World::settled();
    world.service.name = "shop-run-0123456789ab".into();
    world.volume.request = Some(VolumeRequest::Move(W2));
    let to = |urgent| Job::Move {
        to: W2,
        urgent,
        waits: !urgent,
    };
    world.starts(to(false));
    world.service.tasks.nodes.insert("w1".into());
    world.says("`swarmer run` is using the volume");
    world.volume.request = None;
    world.nodes[1].swarm["Spec"]["Availability"] = json!("drain");
    world.starts(to(true));
    let writers = [World::new().service, world.service];
    assert!(misuse("db", &writers).is_empty());
}

#[test]
fn a_volume_stays_on_a_node_that_is_drained_only_for_a_reboot() {
    let mut world = World::settled();
    world.nodes[1].swarm["Spec"]["Availability"] = json!("drain");
    assert!(matches!(world.next(), Next::Start(Job::Move { .. })));
    world.nodes[1].keeps_volumes = true;
    assert_eq!(world.next(), Next::Nothing);
}

#[test]
fn a_refused_evacuation_tries_each_node_in_turn() {
    let mut world = World::settled();
    world.service.constraints.clear();
    world.nodes[1].swarm["Spec"]["Availability"] = json!("drain");
    for to in [W2, S1, W2, S1] {
        world.starts(Job::Move {
            to,
            urgent: true,
            waits: false,
        });
        world.volume.note_unfit(to);
    }
}
