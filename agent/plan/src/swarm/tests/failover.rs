use FailoverReason::{ForgottenTask, HalfWay, NoLongerNeeded, NodeUnreachable, Scaled, Surplus};
use serde_json::{Value, json};

use super::*;
use crate::spec::replicas::{FAILOVER_LABEL, PASSING, Replicas, TEMPORARY_REPLICAS};
use crate::spec::{Node, Service, Task};

/// Services that get no temporary replicas, or fewer.
mod obstacles;

/// The leader `sa`, the manager `sb` and the worker `sw`, with services and tasks as Docker lists them.
struct World {
    scenario: Scenario,
    services: Vec<Service>,
    /// Service, slot and node. A pending task has no node.
    tasks: Vec<(&'static str, u64, &'static str)>,
    quiet: bool,
    surplus: bool,
    /// The slots whose tasks do not run yet, within the time limit.
    starting: Vec<u64>,
}

type Change = fn(&mut World);

fn service(id: &str, replicas: u64) -> Service {
    Service(json!({
        "ID": id,
        "Spec": {
            "Name": id,
            "Labels": {},
            "Mode": { "Replicated": { "Replicas": replicas } },
            "TaskTemplate": { "ContainerSpec": { "Image": "app:1" } },
        },
        "ServiceStatus": { "RunningTasks": 0, "DesiredTasks": replicas },
    }))
}

fn unreachable() -> FailoverReason {
    NodeUnreachable("sw".into())
}

impl World {
    /// `api` has one replica on `sa` and one on `sw`, which has just lost power.
    fn new() -> Self {
        let mut world = Self {
            scenario: leader_plan(vec![manager("sb", 2), worker("sw", 9)]),
            services: vec![service("api", 2)],
            tasks: vec![("api", 1, "sa"), ("api", 2, "sw")],
            quiet: true,
            surplus: false,
            starting: Vec::new(),
        };
        for (id, last) in [("sa", 1), ("sb", 2), ("sw", 9)] {
            world.scenario.node(id).inspect = Node(json!({
                "Status": { "Addr": format!("10.0.0.{last}") },
                "Description": {
                    "Hostname": id,
                    "Platform": { "OS": "linux", "Architecture": "x86_64" },
                    "Resources": { "NanoCPUs": 100, "MemoryBytes": 100 },
                },
            }));
        }
        world.report(&[("api", "app:1", false), ("web", "app:1", false)]);
        world.scenario.members.get_mut(&W).unwrap().status = MemberStatus::Lapsed;
        world.seen().unreachable.insert("sw".into());
        world
    }

    /// The same after the failover: a temporary replica runs on `sb`.
    fn raised() -> Self {
        let mut world = Self::new();
        assert_eq!(world.round().0, [(2, 1, unreachable())]);
        world.tasks.push(("api", 3, "sb"));
        assert_eq!(world.round(), (vec![], vec![]));
        world
    }

    fn seen(&mut self) -> &mut FailoverView {
        &mut self.scenario.swarm.as_mut().unwrap().failover
    }

    fn report(&mut self, containers: &[(&str, &str, bool)]) {
        self.seen().volume_reports = vec![task_volumes_fact(containers.iter().copied())];
    }

    fn spec(&mut self) -> &mut Value {
        &mut self.services[0]["Spec"]
    }

    fn template(&mut self) -> &mut Value {
        &mut self.spec()["TaskTemplate"]
    }

    fn status(&mut self, state: &str) {
        self.services[0]["UpdateStatus"] = json!({ "State": state });
    }

    fn node_returns(&mut self) {
        self.scenario.members.get_mut(&W).unwrap().status = MemberStatus::Alive;
        self.seen().unreachable.clear();
    }

    /// Updates `api` as Swarm does.
    fn update(&mut self, change: impl FnOnce(&mut Value)) {
        self.services[0]["PreviousSpec"] = self.spec().clone();
        self.services[0]["UpdateStatus"] = Value::Null;
        change(self.spec());
    }

    fn scale(&mut self, count: u64) {
        self.update(|spec| spec["Mode"]["Replicated"]["Replicas"] = json!(count));
    }

    /// Writes the count and the label, as an agent or a deploy does.
    fn write(&mut self, asked: u64, stand_ins: u64) {
        let replicas = Replicas { asked, stand_ins };
        self.scale(replicas.all());
        self.spec()["Labels"] = match stand_ins {
            0 => json!({}),
            _ => json!({ TEMPORARY_REPLICAS: replicas.label() }),
        };
    }

    fn roll_back(&mut self) {
        let previous = self.services[0]["PreviousSpec"].clone();
        self.update(|spec| *spec = previous);
        self.status("rollback_completed");
    }

