use serde_json::json;
use swarmer_core::model::{NodeId, UnixMillis};

use super::*;
use crate::spec::pins::ServiceVolumes;
use crate::spec::{Service, Spec, Task};
use crate::stacks::observation::Observation;
use crate::stacks::stack_changes::{Act, StackPlan, service_changes};
use crate::storage::{self, Change, Purpose, StorageFacts};

const W1: NodeId = NodeId::from_u128(1);
const W2: NodeId = NodeId::from_u128(2);
const PIN: &str = "node.labels.volume.db == here";

fn spec(constraints: &[&str]) -> Spec {
    Spec(json!({
        "Name": "shop", "Mode": { "Replicated": {} },
        "TaskTemplate": {
            "ContainerSpec": { "Mounts": [{ "Type": "volume", "Source": "db" }] },
            "Placement": { "Constraints": constraints },
        },
    }))
}

/// The volume `db` is on w1, where the service `shop` runs without the constraint.
struct World {
    volumes: Volumes,
    pins: Pins,
    service: ServiceVolumes,
    nodes: [Node; 2],
}

impl World {
    fn new() -> Self {
        let node = |id, name: &str| Node {
            id,
            name: name.into(),
            server: false,
            swarm: crate::spec::Node(
                json!({ "ID": name, "Spec": { "Availability": "active" }, "Status": { "State": "ready" } }),
            ),
            images: [].into(),
            keeps_volumes: false,
            holdings: Some(Holdings::default()),
        };
        let mut world = Self {
            volumes: Volumes::default(),
            pins: Pins::default(),
            service: ServiceVolumes::of("shop", &spec(&[])),
            nodes: [node(W1, "w1"), node(W2, "w2")],
        };
        world.volume().owner = Some(Owner {
            node: W1,
            name: "w1".into(),
            mark: 7,
        });
        world.volume().schedule.every = 0;
        world.data(0).mark = Some(7);
        world.nodes[0].swarm["Spec"]["Labels"] = json!({ "volume.db": "here" });
        world.run_on("w1");
        world
    }

    fn reviewed() -> Self {
        let mut world = Self::new();
        assert!(world.is_constrained());
        world
    }

    fn volume(&mut self) -> &mut Volume {
        self.volumes.volumes.entry("db".into()).or_default()
    }

    fn holdings(&mut self, node: usize) -> &mut Holdings {
        self.nodes[node].holdings.as_mut().unwrap()
    }

    fn data(&mut self, node: usize) -> &mut Holding {
        let holding = self.holdings(node).volumes.entry("db".into()).or_default();
        holding.has_data = true;
        holding
    }

    fn run_on(&mut self, nodes: &str) {
        self.service.tasks.nodes = nodes.split_whitespace().map(str::to_owned).collect();
    }

    fn view(&self) -> VolumesInput<'_> {
        VolumesInput {
            volumes: &self.volumes,
            pins: &self.pins,
            services: std::slice::from_ref(&self.service),
            planned: &[],
            nodes: &self.nodes,
            now: UnixMillis(1),
        }
    }

    /// Runs a review, and returns whether it adds the constraint.
    fn is_constrained(&mut self) -> bool {
        let review = review(&self.view());
        self.pins.reviewed = review.states;
        review.constraints.contains_key("shop")
    }

    fn next(&self) -> Next {
        next(&self.view(), &["db".to_owned()].into())
    }

    fn problems(&self) -> String {
        let findings = self.pins.findings(&self.volumes);
        findings
            .iter()
            .map(|finding| finding.problem.as_str())
            .collect()
    }

    /// Plans `file` over the `present` specification. Returns the plan, and whether the service is pinned.
    fn deploy(&self, present: Option<Spec>, file: Spec, is_rollback: bool) -> (StackPlan, bool) {
        let task = |node| {
            Task(
                json!({ "ServiceID": "1", "NodeID": node, "DesiredState": "running", "Status": { "State": "running" } }),
            )
        };
        let observation = Observation {
            services: present
                .iter()
                .map(|spec| Service(json!({ "ID": "1", "Spec": spec })))
                .collect(),
            tasks: self.service.tasks.nodes.iter().map(task).collect(),
            nodes: self.nodes.iter().map(|node| node.swarm.clone()).collect(),
            suspect_nodes: (self.nodes.iter().map(|node| &node.swarm))
                .filter(|node| node["Spec"]["Availability"] == "pause")
                .filter_map(|node| Some(node["ID"].as_str()?.to_owned()))
                .collect(),
        };
        let facts = StorageFacts {
            swarm: observation,
            members: (self.nodes.iter())
                .map(|node| (node.id, node.swarm_id().to_owned()))
                .collect(),
            volumes: self.volumes.clone(),
            pins: self.pins.clone(),
            ..StorageFacts::default()
        };
        let purpose = if is_rollback {
            Purpose::Rollback
        } else {
            Purpose::Release
        };
        let mut services = [("shop".to_owned(), file)].into();
        storage::keep_additions(&mut services, purpose, &facts);
        let changes = service_changes("shop", present.as_ref(), &services["shop"]);
        let change = Change {
            purpose,
            services,
            written: changes
                .is_written()
                .then(|| "shop".to_owned())
                .into_iter()
                .collect(),
            replaced: changes
                .restarts_tasks()
                .then(|| "shop".to_owned())
                .into_iter()
                .collect(),
            ..Change::default()
        };
        let planned = storage::plan(&change, &facts);
        let plan = StackPlan {
            services: vec![service_changes(
                "shop",
                present.as_ref(),
                &planned.services["shop"],
            )],
            problems: planned.problems,
            ..StackPlan::default()
        };
        (
            plan,
            ServiceVolumes::of("shop", &planned.services["shop"])
                .pins
                .contains("db"),
        )
    }
}

