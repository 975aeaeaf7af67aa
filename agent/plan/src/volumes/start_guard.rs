//! Decides whether a task's container may start while other containers of its service write to its data (safety.md,
//! V7 to V9).
//!
//! Each mount is judged by itself, and the desired states of the tasks decide. With `start-first` or several replicas,
//! Swarm still wants one of the mount's other writers, so the overlap is intended. Otherwise they are predecessors.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarmer_core::model::{NewEvent, Subject};
use swarmer_core::paths;

use crate::spec::Task;
use crate::spec::json::string;
use crate::spec::labels::{SERVICE_NAME_LABEL, TASK_ID_LABEL};
use crate::spec::slow_stop::exclusive_data;

/// `SERVICE.SLOT.TASK`. A global service has the node's ID instead of a slot.
const TASK_NAME: &str = "com.docker.swarm.task.name";
/// Docker kills a container at the end of its grace period, but begins that period some seconds late.
const KILL_MARGIN: Duration = Duration::from_secs(15);
/// How long Swarm gets to send the stop signal itself. Some programs skip their clean shutdown at a second signal.
const SIGNAL_DELAY: Duration = Duration::from_secs(10);
/// The deadline of one run of the guard. The start then fails, unless [`may_run_again`] allows another run.
pub const DEADLINE: Duration = Duration::from_mins(2);

/// What the guard of a starting container sends to a server. The tasks are IDs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartRequest {
    /// The answer is a [`StartVerdict`].
    Check { task: String, others: Vec<String> },
    /// Records an event. The answer is null.
    Report {
        service: String,
        action: GuardAction,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GuardAction {
    Waiting,
    Killed,
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartVerdict {
    Start,
    /// Wait for the other containers. If Docker is stopping them, they end within this time.
    Wait(Duration),
    /// Swarm has replaced the starting task too.
    Cancel,
    /// No Swarm manager has answered, or the Swarm does not know the starting task.
    Unknown,
}

/// `tasks` has the tasks `own` and `others`, unless Swarm has deleted them.
pub fn verdict(own: &str, others: &[String], tasks: &[Task]) -> StartVerdict {
    let find = |id: &str| tasks.iter().find(|task| task.id() == id);
    let Some(own) = find(own) else {
        return StartVerdict::Unknown;
    };
    if !own.is_wanted() {
        return StartVerdict::Cancel;
    }
    if others.iter().filter_map(|id| find(id)).any(Task::is_active) {
        return StartVerdict::Start;
    }
    let grace = |id: &String| find(id).unwrap_or(own).stop_grace_period();
    let longest = others.iter().map(grace).max();
    longest.map_or(StartVerdict::Start, |grace| {
        StartVerdict::Wait(grace + KILL_MARGIN)
    })
}

/// Whether a predecessor's grace period may outlast this many `runs` of the guard. Failing the start would then roll
/// back a good update, or leave a service without a restart policy stopped. `limit` comes from [`StartVerdict::Wait`].
pub fn may_run_again(runs: u32, limit: Duration) -> bool {
    DEADLINE.saturating_mul(runs) < limit.saturating_add(SIGNAL_DELAY)
}

/// A task's container, as the files in Docker's data directory describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskContainer {
    pub id: String,
    pub service: String,
    pub task: String,
    slot: String,
    /// The names of the volumes, and the host paths, that the container expects to have for itself.
    pub data: BTreeSet<PathBuf>,
    /// Whether Docker has recorded the container's start, and not yet its end.
    pub is_running: bool,
    /// Whether Docker has sent the container a signal since its start.
    is_signalled: bool,
}

/// How the guard ends a predecessor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Termination {
    /// Ask Docker to stop the container, with this grace period.
    Stop(Duration),
    /// Send SIGTERM to a process that Docker does not know, because Docker died while it started the container.
    Terminate,
    /// Send SIGKILL to such a process.
    Kill,
}

impl TaskContainer {
    /// Reads a container's `config.v2.json` and `hostconfig.json`. Returns `None` unless Swarm has created the
    /// container. The labels alone prove nothing, because an image that was committed from a task has them too.
    pub fn parse(config: &Value, host_config: &Value) -> Option<Self> {
        let label = |name: &str| string(&config["Config"]["Labels"][name]);
        let slot = label(TASK_NAME).rsplit('.').nth(1).unwrap_or_default();
        (config["Managed"] == true).then(|| Self {
            id: string(&config["ID"]).to_owned(),
            service: label(SERVICE_NAME_LABEL).to_owned(),
            task: label(TASK_ID_LABEL).to_owned(),
            slot: slot.to_owned(),
            data: exclusive_data(host_config).map(normalize).collect(),
            is_running: config["State"]["Running"] == true,
            is_signalled: config["HasBeenManuallyStopped"] == true,
        })
    }

