//! Decides whether a service can be restarted or scaled without endangering its data, and when that has finished.

use serde_json::Value;

use super::Obstacle;
use super::selection::name;
use super::task::{Task, written_data};
use crate::deploys::finished::is_finished;
use crate::health::service_health::Health;
use crate::spec::job_labels::is_template;
use crate::spec::json::string;
use crate::spec::pins::Service;
use crate::spec::replicas::Replicas;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Restart {
    /// The update order is `start-first`, and must be `stop-first` while the restart lasts.
    pub changes_order: bool,
    /// What the operator has to confirm.
    pub risk: Option<String>,
}

/// `nodes`: Docker's list. `is_reachable` takes a node's ID in the Swarm.
pub fn plan_restart(
    service: &Value,
    tasks: &[Task],
    nodes: &[Value],
    is_reachable: impl Fn(&str) -> bool,
) -> Result<Restart, Obstacle> {
    let (name, spec) = (name(service), &service["Spec"]);
    if is_template(spec) {
        return Err(scheduled_job(name, "restarted"));
    }
    let (data, volumes) = (written_data(spec), Service::of(name, spec));
    if data.is_empty() {
        return Ok(Restart::default());
    }
    let takes_tasks = |node: &&Value| {
        node["Spec"]["Availability"] == "active" && is_reachable(string(&node["ID"]))
    };
    let usable: Vec<&Value> = nodes.iter().filter(takes_tasks).collect();
    let mut running = tasks
        .iter()
        .filter(|task| task.is_running() && task.is_wanted);
    if running.any(|task| !usable.iter().any(|node| node["ID"] == task.node)) {
        return Err(Obstacle::new(
            format!(
                "{name} was not restarted: it writes to {} on a node that is unreachable or accepts no new tasks",
                data.join(", ")
            ),
            format!("Run `swarmer ps {name}` and `swarmer status` to see that node."),
        ));
    }
    let may_move = volumes.replicas == Some(1)
        && usable.len() > 1
        && volumes.pins.is_empty()
        && !names_node(&volumes);
    let risk = volumes.writes.first().filter(|_| may_move).map(|volume| {
        format!("The volume {volume} is not pinned, so {name} may start on another node without its data. `swarmer volume pin {volume}` prevents that.")
    });
    Ok(Restart {
        changes_order: spec["UpdateConfig"]["Order"] == "start-first",
        risk,
    })
}

fn scheduled_job(name: &str, act: &str) -> Obstacle {
    Obstacle::new(
        format!("{name} cannot be {act}: it is a scheduled job"),
        format!(
            "To run it now, use `swarmer job run {name}`. To end its schedule, remove the service."
        ),
    )
}

/// Whether a constraint keeps the service on one node.
pub(super) fn names_node(service: &Service) -> bool {
    let mut equal = service
        .constraints
        .iter()
        .filter_map(|one| one.split_once("=="));
    equal.any(|(key, _)| matches!(key.trim(), "node.hostname" | "node.id"))
}

/// Returns what the operator has to confirm. `has_run`: a `swarmer run` of the service is running.
pub fn plan_scale(
    service: &Value,
    replicas: u64,
    has_run: bool,
) -> Result<Option<String>, Obstacle> {
    let (name, spec) = (name(service), &service["Spec"]);
    // Scaling to 0 repairs a job to which plain Docker has given replicas. It never pauses the schedule.
    let is_repair = replicas == 0 && spec["Mode"]["Replicated"]["Replicas"].as_u64() > Some(0);
    if is_template(spec) && !is_repair {
        return Err(scheduled_job(name, "scaled"));
    }
    let Some(present) = Replicas::of_service(service) else {
        return Err(match spec["Mode"].get("Global") {
            Some(_) => Obstacle::new(
                format!("{name} cannot be scaled: a global service runs one task on every node"),
                "Change its `deploy.mode` or its placement constraints in the Compose file.",
            ),
            None => Obstacle::new(
                format!("{name} cannot be scaled: it is a job"),
                format!("To run it again, use `swarmer restart {name}`."),
            ),
        });
    };
    let (data, volumes) = (written_data(spec), Service::of(name, spec));
    if is_finished(spec) && replicas > 0 {
        return Err(Obstacle::new(
            format!(
                "{name} cannot be scaled: its command has finished, and would be repeated forever"
            ),
            format!("To run it once more, use `swarmer run {name}`."),
        ));
    }
    if has_run && present.asked == 0 && replicas > 0 && !data.is_empty() {
        return Ok(Some(format!(
            "A `swarmer run` of {name} is still using {}.",
            data.join(", ")
        )));
    }
    if data.is_empty() || replicas < 2 || present.asked >= 2 {
        return Ok(None);
    }
    let mut risk = format!(
        "{replicas} replicas of {name} would write to {} at the same time. That corrupts most databases.",
        data.join(", ")
    );
    if volumes.pins.is_empty() && !volumes.writes.is_empty() {
        risk.push_str(" A replica on another node would get separate, empty data.");
    }
    Ok(Some(risk))
}

#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    Done,
    Waiting(String),
    Failed(String),
}