    fn observe(&mut self) {
        let read = |service| ReplicatedService::read(service, self.quiet).unwrap();
        let mut services: Vec<ReplicatedService> = self.services.iter().map(read).collect();
        services[0].surplus = self.surplus;
        services[0].is_recent = !self.starting.is_empty();
        let tasks = self.tasks.iter().map(|(id, slot, node)| {
            let at = services.iter().position(|service| service.id == *id).unwrap();
            let spec = &self.services[at]["Spec"]["TaskTemplate"];
            let state = if self.starting.contains(slot) { "starting" } else { "running" }; let task = Task(json!({ "Status": { "State": state }, "ServiceID": id, "Slot": slot, "NodeID": node, "Spec": spec }));
            WantedTask::read(&task, Some(&services[at]), true)
        });
        let tasks = tasks.collect();
        let seen = self.seen();
        seen.services = services;
        seen.tasks = seen.needs_tasks().then_some(tasks);
    }

    /// Plans and acts once. Returns the new counts with their reasons, and the declined failovers. Only the
    /// records carry over from round to round, so each round could be that of a new leader.
    fn round(&mut self) -> (Vec<(u64, u64, FailoverReason)>, Vec<NoFailover>) {
        self.observe();
        let mut changes = Vec::new();
        let mut declined = Vec::new();
        for step in self.scenario.steps() {
            let records = &mut self.scenario.records;
            match step {
                SwarmStep::RecordChanging(value) => {
                    records.changing = Some(Indexed { value, index: 1 })
                }
                SwarmStep::RecordFailovers(value) => {
                    records.failovers = Some(Indexed { value, index: 1 });
                }
                SwarmStep::DeclineFailover(one) => declined.push(one.reason),
                SwarmStep::SetTemporaryReplicas(one) => {
                    assert!((records.changing.iter()).any(|at| at.value.services.contains("api")));
                    let Replicas { asked, stand_ins } = one.replicas;
                    self.write(asked, stand_ins);
                    changes.push((asked, stand_ins, one.reason));
                }
                _ => {}
            }
        }
        (changes, declined)
    }
}

#[test]
fn s6_temporary_replicas_last_until_the_node_is_back_or_its_tasks_are_replaced() {
    let endings: [Change; 4] = [
        World::node_returns,
        |world| world.seen().unreachable.clear(),
        |world| world.tasks[1] = ("api", 2, "sb"),
        |world| world.tasks[1] = ("api", 2, ""),
    ];
    for ending in endings {
        let mut world = World::raised();
        ending(&mut world);
        assert_eq!(world.round().0, [(2, 0, NoLongerNeeded)]);
        world.tasks = vec![("api", 1, "sa"), ("api", 3, "sb")];
        assert_eq!(world.round(), (vec![], vec![]));
    }
}

#[test]
fn s6_no_failover_while_the_engine_or_the_proxy_answers() {
    let mut world = World::new();
    world.seen().unreachable.clear();
    assert_eq!(world.round(), (vec![], vec![]));
}

#[test]
fn s6_nothing_changes_if_the_tasks_cannot_be_listed() {
    let mut world = World::raised();
    world.observe();
    world.seen().tasks = None;
    let is_change = |step: &SwarmStep| matches!(step, SwarmStep::SetTemporaryReplicas(_));
    assert!(!world.scenario.steps().iter().any(is_change));
}

#[test]
fn s6_the_count_that_an_operator_sets_during_a_failover_wins() {
    let cases: [(&str, u64, Change); 9] = [
        ("scale up", 5, |world| world.scale(5)),
        ("scale to the raised count", 3, |world| world.scale(3)),
        ("scale to the former count", 2, |world| world.scale(2)),
        ("scale to zero", 0, |world| world.scale(0)),
        ("scale twice within a round", 3, |world| {
            world.scale(5);
            world.scale(3);
        }),
        ("deploy the raised count", 3, |world| world.write(3, 0)),
        ("deploy the former count", 2, |world| world.write(2, 0)),
        ("roll back", 2, World::roll_back),
        ("turn failover off", 2, |world| {
            world.update(|spec| spec["Labels"][FAILOVER_LABEL] = json!("off"));
        }),
    ];
    for (name, expected, change) in cases {
        let mut world = World::raised();
        change(&mut world);
        for round in 0..4 {
            if round == 2 {
                world.node_returns();
            }
            world.round();
            let spec = world.spec();
            assert_eq!(spec["Mode"]["Replicated"]["Replicas"], expected, "{name}");
            assert!(spec["Labels"][TEMPORARY_REPLICAS].is_null(), "{name}");
        }
    }
}

#[test]
fn s6_the_next_outage_gets_a_failover_again() {
    let mut world = World::raised();
    world.scale(2);
    let overridden = (vec![(2, 0, Scaled)], vec![NoFailover::Overridden]);
    assert_eq!(world.round(), overridden);
    world.tasks.pop();
    world.seen().unreachable.clear();
    world.round();
    world.seen().unreachable.insert("sw".into());
    assert_eq!(world.round().0, [(2, 1, unreachable())]);
}

#[test]
fn s6_other_updates_during_a_failover_keep_the_count_that_was_asked_for() {
    let changes: [Change; 2] = [
        |world| world.update(|spec| spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!("b")),
        |world| {
            world.scale(5);
            world.roll_back();
        },
    ];
    for change in changes {
        let mut world = World::raised();
        change(&mut world);
        assert_eq!(world.round(), (vec![], vec![]));
        world.node_returns();
        assert_eq!(world.round().0, [(2, 0, NoLongerNeeded)]);
    }
}