    /// Whether `other` is another container of the same service that writes to one of these `mounts`.
    pub fn conflicts_with(&self, other: &Self, mounts: &BTreeSet<PathBuf>) -> bool {
        other.id != self.id && other.service == self.service && !other.data.is_disjoint(mounts)
    }

    /// Whether this container may start beside the other `writers` of one mount. Without a verdict, a container of
    /// another slot that nobody is stopping counts as a replica that shares the mount on purpose.
    pub fn may_join(&self, writers: &[&Self], verdict: StartVerdict) -> bool {
        let is_replica = |writer: &&Self| writer.slot != self.slot && !writer.is_signalled;
        match verdict {
            StartVerdict::Start => true,
            StartVerdict::Unknown => writers.is_empty() || writers.iter().any(is_replica),
            StartVerdict::Wait(_) | StartVerdict::Cancel => false,
        }
    }

    /// How to end this predecessor, for which tasks have `waited` so far. `limit` comes from [`StartVerdict::Wait`].
    pub fn termination(&self, waited: Duration, limit: Duration) -> Option<Termination> {
        let is_overdue = waited >= limit;
        if !is_overdue && (self.is_signalled || waited < SIGNAL_DELAY) {
            None
        } else if self.is_running {
            Some(Termination::Stop(limit.saturating_sub(KILL_MARGIN)))
        } else if is_overdue {
            Some(Termination::Kill)
        } else {
            Some(Termination::Terminate)
        }
    }
}

/// Cleans a path as Docker does. The guard resolves links when the container starts.
fn normalize(source: &str) -> PathBuf {
    let root = if source.starts_with('/') { "/" } else { "" };
    PathBuf::from(root).join(paths::components(source).join("/"))
}

