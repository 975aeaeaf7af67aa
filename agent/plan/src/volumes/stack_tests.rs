//! The volumes of a stack: their placement, and the jobs that take all of them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarmer_core::model::{NodeId, UnixMillis};

use super::*;
use crate::spec::Spec;
use crate::spec::pins::{ServiceVolumes, constraint, groups};

const GB: u64 = 1 << 30;
const MINUTE: u64 = 60_000;

/// The nodes n1 to n3, each with 4 GB of memory. The later ones have more free disk space.
#[derive(Default)]
struct World {
    volumes: Volumes,
    services: Vec<ServiceVolumes>,
    planned: Vec<ServiceVolumes>,
    nodes: Vec<Node>,
    now: u64,
}

fn id(number: usize) -> NodeId {
    NodeId::from_u128(number as u128)
}

fn set(names: &str) -> BTreeSet<String> {
    names.split_whitespace().map(str::to_owned).collect()
}

fn backup(time: u64) -> Backup {
    Backup {
        time: UnixMillis(time),
        snapshot: time.to_string(),
        paused: 0,
        asked: false,
        before_deploy: false,
        skipped_command: false,
    }
}

/// The only service of the volume `STACK_NAME`. `deploy` has its further placement, resources and ports.
fn service(volume: &str, deploy: &Value) -> ServiceVolumes {
    let constraints = [json!(constraint(volume)), deploy["constraint"].clone()];
    let spec = Spec(json!({
        "Labels": { "com.docker.stack.namespace": volume.split('_').next() },
        "Mode": { "Replicated": {} },
        "EndpointSpec": { "Ports": [{ "PublishMode": "host", "PublishedPort": deploy["port"] }] },
        "TaskTemplate": {
            "ContainerSpec": { "Mounts": [{ "Type": "volume", "Source": volume }] },
            "Placement": { "Constraints": constraints, "Preferences": deploy["preferences"] },
            "Resources": { "Reservations": { "MemoryBytes": deploy["memory"].as_u64().map(|gb| gb * GB) } },
        },
    }));
    ServiceVolumes::of(volume, &spec)
}

impl World {
    fn new() -> Self {
        let node = |number: usize| Node {
            id: id(number),
            name: format!("n{number}"),
            server: true,
            swarm: crate::spec::Node(json!({
                "ID": format!("n{number}"), "Spec": { "Availability": "active" }, "Status": { "State": "ready" },
                "Description": { "Resources": { "MemoryBytes": 4 * GB } },
            })),
            images: [].into(),
            keeps_volumes: false,
            holdings: Some(Holdings {
                free: (50 + number as u64) * GB,
                ..Holdings::default()
            }),
        };
        Self {
            nodes: (1..=3).map(node).collect(),
            ..Self::default()
        }
    }

    /// Adds a volume with its service. Node 0 means that the volume is new.
    fn add(&mut self, name: &str, node: usize, deploy: &Value) -> &mut Volume {
        self.services.push(service(name, deploy));
        let mut volume = Volume {
            services: set(name),
            backups: vec![backup(0)],
            ..Volume::default()
        };
        if let Some(owner) = self
            .nodes
            .iter_mut()
            .find(|candidate| candidate.id == id(node))
        {
            volume.owner = Some(Owner {
                node: owner.id,
                name: owner.name.clone(),
                mark: 7,
            });
            let holdings = &mut owner.holdings.as_mut().unwrap().volumes;
            holdings.entry(name.to_owned()).or_default().mark = Some(7);
            owner.swarm["Spec"]["Labels"][format!("volume.{name}")] = json!("here");
        }
        self.volumes.volumes.insert(name.to_owned(), volume);
        self.volumes.assign_stacks(&self.services);
        self.volume(name)
    }

    fn volume(&mut self, name: &str) -> &mut Volume {
        self.volumes.volumes.get_mut(name).unwrap()
    }

    fn holdings(&mut self, node: usize) -> &mut Holdings {
        self.nodes[node - 1].holdings.as_mut().unwrap()
    }

