mod cancelled;
mod commands;
mod dependencies;

use std::time::Duration;

use serde_json::json;
use swarmer_core::model::UnixMillis;

use super::*;
use crate::spec::json::string;
use crate::spec::{Node, Service, Task};

/// 2001-09-09T01:46:40Z, when each test begins.
const START: u64 = 1_000_000_000_000;
const DEADLINE: u64 = 40;

/// A Swarm of two nodes, and a deploy in it. Times are in seconds since the start, from -40 to 79.
struct Swarm {
    seen: Observation,
    rollout: Rollout,
}

fn timestamp(second: i64) -> String {
    let second = second + 40;
    format!("2001-09-09T01:{}:{:02}Z", 46 + second / 60, second % 60)
}

fn version(image: &str) -> Value {
    json!({ "ContainerSpec": { "Image": image } })
}

fn replicated(name: &str, replicas: u64) -> Service {
    let mode = json!({ "Replicated": { "Replicas": replicas } });
    Service(
        json!({ "ID": name, "Spec": { "Name": name, "Mode": mode, "TaskTemplate": version("new") } }),
    )
}

fn one_shot(name: &str) -> Service {
    let mut service = replicated(name, 1);
    service["Spec"]["TaskTemplate"]["RestartPolicy"] = json!({ "Condition": "none" });
    service
}

fn job(name: &str, run: u64) -> Service {
    let mut job = replicated(name, 1);
    job["Spec"]["Mode"] = json!({ "ReplicatedJob": { "TotalCompletions": 1 } });
    job["JobStatus"] = json!({ "JobIteration": { "Index": run } });
    job
}

fn goal(services: &[Service], depends_on: &[(&str, &str, Condition)], skipped: &[&str]) -> Goal {
    let mut stack = Stack::default();
    for service in services {
        let name = string(&service["ID"]).to_owned();
        stack.services.insert(name, service.spec().clone());
    }
    for (service, dependency, condition) in depends_on {
        let conditions = stack.depends_on.entry((*service).to_owned()).or_default();
        conditions.insert((*dependency).to_owned(), *condition);
    }
    let skipped = skipped.iter().map(|name| (*name).to_owned()).collect();
    Goal {
        updated: stack.services.keys().cloned().collect(),
        ..Goal::of(&stack, &skipped)
    }
}

impl Swarm {
    fn ordered(services: &[Service], depends_on: &[(&str, &str, Condition)]) -> Self {
        let node = |id: &str| {
            Node(json!({
                "ID": id, "Description": { "Hostname": id },
                "Status": { "State": "ready" }, "Spec": { "Availability": "active" },
            }))
        };
        Self {
            seen: Observation {
                services: services.to_vec(),
                tasks: Vec::new(),
                nodes: vec![node("s1"), node("s2")],
                suspect_nodes: BTreeSet::new(),
            },
            rollout: Rollout::new(
                goal(services, depends_on, &[]),
                UnixMillis(START + DEADLINE * 1000),
            ),
        }
    }

    /// All services have been written.
    fn of(services: &[Service]) -> Self {
        let mut swarm = Self::ordered(services, &[]);
        assert!(swarm.step(0).starts_with("apply last"));
        swarm
    }

    /// Adds a task of the service's present version. A task that has ended is no longer wanted.
    fn add(&mut self, service: &str, slot: u64, state: &str, created: i64) -> &mut Value {
        let service = self.seen.service(service).unwrap();
        let task = Task(json!({
            "ID": format!("task{}", self.seen.tasks.len()), "ServiceID": service["ID"], "Slot": slot,
            "NodeID": "s1", "Spec": service["Spec"]["TaskTemplate"], "CreatedAt": timestamp(created),
            "JobIteration": service["JobStatus"]["JobIteration"],
        }));
        self.seen.tasks.push(task);
        self.set(self.seen.tasks.len() - 1, state, created)
    }

    fn set(&mut self, task: usize, state: &str, at: i64) -> &mut Value {
        let task = &mut self.seen.tasks[task];
        let error = (state == "failed").then_some("task: non-zero exit (1)");
        task["Status"] = json!({ "State": state, "Err": error, "Timestamp": timestamp(at) });
        task["UpdatedAt"] = json!(timestamp(at));
        let has_ended = ["failed", "complete"].contains(&state);
        task["DesiredState"] = json!(if has_ended { "shutdown" } else { "running" });
        task
    }