#[test]
fn s6_an_update_is_only_interrupted_if_a_temporary_replica_blocks_it() {
    for (state, second, is_lowered) in [
        ("updating", "sa", false),
        ("updating", "", true),
        ("paused", "", false),
    ] {
        let mut world = World::raised();
        world.tasks[1] = ("api", 2, second);
        world.status(state);
        assert_eq!(world.round().0.len(), usize::from(is_lowered), "{state}");
    }
}

#[test]
fn s6_harmful_temporary_replicas_of_version_0_2_0_are_removed() {
    let cases: [(bool, Change); 4] = [
        (false, |_| {}),
        (false, |world| world.report(&[])),
        (true, |world| world.report(&[("api", "app:1", true)])),
        (true, |world| {
            world.template()["Placement"] = json!({ "MaxReplicas": 1 });
            world.scenario.node("sb").availability = Availability::Drain;
        }),
    ];
    for (is_removed, change) in cases {
        let mut world = World::new();
        world.write(2, 1);
        world.tasks.push(("api", 3, ""));
        change(&mut world);
        let removal = is_removed.then_some((2, 0, NoLongerNeeded));
        assert_eq!(world.round().0, Vec::from_iter(removal));
    }
}

#[test]
fn s6_a_pending_task_that_swarm_has_forgotten_is_replaced() {
    let mut world = World::raised();
    world.node_returns();
    world.round();
    world.template()["Placement"] =
        json!({ "MaxReplicas": 1, "Constraints": ["node.hostname!=sb"] });
    world.tasks = vec![("api", 1, "sa"), ("api", 2, "")];
    world.scenario.node("sw").availability = Availability::Pause;
    assert_eq!(world.round().0, [], "no node has room");
    world.scenario.node("sw").availability = Availability::Active;
    world.quiet = false;
    assert_eq!(world.round().0, [], "Swarm may still schedule it");
    world.quiet = true;
    assert_eq!(world.round().0, [(2, 1, ForgottenTask)]);
    world.quiet = false;
    assert_eq!(world.round().0, [], "the new task does not exist yet");
    world.tasks.push(("api", 3, ""));
    world.quiet = true;
    assert_eq!(world.round().0, [], "the new task is not scheduled yet");
    world.tasks[2] = ("api", 3, "sw");
    assert_eq!(world.round().0, [(2, 0, NoLongerNeeded)]);

    // Docker's counts are equal if a dead node's task hides the missing one.
    world.tasks.pop();
    world.services[0]["ServiceStatus"]["RunningTasks"] = json!(2);
    world.seen().has_down_node = true;
    assert_eq!(world.round().0, [(2, 1, ForgottenTask)]);

    let mut untouched = World::new();
    untouched.node_returns();
    untouched.tasks[1] = ("api", 2, "");
    assert_eq!(untouched.round().0, []);
}

#[test]
fn s6_a_scale_down_that_swarm_has_dropped_is_repeated() {
    for (state, expected) in [("completed", Some((2, 0, Surplus))), ("updating", None)] {
        let mut world = World::new();
        world.node_returns();
        world.surplus = true;
        world.status(state);
        assert_eq!(world.round().0, Vec::from_iter(expected));
    }
}

#[test]
fn s6_the_next_leader_completes_a_change_but_never_undoes_a_rollback() {
    fn pass(world: &mut World, value: &str) {
        world.update(|spec| spec["Labels"][PASSING] = json!(value));
    }
    fn complete_and_roll_back(world: &mut World) {
        world.write(2, 1);
        world.roll_back();
    }
    let cases: [(bool, Change); 5] = [
        (true, |_| {}),
        (false, |world| world.scenario.records.changing = None),
        (false, complete_and_roll_back),
        (false, |world| {
            complete_and_roll_back(world);
            world.scale(4);
        }),
        (true, |world| {
            complete_and_roll_back(world);
            pass(world, "8");
        }),
    ];
    for (row, (is_completed, change)) in cases.into_iter().enumerate() {
        let mut world = World::new();
        let services = ["api".to_owned()].into();
        let value = Changing { services };
        world.scenario.records.changing = Some(Indexed { value, index: 1 });
        // Services that 0.2.0 stored have an empty value.
        pass(&mut world, "");
        change(&mut world);
        let changes = world.round().0;
        let completes = changes.iter().any(|change| change.2 == HalfWay);
        assert_eq!(completes, is_completed, "row {row}");
    }
}

#[test]
fn a_malformed_label_means_no_temporary_replicas() {
    for label in ["", "2", "a+1", "4+-1", "18446744073709551615+4"] {
        assert_eq!(Replicas::read(3, Some(label)), Replicas::read(3, None));
    }
}

#[test]
fn a_temporary_replica_stays_until_enough_replicas_run() {
    let mut world = World::raised();
    world.tasks[1] = ("api", 2, "sb");
    world.starting = vec![2, 3];
    assert_eq!(world.round().0, []);
    world.starting = vec![2];
    assert_eq!(world.round().0, [(2, 0, NoLongerNeeded)]);
}