#[test]
fn a_dropped_constraint_is_put_back_unless_that_restarts_a_task_on_the_right_data() {
    let with = |change: fn(&mut World)| {
        let mut world = World::reviewed();
        change(&mut world);
        world.is_constrained()
    };
    assert!(with(|world| world.run_on("")));
    assert!(with(|world| world.run_on("w2")));
    assert!(with(|world| world.service.writes.clear()));
    assert!(!with(
        |world| world.nodes[0].swarm["Spec"]["Labels"] = json!({})
    ));
    assert!(!with(|world| world.service.tasks.are_updating = true));
    assert!(!with(|world| world.service.is_job = true));
    assert!(!with(|world| world.service.tasks.have_completed = true));
    assert!(!with(
        |world| world.pins.unpinning = ["db".to_owned()].into()
    ));
    assert!(!with(|world| world.volume().owner = None));
    assert!(with(|world| {
        world.nodes[0].swarm["Spec"]["Labels"] = json!({});
        world.data(0).mark = None;
        world.volume().blocked = Some("replaced".into());
    }));
}

#[test]
fn v4_the_writes_of_a_stray_task_are_set_aside_and_reported() {
    let mut world = World::reviewed();
    world.run_on("w2");
    world.data(1).in_use = true;
    assert!(world.is_constrained());
    assert_eq!(world.next(), Next::Nothing);
    world.run_on("w1");
    world.data(1).in_use = false;
    assert_eq!(world.next(), Next::Start(Job::SetAside("db".into(), W2)));
    world.holdings(1).volumes.clear();
    world.is_constrained();
    assert_eq!(
        world.problems(),
        "is on w1, but a task of shop used another directory on w2"
    );
}

#[test]
fn a_service_that_already_ran_elsewhere_is_left_to_the_operator() {
    for nodes in ["w2", ""] {
        let mut world = World::new();
        world.run_on(nodes);
        world.data(1);
        assert!(!world.is_constrained());
        world.run_on("");
        assert!(!world.is_constrained());
        assert!(
            world
                .problems()
                .contains("shop uses another directory on w2")
        );
        assert_eq!(world.next(), Next::Nothing);
        let (plan, is_pinned) = world.deploy(Some(spec(&[])), spec(&[]), false);
        assert!(!is_pinned && plan.problems.len() == 1);
        world.service.pins.insert("db".into());
        world.is_constrained();
        assert_eq!(world.next(), Next::Start(Job::SetAside("db".into(), W2)));
    }
    let mut world = World::new();
    world.run_on("w2");
    assert!(!world.deploy(Some(spec(&[])), spec(&[]), false).1);
}