    fn with_view<T>(&self, decide: impl FnOnce(&VolumesInput<'_>) -> T) -> T {
        decide(&VolumesInput {
            volumes: &self.volumes,
            pins: &Pins::default(),
            services: &self.services,
            planned: &self.planned,
            nodes: &self.nodes,
            now: UnixMillis(self.now),
        })
    }

    fn groups(&self) -> Vec<BTreeSet<String>> {
        let all = groups(self.volumes.volumes.keys(), &self.services);
        self.volumes.join_stack_requests(all)
    }

    /// Starts the jobs of one round, none of which has ended, and returns the nodes that they go to.
    fn destinations(&mut self) -> String {
        let mut nodes = Vec::new();
        for group in self.groups() {
            if let Next::Start(job) = self.with_view(|view| next(view, &group)) {
                for name in &group {
                    let volume = self.volume(name);
                    volume.job = Some((job.kind(), 1));
                    volume.destination = job.destination();
                }
                let node = self
                    .nodes
                    .iter()
                    .find(|node| Some(node.id) == job.destination());
                nodes.push(node.unwrap().name.clone());
            }
        }
        nodes.join(" ")
    }
}

#[test]
fn new_volumes_of_a_stack_go_to_one_node_unless_their_services_cannot_or_should_not() {
    let none = json!({});
    let on = |node: &str| json!({ "constraint": format!("node.id == {node}") });
    let spread =
        json!({ "preferences": [{ "Spread": { "SpreadDescriptor": "node.labels.zone" } }] });
    let port = json!({ "port": 5432 });
    let memory = |gb: u64| json!({ "memory": gb });
    let apart = json!({ "constraint": "node.labels.volume.shop_a != here" });
    for (deploys, expected) in [
        ([&none, &none, &none], "n3 n3 n3"),
        ([&none, &none, &on("n1")], "n1 n1 n1"),
        ([&on("n1"), &on("n2"), &none], "n1 n2 n2"),
        ([&spread, &spread, &spread], "n3 n2 n1"),
        ([&none, &apart, &none], "n3 n2 n3"),
        ([&port, &port, &none], "n3 n2 n3"),
        ([&memory(2), &memory(2), &memory(1)], "n3 n3 n2"),
        ([&memory(9), &none, &none], "n3 n3 n3"),
    ] {
        let mut world = World::new();
        for (name, deploy) in ["shop_a", "shop_b", "shop_c"].into_iter().zip(deploys) {
            world.add(name, 0, deploy);
        }
        assert_eq!(world.destinations(), expected, "{deploys:?}");
    }
}

#[test]
fn a_later_volume_joins_its_own_stack_if_there_is_room() {
    let later = |change: fn(&mut World)| {
        let mut world = World::new();
        world.add("shop_db", 1, &json!({}));
        world.add("blog_db", 2, &json!({}));
        world.add("shop_files", 0, &json!({ "memory": 2 }));
        change(&mut world);
        world.destinations()
    };
    assert_eq!(later(|_| {}), "n1");
    assert_eq!(later(|world| world.holdings(1).free = GB / 2), "n3");
    let all_small = |world: &mut World| (1..=3).for_each(|node| world.holdings(node).free = GB);
    assert_eq!(later(all_small), "n1");
    let with_neighbour = |world: &mut World| {
        let mut stateless = service("other_web", &json!({ "memory": 3 }));
        stateless.pins = set("");
        stateless.tasks.nodes = set("n1");
        world.services.push(stateless);
    };
    assert_eq!(later(with_neighbour), "n3");
}

#[test]
fn the_first_volume_considers_the_services_that_its_deploy_writes_later() {
    let mut world = World::new();
    world.add("shop_db", 0, &json!({}));
    let web = service("shop_files", &json!({ "constraint": "node.id == n1" }));
    world.planned.push(web);
    assert_eq!(world.destinations(), "n1");
}

#[test]
fn the_volumes_of_a_drained_or_dead_node_stay_together() {
    let on_n1 = || {
        let mut world = World::new();
        for (name, mirror) in [("shop_a", 3), ("shop_b", 2), ("shop_c", 2)] {
            world.add(name, 1, &json!({})).bytes = Some(10 * GB);
            let holdings = &mut world.holdings(mirror).volumes;
            holdings.entry(name.to_owned()).or_default().mirror = true;
        }
        world.nodes[0].swarm["Spec"]["Availability"] = json!("drain");
        world
    };
    assert_eq!(on_n1().destinations(), "n3 n3 n3");
    let mut world = on_n1();
    world.holdings(3).free = 15 * GB;
    assert_eq!(world.destinations(), "n2 n2 n2");

    let mut world = on_n1();
    world.nodes[0].holdings = None;
    world.services[2].constraints.push("node.id != n3".into());
    let time = 0;
    let to = None;
    let lost = true;
    let requests = set("shop_a shop_b shop_c").into_iter();
    let requests = requests.map(|name| {
        (
            name,
            VolumeRequest::Restore {
                time: UnixMillis(time),
                to,
                lost,
            },
        )
    });
    world
        .volumes
        .ask_all(&requests.collect(), false, UnixMillis::ZERO);
    assert_eq!(world.destinations(), "n2 n2 n2");
}

#[test]
fn volumes_that_are_apart_move_only_on_request_and_then_in_one_job_for_each_node() {
    let mut world = World::new();
    for (name, node) in [
        ("shop_a", 1),
        ("shop_b", 1),
        ("shop_c", 2),
        ("shop_d", 3),
        ("blog_a", 1),
    ] {
        world.add(name, node, &json!({}));
    }
    assert_eq!(world.destinations(), "");
    let names = world.volumes.of_stack("shop");
    let refusal = world.volumes.move_requests(&names, None).unwrap_err();
    assert!(refusal.contains("on several nodes"), "{refusal}");
    let requests = world.volumes.move_requests(&names, Some(id(3))).unwrap();
    assert!(requests.keys().eq(["shop_a", "shop_b", "shop_c"]));
    world.volumes.ask_all(&requests, true, UnixMillis::ZERO);
    assert_eq!(
        world.groups(),
        ["shop_a shop_b", "shop_c", "shop_d", "blog_a"].map(set)
    );
    assert_eq!(world.destinations(), "n3 n3");

    let running = world.volumes.clone();
    world.volumes.ask_all(&requests, true, UnixMillis(1));
    assert_eq!(world.volumes, running, "a repeated command cancels nothing");
    for (name, request) in &requests {
        world.volumes.ask(name, request, UnixMillis(2));
    }
    assert_eq!(world.groups().len(), 5, "named volumes have their own jobs");
}

#[test]
fn a_volume_belongs_to_the_stack_that_has_named_it_even_after_its_removal() {
    let mut world = World::new();
    world.add("shop_db", 1, &json!({}));
    world.add("shop_old", 1, &json!({})).services.clear();
    let mut tool = service("shop_db", &json!({}));
    tool.stack = Some("tools".into());
    world.volumes.assign_stacks(&[tool]);
    assert_eq!(world.volumes.of_stack("tools"), set(""));
    assert_eq!(world.volumes.of_stack("shop"), set("shop_db"));
    world.volume("shop_db").services.clear();
    assert_eq!(world.volumes.of_stack("shop"), set("shop_db shop_old"));
}

#[test]
fn a_backup_takes_along_the_stack_s_volumes_whose_schedules_allow_it() {
    let joins = |change: fn(&mut World)| {
        let mut world = World::new();
        world.add("shop_db", 1, &json!({}));
        world.add("shop_files", 1, &json!({})).backups = vec![backup(9 * MINUTE)];
        world.now = 15 * MINUTE;
        change(&mut world);
        let db = set("shop_db");
        let files = set("shop_files");
        world.with_view(|view| joins_backup(view, &db, &files).is_some())
    };
    assert!(joins(|_| {}));
    assert!(joins(
        |world| world.volume("shop_files").schedule.every = 10 * MINUTE
    ));
    assert!(!joins(
        |world| world.volume("shop_files").schedule.every = 60 * MINUTE
    ));
    assert!(!joins(|world| world.volume("shop_files").schedule.every = 0));
    assert!(!joins(
        |world| world.volume("shop_files").stack = Some("blog".into())
    ));
    assert!(!joins(|world| world.holdings(1).volumes.clear()));
    assert!(!joins(|world| {
        let time = 0;
        let why = "no".to_owned();
        (world.volume("shop_db")).end(
            VolumeJobKind::Backup,
            Some(Failure {
                time: UnixMillis(time),
                why,
            }),
        );
    }));
    assert!(!joins(|world| world.volumes.ask(
        "shop_db",
        &VolumeRequest::Backup,
        UnixMillis::ZERO
    )));
    assert!(joins(|world| {
        world
            .volumes
            .ask("shop_db", &VolumeRequest::Backup, UnixMillis::ZERO);
        world
            .volumes
            .ask("shop_files", &VolumeRequest::Backup, UnixMillis::ZERO);
    }));
}

#[test]
fn a_request_for_one_volume_does_not_fail_the_backup_of_another() {
    let mut world = World::new();
    for name in ["shop_db", "shop_files"] {
        let volume = world.add(name, 1, &json!({}));
        volume.request = Some(VolumeRequest::Backup);
        volume.job = Some((VolumeJobKind::Backup, 1));
    }
    world
        .volumes
        .ask("shop_db", &VolumeRequest::Move(id(2)), UnixMillis::ZERO);
    let files = world.volume("shop_files");
    assert!(files.job.is_none() && files.failures.is_empty());
    assert_eq!(files.request, Some(VolumeRequest::Backup));
}

#[test]
fn a_stack_is_restored_to_one_moment_and_a_node_with_the_least_loss() {
    let mut world = World::new();
    let names = ["shop_db", "shop_files", "shop_new"];
    for name in names {
        world.add(name, 1, &json!({}));
    }
    let complete = |db: &[u64], files: &[u64]| -> CompleteBackups {
        let times = [db, files, &[]].map(|times| times.iter().copied().map(UnixMillis).collect());
        names.map(str::to_owned).into_iter().zip(times).collect()
    };
    let check = |choice: RestoreChoice, expected: &[u64], note: &str| {
        assert!(
            choice.times.values().map(|time| &time.0).eq(expected),
            "{choice:?}"
        );
        let notes = choice.notes.join(" ");
        assert!(
            notes.contains(note) && notes.contains("shop_new has no"),
            "{notes}"
        );
    };
    let all = &world.volumes;
    let usual = complete(&[1, 2, 5002], &[1, 2]);
    check(
        RestoreChoice::of_stack(all, &usual),
        &[2, 2],
        "shop_db has a backup that is 5 s newer",
    );
    check(
        RestoreChoice::of_groups(all, &usual),
        &[5002, 2],
        "different moments",
    );
    check(
        RestoreChoice::of_stack(all, &complete(&[1, 3], &[2])),
        &[3, 2],
        "different moments",
    );
    check(
        RestoreChoice::at(UnixMillis(5002), &usual),
        &[5002],
        "shop_files has no backup from that time",
    );
}

#[test]
fn an_undo_of_a_stack_takes_back_only_its_latest_restore() {
    let mut world = World::new();
    let mut restores = Restores::default();
    for (name, time, backup) in [("shop_a", 10, 1), ("shop_b", 20, 2), ("shop_c", 21, 2)] {
        let owner = world.add(name, 1, &json!({})).owner.clone().unwrap();
        restores.undo_points.push(UndoPoint {
            time: UnixMillis(time),
            backup: UnixMillis(backup),
            previous: BTreeMap::from([(name.to_owned(), Owner { mark: 6, ..owner })]),
            ..UndoPoint::default()
        });
    }
    let points = restores.latest_points(&world.volumes, &world.volumes.of_stack("shop"));
    assert!(points.keys().eq(["shop_b", "shop_c"]));
}

#[test]
fn the_backups_of_deploys_stay_for_a_week_and_displace_no_requested_backup() {
    let mut backups = Vec::new();
    let has = |backups: &[Backup], minute: u64| {
        backups
            .iter()
            .any(|backup| backup.time == UnixMillis(minute * MINUTE))
    };
    for minute in 0..8 * 24 * 60 {
        backups.push(Backup {
            asked: minute <= 5,
            before_deploy: (1..=5).contains(&minute),
            skipped_command: false,
            ..backup(minute * MINUTE)
        });
        backups = kept(&backups, Retention::default(), false);
        match minute {
            1000 => assert!(has(&backups, 0) && !has(&backups, 1)),
            10_000 => {
                assert!(has(&backups, 2) && has(&kept(&backups, Retention::default(), true), 5))
            }
            _ => {}
        }
    }
    assert!(!has(&backups, 5));
}