impl GuardAction {
    pub fn event(self, service: &str, node: &str) -> NewEvent {
        let (what, seen) = match self {
            Self::Waiting => (
                format!(
                    "a new task of {service} on {node} waits for the previous container to stop"
                ),
                "Swarm has replaced the task while its container still writes to the same data",
            ),
            Self::Killed => (
                format!("the previous container of {service} on {node} was killed"),
                "the container outlasted its stop grace period, and a new task needs its data",
            ),
            Self::Stopped => (
                format!("the previous container of {service} on {node} was sent its stop signal"),
                "Swarm has replaced the task without stopping its container, and a new task needs its data",
            ),
        };
        NewEvent::new(Subject::Service(service.to_owned()), what, seen)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::task::{START_CANCELLED, TaskState};

    #[test]
    fn v7_a_task_waits_only_for_tasks_that_swarm_is_stopping() {
        let task = |id: &str, desired: &str, state: &str, grace: u64| {
            Task(json!({
                "ID": id, "DesiredState": desired, "Status": { "State": state },
                "Spec": { "ContainerSpec": { "StopGracePeriod": grace * 1_000_000_000 } },
            }))
        };
        let tasks = [
            task("new", "running", "starting", 5),
            task("superseded", "shutdown", "starting", 5),
            task("stopping", "shutdown", "running", 90),
            task("scaled down", "remove", "running", 20),
            task("evicted", "running", "rejected", 30),
            task("serving", "running", "running", 90),
        ];
        let wait = |seconds| StartVerdict::Wait(Duration::from_secs(seconds) + KILL_MARGIN);
        for (own, others, expected) in [
            ("new", vec![], StartVerdict::Start),
            ("new", vec!["stopping"], wait(90)),
            ("new", vec!["scaled down"], wait(20)),
            ("new", vec!["evicted"], wait(30)),
            ("new", vec!["deleted"], wait(5)),
            ("new", vec!["scaled down", "stopping"], wait(90)),
            ("new", vec!["serving"], StartVerdict::Start),
            ("new", vec!["stopping", "serving"], StartVerdict::Start),
            ("superseded", vec![], StartVerdict::Cancel),
            ("superseded", vec!["serving"], StartVerdict::Cancel),
            ("of another Swarm", vec!["deleted"], StartVerdict::Unknown),
        ] {
            let others: Vec<String> = others.into_iter().map(str::to_owned).collect();
            assert_eq!(verdict(own, &others, &tasks), expected, "{own} {others:?}");
        }
    }

    #[test]
    fn a_cancelled_start_is_not_a_failure() {
        for (error, expected) in [
            (START_CANCELLED, TaskState::Shutdown),
            ("no such file", TaskState::Failed),
        ] {
            let error = format!("OCI runtime create failed: {error}: unknown");
            let task = Task(json!({ "Status": { "State": "failed", "Err": error } }));
            assert_eq!(task.state(), expected);
        }
    }

    fn config(task_name: &str) -> Value {
        let service = task_name.split('.').next();
        json!({
            "ID": task_name, "Managed": true, "State": { "Running": true },
            "Config": { "Labels": { SERVICE_NAME_LABEL: service, TASK_NAME: task_name } },
        })
    }

    fn container(task_name: &str, mount: &Value) -> TaskContainer {
        TaskContainer::parse(&config(task_name), &json!({ "Mounts": [mount] })).unwrap()
    }

    #[test]
    fn v7_only_tasks_of_the_same_service_and_data_can_be_predecessors() {
        let directory = json!({ "Source": "/srv/db/" });
        let own = container("db.1.new", &directory);
        let shared = json!({ "Labels": { "swarmer.shared": "true" } });
        for (task_name, mount, expected) in [
            ("db.1.old", directory.clone(), true),
            ("db.2.old", json!({ "Source": "/srv/db" }), true),
            ("db.1.old", json!({ "Source": "//srv/./a/../db" }), true),
            ("db.1.old", json!({ "Source": "/srv/db2" }), false),
            (
                "db.1.old",
                json!({ "Source": "/srv/db", "ReadOnly": true }),
                false,
            ),
            (
                "db.1.old",
                json!({ "Source": "/srv/db", "VolumeOptions": shared }),
                false,
            ),
            ("db.1.new", directory.clone(), false),
            ("backup.1.old", directory, false),
        ] {
            let other = container(task_name, &mount);
            assert_eq!(own.conflicts_with(&other, &own.data), expected, "{other:?}");
        }
    }

    #[test]
    fn v8_a_container_that_only_has_the_labels_of_a_task_is_no_task() {
        let mut config = config("db.1.old");
        config["Managed"] = json!(false);
        assert_eq!(TaskContainer::parse(&config, &Value::Null), None);
    }

    #[test]
    fn v9_without_a_verdict_only_a_replica_starts_beside_a_writer() {
        let volume = json!({ "Source": "data" });
        let own = container("db.1.new", &volume);
        let predecessor = container("db.1.old", &volume);
        let replica = container("db.2.other", &volume);
        let stopping = TaskContainer {
            is_signalled: true,
            ..replica.clone()
        };
        for (writers, expected) in [
            (vec![], true),
            (vec![&predecessor], false),
            (vec![&stopping], false),
            (vec![&replica], true),
            (vec![&predecessor, &replica], true),
        ] {
            let may_join = own.may_join(&writers, StartVerdict::Unknown);
            assert_eq!(may_join, expected, "{writers:?}");
        }
        assert!(!own.may_join(&[&replica], StartVerdict::Wait(KILL_MARGIN)));
        assert!(own.may_join(&[&predecessor], StartVerdict::Start));
    }

    #[test]
    fn v9_the_deadline_allows_for_the_grace_period() {
        for (runs, grace, expected) in [
            (1, 90, false),
            (1, 100, true),
            (2, 300, true),
            (3, 300, false),
        ] {
            let limit = Duration::from_secs(grace) + KILL_MARGIN;
            assert_eq!(may_run_again(runs, limit), expected, "{runs} {grace}");
        }
    }

    #[test]
    fn v9_a_predecessor_gets_its_stop_signal_and_its_grace_period() {
        let grace = Duration::from_secs(600);
        let stop = Some(Termination::Stop(grace));
        for (is_running, is_signalled, waited, expected) in [
            (true, false, 9, None),
            (true, false, 10, stop),
            (true, true, 614, None),
            (true, true, 615, stop),
            (false, false, 9, None),
            (false, false, 614, Some(Termination::Terminate)),
            (false, false, 615, Some(Termination::Kill)),
        ] {
            let predecessor = TaskContainer {
                is_running,
                is_signalled,
                ..container("db.1.old", &Value::Null)
            };
            let found = predecessor.termination(Duration::from_secs(waited), grace + KILL_MARGIN);
            assert_eq!(found, expected, "{predecessor:?} after {waited} s");
        }
    }
}