#[test]
fn deploys_and_rollbacks_add_the_constraint_but_run_no_job_for_it() {
    let job = |constraints: &[&str], image: &str| {
        let mut spec = spec(constraints);
        spec["Mode"] = json!({ "ReplicatedJob": {} });
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
        spec
    };
    let mut world = World::reviewed();
    for (present, file, expected) in [
        (None, spec(&[]), (Act::Create, true)),
        (Some(spec(&[PIN])), spec(&[]), (Act::Keep, true)),
        (Some(spec(&[])), spec(&[]), (Act::Update, true)),
        (None, job(&[], "a"), (Act::Create, true)),
        (Some(job(&[], "a")), job(&[], "a"), (Act::Keep, false)),
        (Some(job(&[], "a")), job(&[], "b"), (Act::Update, true)),
        (
            Some(job(&["node.labels.volume.db==here"], "a")),
            job(&[], "a"),
            (Act::Keep, true),
        ),
    ] {
        for is_rollback in [false, true] {
            let (plan, is_pinned) = world.deploy(present.clone(), file.clone(), is_rollback);
            assert_eq!((plan.services[0].act, is_pinned), expected, "{present:?}");
        }
    }
    let volume = world.volumes.volumes.remove("db").unwrap();
    world.pins.keep_unpinned("db", &volume);
    assert!(!world.deploy(None, spec(&[PIN]), true).1);
    assert!(world.deploy(None, spec(&[PIN]), false).1);
    assert_eq!(
        world.pins.new_volume("db", "new".into(), UnixMillis(5)).key,
        volume.key
    );
}