    /// The tasks that have ended so far are those of earlier deploys.
    fn begin_deploy(&mut self) {
        self.rollout.goal.earlier_tasks = self.seen.ended_tasks();
    }

    fn step(&mut self, second: u64) -> String {
        let time = Time {
            unix: UnixMillis(START + second * 1000),
            elapsed: Duration::from_millis(second * 1000),
        };
        match self.rollout.next(&self.seen, time) {
            RolloutStep::Apply { services, is_last } => {
                for name in &services {
                    self.rollout.applied(name);
                }
                let last = if is_last { " last" } else { "" };
                format!("apply{last} {}", Vec::from_iter(services).join(" "))
            }
            RolloutStep::Wait(waiting) => format!("wait {}", waiting.join("; ")),
            RolloutStep::Resume(service, forced) => format!("resume {service} {forced}"),
            RolloutStep::Succeed => "succeed".to_owned(),
            RolloutStep::Fail(failure) => format!("fail {} {:?}", failure.reason, failure.task),
        }
    }

    /// Lets time pass until the deploy does something else than to wait.
    fn run(&mut self, from: u64) -> (u64, String) {
        let mut steps = (from..80).map(|second| (second, self.step(second)));
        steps.find(|(_, step)| !step.starts_with("wait")).unwrap()
    }

    #[track_caller]
    fn fails(&mut self, from: u64, at: u64, parts: &[&str]) {
        let (second, step) = self.run(from);
        let has_all = parts.iter().all(|part| step.contains(part));
        assert!(step.starts_with("fail") && has_all, "{step}");
        assert_eq!(second, at, "{step}");
    }

    fn stuck(&self) -> Vec<String> {
        Vec::from_iter(
            self.rollout
                .goal
                .stuck(&self.seen, &["reverted"].into(), UnixMillis(START)),
        )
    }
}

#[test]
fn a_deploy_succeeds_five_seconds_after_its_last_replica_is_healthy() {
    let mut swarm = Swarm::of(&[replicated("web", 2), replicated("off", 0)]);
    swarm.add("web", 1, "running", 0);
    swarm.add("web", 2, "starting", 0);
    assert!(swarm.step(1).contains("web: 1 of 2 replicas are healthy"));
    assert!(swarm.step(9).contains("not passed its health check on s1"));
    swarm.set(1, "running", 10);
    assert_eq!(swarm.run(10), (15, "succeed".to_owned()));
}

#[test]
fn a_task_that_was_started_by_hand_does_not_fail_a_scheduled_job() {
    let mut template = one_shot("report");
    template["Spec"]["Labels"] = json!({ "swarmer.cron": "0 3 * * *" });
    let mut swarm = Swarm::of(&[template]);
    swarm.add("report", 1, "failed", 0);
    assert!(swarm.stuck().is_empty());
}

#[test]
fn a_job_counts_only_its_current_run() {
    let mut swarm = Swarm::of(&[job("migrate", 0)]);
    swarm.add("migrate", 0, "complete", -30);
    swarm.seen.services[0] = job("migrate", 1);
    assert!(swarm.step(1).contains("the job has not completed"));
    swarm.add("migrate", 0, "running", 1);
    assert!(swarm.step(2).starts_with("wait") && swarm.step(9).starts_with("wait"));
    swarm.set(1, "failed", 9);
    let reason =
        "migrate has failed, and Docker will not restart it: task: non-zero exit (1) on s1";
    swarm.fails(10, 11, &[reason, "task1"]);
}

#[test]
fn a_job_that_docker_retries_may_still_succeed() {
    let mut swarm = Swarm::of(&[job("migrate", 0)]);
    swarm.add("migrate", 0, "failed", 0);
    swarm.add("migrate", 0, "running", 1);
    assert!(swarm.step(1).starts_with("wait") && swarm.step(9).contains("non-zero exit"));
    swarm.set(1, "complete", 10);
    assert_eq!(swarm.step(10), "succeed");
}

