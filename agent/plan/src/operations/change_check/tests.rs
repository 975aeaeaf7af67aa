//! Tests of the check before a change of one service.

use serde_json::{Value, json};

use super::ServiceChange::{Image, Restart, RollBack};
use super::*;
use crate::problem_code::Acceptance;
use crate::risks::Accepted;
use crate::spec::Service;

const PIN: &str = "node.labels.volume.db == here";

fn service(replicas: u64, mount: &Value, constraint: &str) -> Service {
    Service(json!({ "Spec": {
        "Name": "db",
        "Mode": { "Replicated": { "Replicas": replicas } },
        "UpdateConfig": { "Order": "start-first" },
        "TaskTemplate": {
            "ContainerSpec": { "Mounts": [mount] },
            "Placement": { "Constraints": [constraint] },
        },
    }}))
}

fn mount(kind: &str, source: &str, read_only: bool) -> Value {
    json!({ "Type": kind, "Source": source, "ReadOnly": read_only })
}

/// Checks a service whose task runs on `node`. The node `run` stands for a task of `swarmer run` instead.
fn check(service: &Service, node: &str, change: &ServiceChange) -> ChangeCheck {
    let nodes = [
        ("n1", "active"),
        ("n2", "active"),
        ("paused", "pause"),
        ("dead", "active"),
    ];
    let task = [Task {
        node: node.into(),
        state: "running".into(),
        container: "c".into(),
        is_wanted: true,
        ..Task::default()
    }];
    let (tasks, run_tasks) = task.split_at(usize::from(node != "run"));
    let state = ServiceState {
        service,
        tasks,
        run_tasks,
        nodes: &nodes
            .map(|(id, state)| Node(json!({ "ID": id, "Spec": { "Availability": state } }))),
        is_reachable: &|id| id != "dead",
    };
    state.check(change, Vec::new())
}

fn scale(service: &Service, replicas: u64) -> ChangeCheck {
    check(service, "n1", &ServiceChange::Replicas(replicas))
}

/// Whether the order is a risk, and the number of other risks. `None`: the change is refused.
fn outline(check: &ChangeCheck) -> Option<(bool, usize)> {
    let outline = (check.start_first_risk.is_some(), check.risks.len());
    check.refusal.is_none().then_some(outline)
}

#[test]
fn replacing_a_task_asks_before_it_adds_a_writer_or_leaves_data_behind() {
    let volume = mount("volume", "db", false);
    let reader = mount("volume", "db", true);
    for (mount, constraint, node, expected, may_restart) in [
        (&volume, PIN, "n1", (true, 0), true),
        (&volume, "node.hostname == a", "n1", (true, 0), true),
        // moby/moby#25446
        (&volume, "node.role == worker", "n1", (true, 1), true),
        (&volume, PIN, "paused", (true, 1), false),
        (&volume, PIN, "dead", (true, 1), false),
        (&reader, PIN, "dead", (false, 0), true),
    ] {
        let service = service(1, mount, constraint);
        let found = [Image("db:2".into()), Restart];
        let found = found.map(|change| outline(&check(&service, node, &change)));
        let expected = [Some(expected), may_restart.then_some(expected)];
        assert_eq!(found, expected, "{mount} {constraint} {node}");
    }
}

#[test]
fn a_rollback_is_checked_with_the_previous_count_and_rollback_policy() {
    for (replicas, image, order, expected) in [
        (2, None, "start-first", (false, 1)),
        (1, Some("db:1"), "stop-first", (false, 0)),
        (1, Some("db:1"), "start-first", (true, 0)),
    ] {
        let volume = mount("volume", "db", false);
        let mut previous = service(replicas, &volume, PIN)["Spec"].take();
        previous["RollbackConfig"]["Order"] = json!(order);
        if let Some(image) = image {
            previous["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
        }
        let mut service = service(1, &volume, PIN);
        assert_eq!(check(&service, "n1", &RollBack), ChangeCheck::default());
        service["PreviousSpec"] = previous;
        let found = outline(&check(&service, "n1", &RollBack));
        assert_eq!(found, Some(expected), "{service}");
    }
}

#[test]
fn a_scheduled_job_is_neither_scaled_nor_restarted() {
    let mut job = service(0, &mount("volume", "db", false), PIN);
    let restarted = check(&job, "n1", &Restart).refusal.unwrap();
    assert_eq!(restarted.problem, "db has no replicas");
    job["Spec"]["Labels"] = json!({ "swarmer.cron": "@daily" });
    let scaled = scale(&job, 1).refusal.unwrap();
    assert_eq!(scaled.problem, "db cannot be scaled: it is a scheduled job");
    let restarted = check(&job, "n1", &Restart).refusal.unwrap();
    assert!(restarted.next.contains("`swarmer job run db`"));
    assert_eq!(
        check(&job, "n1", &Image("db:2".into())),
        ChangeCheck::default()
    );
    assert!(scale(&job, 0).refusal.is_some());
    job["Spec"]["Mode"]["Replicated"]["Replicas"] = json!(1);
    assert_eq!(scale(&job, 0), ChangeCheck::default());
}

#[test]
fn scaling_asks_before_it_adds_a_second_writer() {
    for (mount, from, to, risks) in [
        // moby/moby#26445
        (mount("volume", "db", false), 1, 2, 1),
        (mount("volume", "db", false), 0, 3, 1),
        (mount("volume", "db", false), 0, 1, 0),
        (mount("volume", "db", false), 3, 2, 0),
        (mount("volume", "db", true), 1, 2, 0),
        (mount("volume", "", false), 1, 2, 0),
        // colinmollenhour/mariadb-galera-swarm#69
        (mount("volume", "db-{{.Task.Slot}}", false), 1, 2, 0),
        (mount("volume", "{{.Service.Name}}", false), 1, 2, 1),
        (mount("bind", "/srv/db", false), 1, 2, 1),
        (mount("bind", "/run/docker.sock", false), 1, 2, 0),
    ] {
        let found = outline(&scale(&service(from, &mount, PIN), to));
        assert_eq!(found, Some((false, risks)), "{mount} from {from} to {to}");
    }
    let stopped = service(0, &mount("volume", "db", false), PIN);
    let beside_run = check(&stopped, "run", &ServiceChange::Replicas(1));
    assert_eq!(outline(&beside_run), Some((false, 1)));
    for (mode, expected) in [("Global", "global"), ("ReplicatedJob", "job")] {
        let refused = scale(&Service(json!({ "Spec": { "Mode": { mode: {} } } })), 2);
        assert!(refused.refusal.unwrap().problem.contains(expected));
    }
}

#[test]
fn k1_each_risk_of_a_change_has_a_code_that_yes_accepts() {
    let update = Image("db:2".into());
    let two = ServiceChange::Replicas(2);
    for (constraint, node, change, expected) in [
        (PIN, "n1", &ServiceChange::Stop, ""),
        (PIN, "n1", &two, "writer_added"),
        (PIN, "n1", &Restart, "writer_added"),
        (PIN, "dead", &update, "data_stranded,writer_added"),
        ("", "n1", &ServiceChange::Stop, "data_not_pinned"),
    ] {
        let service = service(1, &mount("volume", "db", false), constraint);
        let codes = Accepted::of(&check(&service, node, change).all_risks());
        assert_eq!(codes.to_string(), expected, "{change:?} on {node}");
        for code in &codes.0 {
            assert_eq!(
                ProblemCode::from(code.clone()).acceptance(),
                Some(Acceptance::Yes)
            );
        }
    }
}