/// `health` and `reason` are the server's verdict on the service. `outdated`: the running tasks that have to stop.
#[must_use]
pub fn progress(health: Health, reason: Option<&str>, outdated: usize) -> Progress {
    let reason = reason.unwrap_or("its tasks are starting").to_owned();
    match (health, outdated) {
        (Health::Failing, _) => Progress::Failed(reason),
        (Health::Starting, _) => Progress::Waiting(reason),
        (_, 0) => Progress::Done,
        (_, _) => Progress::Waiting("its previous tasks are stopping".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const PIN: &str = "node.labels.volume.db == here";

    fn service(replicas: u64, mount: &Value, constraint: &str) -> Value {
        json!({ "Spec": {
            "Name": "db",
            "Mode": { "Replicated": { "Replicas": replicas } },
            "UpdateConfig": { "Order": "start-first" },
            "TaskTemplate": {
                "ContainerSpec": { "Mounts": [mount] },
                "Placement": { "Constraints": [constraint] },
            },
        }})
    }

    fn mount(kind: &str, source: &str, read_only: bool) -> Value {
        json!({ "Type": kind, "Source": source, "ReadOnly": read_only })
    }

    #[test]
    fn a_restart_never_has_two_writers_and_asks_before_it_may_leave_data_behind() {
        let nodes = [
            ("n1", "active"),
            ("n2", "active"),
            ("paused", "pause"),
            ("dead", "active"),
        ];
        let nodes = nodes.map(|(id, state)| json!({ "ID": id, "Spec": { "Availability": state } }));
        let (volume, reader) = (mount("volume", "db", false), mount("volume", "db", true));
        for (mount, constraint, node, expected) in [
            (&volume, PIN, "n1", Some((true, false))),
            (&volume, "node.hostname == a", "n1", Some((true, false))),
            (&volume, "node.role == worker", "n1", Some((true, true))),
            (&volume, PIN, "paused", None),
            (&volume, PIN, "dead", None),
            (&reader, PIN, "dead", Some((false, false))),
        ] {
            let task = Task {
                node: node.into(),
                state: "running".into(),
                container: "c".into(),
                is_wanted: true,
                ..Task::default()
            };
            let plan = plan_restart(&service(1, mount, constraint), &[task], &nodes, |id| {
                id != "dead"
            });
            let found = plan
                .ok()
                .map(|plan| (plan.changes_order, plan.risk.is_some()));
            assert_eq!(found, expected, "{mount} {constraint} {node}");
        }
    }

    #[test]
    fn a_scheduled_job_is_neither_scaled_nor_restarted() {
        let mut job = service(0, &mount("volume", "db", true), PIN);
        job["Spec"]["Labels"] = json!({ "swarmer.cron": "@daily" });
        let scaled = plan_scale(&job, 1, false).unwrap_err();
        assert_eq!(scaled.problem, "db cannot be scaled: it is a scheduled job");
        let restarted = plan_restart(&job, &[], &[], |_| true).unwrap_err();
        assert!(restarted.next.contains("`swarmer job run db`"));
        assert!(plan_scale(&job, 0, false).is_err());
        job["Spec"]["Mode"]["Replicated"]["Replicas"] = json!(1);
        assert_eq!(plan_scale(&job, 0, false), Ok(None));
    }

    #[test]
    fn scaling_asks_before_it_adds_a_second_writer() {
        for (mount, from, to, asks) in [
            (mount("volume", "db", false), 1, 2, true),
            (mount("volume", "db", false), 0, 3, true),
            (mount("volume", "db", false), 0, 1, false),
            (mount("volume", "db", false), 3, 2, false),
            (mount("volume", "db", true), 1, 2, false),
            (mount("volume", "", false), 1, 2, false),
            (mount("bind", "/srv/db", false), 1, 2, true),
            (mount("bind", "/run/docker.sock", false), 1, 2, false),
        ] {
            let risk = plan_scale(&service(from, &mount, PIN), to, false).unwrap();
            assert_eq!(risk.is_some(), asks, "{mount} from {from} to {to}");
        }
        let stopped = service(0, &mount("volume", "db", false), PIN);
        assert!(plan_scale(&stopped, 1, true).unwrap().is_some());
        for (mode, expected) in [("Global", "global"), ("ReplicatedJob", "job")] {
            let refused = plan_scale(&json!({ "Spec": { "Mode": { mode: {} } } }), 2, false);
            assert!(refused.unwrap_err().problem.contains(expected));
        }
    }

    #[test]
    fn a_change_is_done_when_the_service_is_healthy_without_its_previous_tasks() {
        assert_eq!(progress(Health::Healthy, None, 0), Progress::Done);
        assert_eq!(progress(Health::Stopped, None, 0), Progress::Done);
        assert!(matches!(
            progress(Health::Healthy, None, 1),
            Progress::Waiting(_)
        ));
        assert!(matches!(
            progress(Health::Starting, None, 0),
            Progress::Waiting(_)
        ));
        assert_eq!(
            progress(Health::Failing, Some("exit 1"), 1),
            Progress::Failed("exit 1".into())
        );
    }
}