#[test]
fn a_crash_loop_never_succeeds_although_it_runs_most_of_the_time() {
    // The first crash was before the deploy, which changes nothing.
    let mut swarm = Swarm::of(&[replicated("web", 1)]);
    swarm.add("web", 1, "running", -8);
    swarm.set(0, "failed", 0);
    swarm.begin_deploy();
    for (task, start) in (1..).zip([0, 8, 16, 24, 32]) {
        swarm.add("web", 1, "running", start);
        for second in start..start + 8 {
            let step = swarm.step(second.unsigned_abs());
            assert!(step.starts_with("wait"), "{second}: {step}");
            assert_eq!(step.contains("non-zero"), task > 1, "{second}: {step}");
        }
        swarm.set(task, "failed", start + 8);
    }
    swarm.add("web", 1, "running", 40);
    swarm.fails(40, DEADLINE, &["timed out", "non-zero exit", "task5"]);
}

#[test]
fn a_service_that_crashes_once_while_its_database_starts_succeeds() {
    let mut swarm = Swarm::of(&[replicated("web", 1)]);
    swarm.add("web", 1, "failed", 0);
    swarm.add("web", 1, "running", 6);
    assert_eq!(swarm.run(6), (11, "succeed".to_owned()));
}

#[test]
fn exit_code_0_is_fine_only_for_a_service_that_runs_once() {
    let mut swarm = Swarm::of(&[one_shot("init")]);
    swarm.add("init", 1, "complete", 0);
    swarm.seen.services[0]["UpdateStatus"] = json!({ "State": "paused" });
    assert_eq!(swarm.step(1), "succeed");
    let mut swarm = Swarm::of(&[one_shot("server")]);
    swarm.add("server", 1, "running", 0);
    assert_eq!(swarm.run(1), (6, "succeed".to_owned()), "it is no job");
    let mut swarm = Swarm::of(&[replicated("web", 1)]);
    swarm.add("web", 1, "complete", 0);
    swarm.add("web", 1, "ready", 1);
    swarm.fails(1, DEADLINE, &["exited with code 0"]);
    let mut with_port = one_shot("web");
    let mut on_failure = one_shot("web");
    with_port["Spec"]["EndpointSpec"] = json!({ "Ports": [{ "TargetPort": 80 }] });
    on_failure["Spec"]["TaskTemplate"]["RestartPolicy"]["Condition"] = json!("on-failure");
    for server in [with_port, on_failure] {
        let mut swarm = Swarm::of(&[server]);
        swarm.add("web", 1, "complete", 0);
        swarm.fails(
            1,
            2,
            &["is not a job, but its container exited with code 0"],
        );
    }
}

#[test]
fn healthy_replicas_of_the_old_version_do_not_count() {
    let mut swarm = Swarm::of(&[replicated("web", 1)]);
    swarm.add("web", 1, "running", -30)["Spec"] = version("old");
    let pending = swarm.add("web", 1, "pending", 0);
    pending["NodeID"] = Value::Null;
    pending["Status"]["Err"] = json!("no suitable node");
    swarm.fails(1, DEADLINE, &["0 of 1 replicas", "no suitable node"]);
}

#[test]
fn a_task_on_a_node_that_violates_a_new_constraint_is_outdated() {
    for (node, state, result) in [
        ("s1", "running", "succeed"),
        ("s1", "complete", "succeed"),
        ("s2", "running", "fail"),
    ] {
        let mut swarm = Swarm::of(&[one_shot("web")]);
        swarm.add("web", 1, state, -30);
        swarm.seen.services[0]["Spec"]["TaskTemplate"]["Placement"] =
            json!({ "Constraints": [format!("node.hostname == {node}")] });
        assert!(swarm.run(1).1.starts_with(result), "{node}");
    }
}

#[test]
fn an_update_that_docker_pauses_or_rolls_back_has_failed() {
    let mut swarm = Swarm::of(&[replicated("web", 1)]);
    swarm.add("web", 1, "failed", 0);
    swarm.add("web", 1, "running", 1);
    swarm.seen.services[0]["UpdateStatus"] = json!({ "State": "paused" });
    assert!(swarm.step(1).starts_with("wait") && swarm.step(3).starts_with("wait"));
    swarm.set(1, "failed", 4);
    swarm.add("web", 1, "ready", 4);
    swarm.fails(4, 5, &["Docker paused the update", "task1"]);

    let mut swarm = Swarm::of(&[replicated("web", 2)]);
    swarm.add("web", 1, "failed", 0);
    swarm.add("web", 1, "running", 1);
    swarm.add("web", 2, "running", -30)["Spec"] = version("old");
    swarm.seen.services[0]["UpdateStatus"] = json!({ "State": "paused" });
    swarm.fails(1, 2, &["Docker paused the update", "task0"]);

    let mut swarm = Swarm::of(&[replicated("web", 1)]);
    swarm.add("web", 1, "failed", 0);
    swarm.seen.services[0]["Spec"]["TaskTemplate"] = version("old");
    swarm.seen.services[0]["UpdateStatus"] = json!({ "State": "rollback_completed" });
    swarm.add("web", 1, "running", -30);
    swarm.fails(1, 2, &["was rolled back: task: non-zero exit", "task0"]);
}