#[test]
fn a_renamed_stack_does_not_start_on_an_empty_volume() {
    let mut renamed = spec(&[PIN]);
    renamed["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["Source"] = json!("new_db");
    let mut world = World::reviewed();
    assert!(world.deploy(None, renamed.clone(), false).0.problems[0].fails);
    world.service = ServiceVolumes::of("shop", &renamed);
    world.nodes[0].swarm["Spec"]["Labels"] = json!({});
    world.is_constrained();
    assert_eq!(world.next(), Next::Nothing);
    assert!(world.problems().contains("is not mounted by shop"));
}

#[test]
fn v1_the_directory_in_use_is_the_data() {
    let mut world = World::new();
    world.volume().owner = None;
    world.run_on("w2");
    world.data(1).in_use = true;
    assert_eq!(world.next(), Next::Start(Job::Adopt("db".into(), W2)));
    world.holdings(1).with_options.insert("db".into());
    // Version 0.8.0 looks for this sentence instead of the code.
    let sentence = "has a driver or options, so it cannot be pinned";
    assert!(
        matches!(world.next(), Next::Blocked(why, Some(BlockedCode::NotPinnable)) if why.contains(sentence))
    );
}

#[test]
fn v1_a_service_that_is_scaled_to_zero_has_no_label() {
    let mut world = World::reviewed();
    let may_keep = |world: &World| {
        let volume = &world.volumes.volumes["db"];
        world
            .view()
            .may_have_label(&world.nodes[0].swarm, "db", volume)
    };
    assert!(may_keep(&world));
    world.service.replicas = Some(0);
    assert!(!may_keep(&world));
    world.nodes[0].swarm["Spec"]["Labels"] = json!({});
    assert_eq!(world.next(), Next::Nothing);
    world.service.replicas = Some(1);
    assert_eq!(world.next(), Next::Start(Job::Label));
}

#[test]
fn data_outside_the_volume_blocks_a_move_but_no_evacuation() {
    let mut world = World::reviewed();
    world.service.pins.insert("db".into());
    world.holdings(0).immovable.push(ImmovableMount {
        service: "shop".into(),
        target: "/srv/data".into(),
        device: Some("/mnt/disk".into()),
    });
    world.is_constrained();
    assert_eq!(world.problems(), "does not contain /srv/data of shop");
    world.volume().request = Some(VolumeRequest::Move(W2));
    let moves = |world: &World| matches!(world.next(), Next::Start(Job::Move { .. }));
    assert!(moves(&world));
    world.pins.checked_moves.insert("db".into());
    assert!(matches!(world.next(), Next::Refuse(_, why) if why.contains("/srv/data")));
    world.holdings(0).leaving = true;
    assert!(moves(&world));
    world.holdings(0).leaving = false;
    world.nodes[0].swarm["Spec"]["Availability"] = json!("drain");
    assert!(moves(&world));
}

#[test]
fn an_unpinned_volume_blocks_a_move_unless_it_is_forced_or_evacuates_the_node() {
    let with = |change: fn(&mut World)| {
        let mut world = World::reviewed();
        world.service.pins.insert("db".into());
        world.service.mounts.insert("logs".into());
        let logs = world.holdings(0).volumes.entry("logs".into()).or_default();
        logs.has_data = true;
        world.volume().request = Some(VolumeRequest::Evacuate(Vec::new()));
        change(&mut world);
        let services = [&world.service].into_iter();
        let left = left_behind(services, |volume| volume == "db", &world.nodes[0]);
        let left: Vec<String> = left.iter().map(ToString::to_string).collect();
        assert_eq!(left, ["shop has data in logs, a volume that is not pinned"]);
        world.next()
    };
    let moves = |waits| {
        Next::Start(Job::Move {
            to: W2,
            urgent: true,
            waits,
        })
    };
    assert!(matches!(with(|_| {}), Next::Refuse(_, why) if why.contains("volume pin logs")));
    assert_eq!(with(|world| world.holdings(0).leaving = true), moves(false));
    let forced = with(|world| world.pins.forced_moves = ["db".to_owned()].into());
    assert_eq!(forced, moves(true));
    let drained = with(|world| {
        world.volume().request = None;
        world.nodes[0].swarm["Spec"]["Availability"] = json!("drain");
    });
    assert_eq!(drained, moves(false));
}

#[test]
fn an_operator_s_move_to_any_node_waits_for_the_tasks_unless_the_owner_is_leaving() {
    let mut world = World::reviewed();
    world.service.pins.insert("db".into());
    world.volume().request = Some(VolumeRequest::Evacuate(Vec::new()));
    let moves = |waits| {
        Next::Start(Job::Move {
            to: W2,
            urgent: true,
            waits,
        })
    };
    assert_eq!(world.next(), moves(false), "a rolling upgrade's request");
    world.pins.checked_moves.insert("db".into());
    assert_eq!(world.next(), moves(true));
    world.holdings(0).leaving = true;
    assert_eq!(world.next(), moves(false));
}

#[test]
fn v1_a_sidecar_does_not_decide_where_a_constrained_service_has_its_data() {
    let mut world = World::new();
    world.volume().owner = None;
    world.data(0).mark = None;
    world.run_on("w2");
    let sidecar = world.holdings(1).volumes.entry("db".into()).or_default();
    sidecar.in_use = true;
    let services = [
        ServiceVolumes::of("db", &spec(&[PIN])),
        world.service.clone(),
    ];
    let view = VolumesInput {
        services: &services,
        ..world.view()
    };
    let next = next(&view, &["db".to_owned()].into());
    assert_eq!(next, Next::Start(Job::Adopt("db".into(), W1)));
}

#[test]
fn a_service_with_volumes_on_two_nodes_is_constrained_only_when_it_gets_new_tasks() {
    let mut world = World::reviewed();
    let other = world.volumes.volumes.entry("other".into()).or_default();
    other.owner = Some(Owner {
        node: W2,
        name: "w2".into(),
        mark: 8,
    });
    world.service.mounts.insert("other".into());
    world.run_on("");
    assert!(!world.is_constrained());

    let mut file = spec(&[]);
    file["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!(["db", "other"].map(|name| json!({ "Type": "volume", "Source": name })));
    for owner in [W2, W1] {
        let other = world.volumes.volumes.get_mut("other").unwrap();
        other.owner.as_mut().unwrap().node = owner;
        for is_rollback in [false, true] {
            assert!(world.deploy(None, file.clone(), is_rollback).1);
        }
    }
}

#[test]
fn the_key_of_an_unpinned_volume_is_kept_until_a_new_pin_uses_it() {
    let is_kept = |change: fn(&mut World)| {
        let mut world = World::reviewed();
        let volume = world.volume().clone();
        world.pins.keep_unpinned("db", &volume);
        change(&mut world);
        world.pins.drop_reused_keys(&world.volumes);
        world.pins.unpinned.contains_key("db")
    };
    assert!(!is_kept(|_| {}));
    assert!(is_kept(|world| world.volume().key = "from 0.2.0".into()));
    assert!(is_kept(|world| world.volumes.volumes.clear()));
    assert!(is_kept(|world| world.pins.reviewed.clear()));
    assert!(is_kept(
        |world| world.pins.unpinning = ["db".to_owned()].into()
    ));
}
