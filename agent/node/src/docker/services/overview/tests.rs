use super::*;
use serde_json::{Value, json};
use swarmer_plan::spec::json::unix_millis;
use swarmer_plan::spec::labels::STACK_LABEL;

const NOW: &str = "2026-01-01T00:01:00.5Z";

fn docker_task(second: u32, desired: &str, state: &str, spec: &Value) -> Task {
    let time = format!("2026-01-01T00:00:{second}.123456789Z");
    let error = (state == "failed").then_some("task: non-zero exit (1)");
    Task(json!({
        "ID": time, "ServiceID": "s", "Slot": 1, "NodeID": "n", "CreatedAt": time,
        "Version": { "Index": second }, "DesiredState": desired, "Spec": spec,
        "Status": { "State": state, "Timestamp": time, "Err": error },
    }))
}

fn overview(service: &Service, tasks: &[Task], unreachable: bool) -> ServiceOverview {
    let nodes = [Node(
        json!({ "ID": "n", "Description": { "Hostname": "ip-10-0-0-4" } }),
    )];
    let name = "w1".to_owned();
    let members = [("n".to_owned(), ClusterNode { name, unreachable })].into();
    let now = unix_millis(&json!(NOW));
    let all = overviews(
        std::slice::from_ref(service),
        tasks,
        &nodes,
        &members,
        &ClusterStatus::default(),
        now,
    );
    all.unwrap().remove(0)
}

#[test]
fn a_version_that_changes_only_the_health_check_has_its_own_restarts() {
    let version = |test: &str| json!({ "ContainerSpec": { "Healthcheck": { "Test": [test] } } });
    let mut template = version("new");
    template["Runtime"] = json!("container");
    let service = Service(json!({ "ID": "s", "Spec": {
        "Name": "shop_web", "Labels": { STACK_LABEL: "shop" },
        "Mode": { "Replicated": { "Replicas": 1 } }, "TaskTemplate": template,
    }}));
    let tasks = |failed: &str| {
        [
            docker_task(50, "shutdown", "failed", &version(failed)),
            docker_task(55, "shutdown", "failed", &version(failed)),
            docker_task(59, "running", "running", &version("new")),
        ]
    };
    let fixed = overview(&service, &tasks("old"), false);
    assert_eq!(fixed.health, Health::Healthy);
    assert_eq!((fixed.restarts, fixed.available), (0, 1));
    assert_eq!(fixed.stack.as_deref(), Some("shop"));
    assert_eq!(fixed.nodes, ["w1"]);
    let crashing = overview(&service, &tasks("new"), false);
    assert_eq!(crashing.health, Health::Failing);
    assert_eq!(crashing.restarts, 2);
    let lost = overview(&service, &tasks("old"), true);
    assert_eq!(lost.reason.as_deref(), Some("node w1 is unreachable"));
    assert_eq!((lost.available, lost.nodes.len()), (0, 0));
}

#[test]
fn a_task_that_survives_a_change_of_placement_keeps_its_restarts() {
    let restarts = |constraint: &str| {
        let service = Service(json!({ "ID": "s", "Spec": {
            "Name": "shop_db", "Mode": { "Replicated": { "Replicas": 1 } },
            "TaskTemplate": { "Placement": { "Constraints": [constraint] } },
        }}));
        let tasks = [
            docker_task(50, "shutdown", "failed", &json!({})),
            docker_task(59, "running", "running", &json!({})),
        ];
        overview(&service, &tasks, false).restarts
    };
    assert_eq!(restarts("node.hostname == ip-10-0-0-4"), 1);
    assert_eq!(restarts("node.hostname == another"), 0);
}

#[test]
fn a_global_service_needs_no_task_on_a_node_that_has_left_its_constraints() {
    let template = json!({ "Placement": { "Constraints": ["node.role == worker"] } });
    let services = vec![Service(json!({ "ID": "s", "Spec": {
        "Name": "logs", "Mode": { "Global": {} }, "TaskTemplate": template,
    }}))];
    let mut ended = docker_task(10, "shutdown", "rejected", &template);
    ended["NodeID"] = json!("new");
    let tasks = [ended, docker_task(20, "running", "running", &template)];
    for (role, expected) in [("manager", Health::Healthy), ("worker", Health::Failing)] {
        let nodes = [("n", "worker"), ("new", role)];
        let nodes = nodes.map(|(id, role)| Node(json!({ "ID": id, "Spec": { "Role": role } })));
        let now = unix_millis(&json!(NOW));
        let all = overviews(
            &services,
            &tasks,
            &nodes,
            &ClusterNodes::new(),
            &ClusterStatus::default(),
            now,
        );
        assert_eq!(all.unwrap()[0].health, expected, "{role}");
    }
}

#[test]
fn the_first_run_of_a_job_has_no_index() {
    let mut job = Service(json!({
        "ID": "s", "JobStatus": { "JobIteration": {} },
        "Spec": { "Name": "migrate", "Mode": { "ReplicatedJob": { "TotalCompletions": 1 } } },
    }));
    let first = docker_task(10, "complete", "complete", &json!({}));
    let mut second = docker_task(20, "shutdown", "failed", &json!({}));
    second["JobIteration"] = json!({ "Index": 1 });
    let completed = overview(&job, std::slice::from_ref(&first), false);
    assert_eq!(completed.health, Health::Completed);
    job["JobStatus"]["JobIteration"]["Index"] = json!(1);
    let failed = json!(overview(&job, &[first, second], false));
    assert_eq!(failed["health"], "failing");
    assert_eq!(failed["mode"], "replicated-job");
    assert_eq!(failed["name"], "migrate");
}