#[test]
fn the_update_status_of_an_earlier_deploy_is_ignored() {
    for state in ["paused", "rollback_completed"] {
        let mut swarm = Swarm::of(&[replicated("web", 1)]);
        swarm.rollout.goal.updated.clear();
        swarm.add("web", 1, "failed", -31);
        swarm.add("web", 1, "running", -30);
        swarm.seen.services[0]["UpdateStatus"] = json!({ "State": state });
        swarm.begin_deploy();
        assert!(
            swarm.stuck().is_empty() && swarm.rollout.goal.is_met(&swarm.seen, UnixMillis(START))
        );
        assert_eq!(swarm.run(1).1, "succeed", "{state}");
    }
}

#[test]
fn a_deploy_waits_for_the_monitor_period_of_its_update() {
    let mut swarm = Swarm::of(&[replicated("web", 1)]);
    swarm.add("web", 1, "running", 0);
    swarm.seen.services[0]["UpdateStatus"] = json!({ "State": "updating" });
    swarm.step(1);
    assert!(swarm.step(20).contains("Docker is monitoring the update"));
    swarm.seen.services[0]["UpdateStatus"] = json!({ "State": "completed" });
    assert_eq!(swarm.step(21), "succeed");
}

#[test]
fn a_colleague_may_scale_a_service_but_not_replace_stop_or_remove_it() {
    type Change = fn(&mut Vec<Service>);
    let changes: [(Change, &str); 4] = [
        (|all| all[0] = replicated("web", 1), "succeed"),
        (
            |all| all[0]["Spec"]["TaskTemplate"] = version("other"),
            "web was changed by somebody else",
        ),
        (|all| all[0] = replicated("web", 0), "web was stopped"),
        (Vec::clear, "web was removed"),
    ];
    for (change, result) in changes {
        let mut swarm = Swarm::of(&[replicated("web", 2)]);
        swarm.add("web", 1, "running", 0);
        swarm.step(1);
        change(&mut swarm.seen.services);
        assert!(swarm.run(2).1.contains(result), "{result}");
    }
}

#[test]
fn tasks_on_a_disconnected_node_start_their_stable_period_again() {
    let mut swarm = Swarm::of(&[replicated("web", 1)]);
    swarm.add("web", 1, "running", 0);
    swarm.step(1);
    swarm.seen.nodes[0]["Status"]["State"] = json!("unknown");
    assert!(swarm.step(20).contains("lost contact with the task on s1"));
    swarm.seen.nodes[0]["Status"]["State"] = json!("ready");
    assert_eq!(swarm.run(21), (26, "succeed".to_owned()));
}

#[test]
fn a_global_service_needs_a_task_and_ignores_nodes_that_are_down() {
    let mut global = replicated("agent", 1);
    global["Spec"]["Mode"] = json!({ "Global": {} });
    let mut swarm = Swarm::of(&[global.clone()]);
    swarm.fails(1, DEADLINE, &["no available node"]);
    let mut swarm = Swarm::of(&[global]);
    swarm.add("agent", 0, "running", 0);
    swarm.add("agent", 0, "assigned", 0)["NodeID"] = json!("s2");
    assert!(swarm.step(1).contains("1 of 2"));
    swarm.seen.nodes[1]["Status"]["State"] = json!("down");
    assert_eq!(swarm.run(2), (6, "succeed".to_owned()));
}

#[test]
fn replicas_that_are_healthy_at_the_deadline_may_prove_that_they_are_stable() {
    let mut swarm = Swarm::of(&[replicated("web", 1)]);
    swarm.add("web", 1, "running", 39);
    assert_eq!(swarm.run(39), (44, "succeed".to_owned()));
    let mut swarm = Swarm::of(&[job("migrate", 0)]);
    swarm.add("migrate", 0, "running", 1);
    swarm.fails(1, DEADLINE, &["the container is still running on s1"]);
}

