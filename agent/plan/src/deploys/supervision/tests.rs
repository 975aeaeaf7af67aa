use serde_json::json;

use super::*;
use crate::deploys::exit_causes::{EARLIER_CONTAINERS, EXIT_CAUSES};
use crate::spec::Node;

const FAILURE: &str = "task: non-zero exit (1)";
/// Two days after the service and its task were created.
const NOW: UnixMillis = UnixMillis(48 * 60 * 60 * 1000);

/// A service with this restart condition, whose only task has reached `state` after a minute.
fn swarm(condition: &str, state: &str, error: &str) -> Observation {
    let template = json!({ "RestartPolicy": { "Condition": condition } });
    let service = json!({
        "UpdatedAt": "1970-01-02T23:00:00Z",
        "Spec": {
            "Labels": { MAY_FINISH: "true" },
            "Mode": { "Replicated": { "Replicas": 1 } },
            "TaskTemplate": template,
        },
    });
    let task = json!({
        "NodeID": "w1", "Spec": template, "DesiredState": "shutdown",
        "Status": {
            "State": state, "Err": error, "Timestamp": "1970-01-01T00:01:00Z",
            "ContainerStatus": { "ContainerID": "c", "ExitCode": u8::from(!error.is_empty()) },
        },
    });
    Observation {
        services: vec![Service(service)],
        tasks: vec![Task(task)],
        nodes: vec![Node(json!({ "ID": "w1", "Status": { "State": "ready" } }))],
        ..Observation::default()
    }
}

/// `reported` is what the node knows about the container.
fn step(swarm: &Observation, reported: &str) -> &'static str {
    let cause = |cause| {
        let fact = vec![("c".to_owned(), cause)];
        (EXIT_CAUSES.key.to_owned(), (EXIT_CAUSES.encode)(&fact))
    };
    let engine_start = |second: u64| {
        let fact = (UnixMillis(second * 1000), vec!["c".to_owned()]);
        let text = (EARLIER_CONTAINERS.encode)(&fact);
        (EARLIER_CONTAINERS.key.to_owned(), text)
    };
    let report = BTreeMap::from_iter(match reported {
        "by itself" => vec![cause(ExitCause::ByItself)],
        "stopped" => vec![cause(ExitCause::Stopped)],
        "reboot" => vec![engine_start(59)],
        "later reboot" => vec![engine_start(61)],
        "by itself, then reboot" => vec![cause(ExitCause::ByItself), engine_start(59)],
        _ => Vec::new(),
    });
    match next_step(swarm, &swarm.services[0], Some(&report), NOW) {
        Step::Nothing => "nothing",
        Step::Wait => "wait",
        Step::AskNode(_) => "ask",
        Step::Finish(_) => "finish",
        Step::FinishAgain => "finish again",
        Step::Restart { is_server: false } => "restart",
        Step::Restart { is_server: true } => "restart the server",
    }
}

#[test]
#[rustfmt::skip]
fn only_evidence_of_an_interruption_restarts_a_command() {
    for (condition, state, error, reported, expected) in [
        ("none", "complete", "", "by itself", "finish"),
        ("none", "complete", "", "by itself, then reboot", "finish"),
        ("none", "complete", "", "", "ask"),
        ("none", "complete", "", "later reboot", "ask"),
        ("none", "complete", "", "stopped", "restart"),
        ("none", "complete", "", "reboot", "restart"),
        ("none", "failed", FAILURE, "by itself", "finish"),
        ("none", "failed", FAILURE, "", "ask"),
        ("none", "failed", FAILURE, "reboot", "restart"),
        ("none", "failed", "task: non-zero exit (137): dockerexec: unhealthy container", "", "restart"),
        ("none", "failed", "starting container failed: OCI runtime", "by itself", "restart"),
        ("none", "failed", "No such container: c", "", "restart"),
        ("none", "rejected", "assigned node no longer meets constraints", "", "restart"),
        ("none", "shutdown", "", "", "restart"),
        ("none", "running", "", "", "wait"),
        ("any", "complete", "", "by itself", "finish"),
        ("any", "failed", FAILURE, "by itself", "finish"),
        ("any", "complete", "", "stopped", "nothing"),
        ("on-failure", "complete", "", "by itself", "finish"),
        ("on-failure", "complete", "", "reboot", "nothing"),
        ("on-failure", "failed", FAILURE, "by itself", "nothing"),
    ] {
        let found = step(&swarm(condition, state, error), reported);
        assert_eq!(found, expected, "{condition} {state} {error} {reported}");
    }
}

#[test]
fn a_task_on_a_dead_node_is_replaced_once() {
    let mut swarm = swarm("none", "running", "");
    swarm.nodes[0]["Status"]["State"] = json!("down");
    assert_eq!(step(&swarm, ""), "restart");
    restart(swarm.services[0].spec_mut(), false);
    swarm.services[0]["UpdatedAt"] = json!("1970-01-02T23:59:58Z");
    assert_eq!(step(&swarm, ""), "wait");
    assert!(swarm.tasks[0].is_current(Node::MISSING, &swarm.services[0]));
    let task = json!({ "DesiredState": "running", "Status": { "State": "pending" } });
    swarm.tasks.push(Task(task));
    assert_eq!(step(&swarm, ""), "nothing");
}

#[test]
fn after_24_hours_only_a_crash_is_restarted() {
    for (state, error, expected) in [
        ("failed", FAILURE, "restart the server"),
        ("complete", "", "finish"),
    ] {
        let mut old = swarm("none", state, error);
        old.tasks[0]["Status"]["Timestamp"] = json!("1970-01-02T00:00:00Z");
        assert_eq!(step(&old, "by itself"), expected);

        let mut next = swarm("none", state, error);
        restart(next.services[0].spec_mut(), true);
        next.tasks[0]["Spec"] = next.services[0]["Spec"]["TaskTemplate"].clone();
        assert_eq!(step(&next, "by itself"), expected);
    }
}

#[test]
fn a_service_without_replicas_or_without_the_label_is_left_alone() {
    let mut stopped = swarm("none", "shutdown", "");
    stopped.services[0].spec_mut().set_replicas(0);
    assert_eq!(step(&stopped, ""), "nothing");
    finished::set_finished(stopped.services[0].spec_mut(), None);
    stopped.tasks[0]["DesiredState"] = json!("ready");
    assert_eq!(step(&stopped, ""), "finish again");

    let mut explicit = swarm("none", "shutdown", "");
    explicit.services[0].spec_mut().remove_label(MAY_FINISH);
    assert_eq!(step(&explicit, ""), "nothing");

    let mut old = swarm("any", "complete", "");
    old.services[0]["UpdatedAt"] = json!("1970-01-01T00:00:00Z");
    assert_eq!(step(&old, "by itself"), "nothing");
}

#[test]
fn swarm_takes_over_a_service_that_was_scaled_up() {
    let mut swarm = swarm("none", "failed", FAILURE);
    swarm.services[0].spec_mut().set_replicas(2);
    assert_eq!(step(&swarm, "by itself"), "restart");
    let spec = swarm.services[0].spec_mut();
    restart(spec, false);
    assert_eq!(spec.restart_condition(), "any");
    assert!(!spec.has_label(MAY_FINISH));
}