#[test]
fn only_what_docker_has_given_up_on_is_started_again() {
    let mut swarm = Swarm::of(&[
        replicated("half", 2),
        job("failed", 0),
        job("completed", 0),
        replicated("looping", 1),
    ]);
    swarm.seen.services[0]["UpdateStatus"] = json!({ "State": "paused" });
    swarm.add("half", 1, "running", -9);
    swarm.add("half", 2, "running", -30)["Spec"] = version("old");
    swarm.add("failed", 0, "failed", -9);
    swarm.add("completed", 0, "complete", -9);
    swarm.add("looping", 1, "failed", -9);
    swarm.add("looping", 1, "running", -1);
    swarm.begin_deploy();
    assert_eq!(swarm.stuck(), ["failed", "half"]);
    assert!(!swarm.rollout.goal.is_met(&swarm.seen, UnixMillis(START)));
}

#[test]
fn a_retry_or_a_rollback_does_not_replace_the_replicas_that_still_serve() {
    for (name, state) in [("web", "ready"), ("reverted", "running")] {
        let mut swarm = Swarm::of(&[replicated(name, 2)]);
        swarm.rollout.goal.updated.clear();
        swarm.seen.services[0]["UpdateStatus"] = json!({ "State": "paused" });
        swarm.add(name, 1, "failed", -20);
        swarm.add(name, 1, state, -19);
        swarm.add(name, 2, "running", -30)["Spec"] = version("old");
        swarm.begin_deploy();
        assert!(swarm.stuck().is_empty(), "{name}");
        assert!(swarm.step(1).starts_with("wait") && swarm.step(3).starts_with("wait"));
        swarm.set(1, "failed", 4);
        swarm.add(name, 1, "ready", 4);
        swarm.fails(4, 5, &["Docker paused the update", "task1"]);
    }
}

#[test]
fn a_replica_whose_agent_is_unreachable_must_outlast_swarms_failure_detection() {
    let mut swarm = Swarm::of(&[replicated("db", 1)]);
    swarm.add("db", 1, "running", -30);
    swarm.step(1);
    swarm.seen.suspect_nodes.insert("s1".to_owned());
    assert!(!swarm.rollout.goal.is_met(&swarm.seen, UnixMillis(START)));
    assert_eq!(swarm.run(4), (24, "succeed".to_owned()));
}

#[test]
fn a_service_may_change_to_the_copy_of_its_image() {
    let hex = "0f".repeat(32);
    let mut web = replicated("web", 1);
    web["Spec"]["TaskTemplate"] = version(&format!("web:1@sha256:{hex}"));
    let mut swarm = Swarm::of(&[web]);
    swarm.step(1);
    let copy = format!("registry:5000/swarmer-copies/shop/{hex}/web:1@sha256:ab");
    swarm.seen.services[0]["Spec"]["TaskTemplate"] = version(&copy);
    swarm.add("web", 1, "running", 1);
    assert_eq!(swarm.run(2).1, "succeed");
}

#[test]
fn changed_ports_are_written_when_the_tasks_with_the_earlier_ones_have_stopped() {
    let mut web = replicated("web", 1);
    web["Spec"]["EndpointSpec"]["Ports"] = json!([{ "PublishedPort": 8080, "TargetPort": 80 }]);
    let mut swarm = Swarm::of(std::slice::from_ref(&web));
    swarm.seen.services[0] = replicated("web", 1);
    swarm.add("web", 1, "running", -30)["DesiredState"] = json!("shutdown");
    swarm.add("web", 1, "running", 1);
    assert!((1..12).all(|second| swarm.step(second).starts_with("wait")));
    assert!(!swarm.rollout.is_written(&swarm.seen));

    swarm.set(0, "shutdown", 12);
    assert_eq!(swarm.run(12).1, "apply last web");
    swarm.seen.services[0] = web;
    assert!(swarm.rollout.is_written(&swarm.seen));
    assert_eq!(swarm.run(20), (25, "succeed".to_owned()));
}

#[test]
fn a_failure_between_the_two_updates_names_the_missing_ports() {
    let mut web = replicated("web", 1);
    web["Spec"]["EndpointSpec"]["Ports"] = json!([{ "PublishedPort": 8080, "TargetPort": 80 }]);
    let mut swarm = Swarm::of(&[web]);
    swarm.seen.services[0] = replicated("web", 1);
    let step = swarm.step(100_000);
    assert!(
        step.starts_with("fail") && step.contains("new tasks of web publish no ports"),
        "{step}"
    );
}
