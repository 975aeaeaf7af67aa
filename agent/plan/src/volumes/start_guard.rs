//! Decides whether a task's container may start while other containers of its service write to its data (safety.md,
//! V7).
//!
//! Only the desired states of the tasks count. With `start-first` or several replicas, Swarm still wants one of the
//! other containers, so the overlap is intended. Otherwise they are predecessors that Swarm is stopping.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarmer_core::model::{NewEvent, Subject};

use crate::spec::json::{items, string};
use crate::spec::slow_stop::exclusive_data;
use crate::spec::task::TaskView;

const SERVICE: &str = "com.docker.swarm.service.name";
const TASK: &str = "com.docker.swarm.task.id";
/// `SERVICE.SLOT.TASK`. A global service has the node's ID instead of a slot.
const TASK_NAME: &str = "com.docker.swarm.task.name";
const DEFAULT_GRACE: Duration = Duration::from_secs(10);
/// Docker kills a container at the end of its grace period, but begins that period some seconds late.
const KILL_MARGIN: Duration = Duration::from_secs(15);
/// How long a replacement waits if no Swarm manager can say whether its predecessor is meant to stop.
const WITHOUT_VERDICT: Duration = Duration::from_mins(1);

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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartVerdict {
    Start,
    /// Wait for the other containers, and kill those that still run after this time.
    Wait(Duration),
    /// Swarm has replaced the starting task too.
    Cancel,
    /// The Swarm does not know the starting task.
    Unknown,
}

/// `tasks` has the tasks `own` and `others`, unless Swarm has deleted them.
#[must_use]
pub fn verdict(own: &str, others: &[String], tasks: &[Value]) -> StartVerdict {
    let find = |id: &str| tasks.iter().find(|task| task["ID"] == id).map(TaskView::of);
    let Some(own) = find(own) else {
        return StartVerdict::Unknown;
    };
    if !own.is_wanted() {
        return StartVerdict::Cancel;
    }
    if others
        .iter()
        .filter_map(|id| find(id))
        .any(TaskView::is_active)
    {
        return StartVerdict::Start;
    }
    let grace = |id: &String| {
        let container = &find(id).unwrap_or(own).json["Spec"]["ContainerSpec"];
        let nanos = container["StopGracePeriod"].as_u64();
        nanos.map_or(DEFAULT_GRACE, Duration::from_nanos)
    };
    let longest = others.iter().map(grace).max();
    longest.map_or(StartVerdict::Start, |grace| {
        StartVerdict::Wait(grace + KILL_MARGIN)
    })
}

/// A task's container in Docker's list of containers.
#[derive(Clone, Copy)]
pub struct TaskContainer<'l>(&'l Value);

impl<'l> TaskContainer<'l> {
    #[must_use]
    pub fn find(listed: &'l [Value], id: &str) -> Option<Self> {
        listed
            .iter()
            .find(|container| container["Id"] == id)
            .map(Self)
    }

    #[must_use]
    pub fn id(self) -> &'l str {
        string(&self.0["Id"])
    }

    #[must_use]
    pub fn service(self) -> &'l str {
        string(&self.0["Labels"][SERVICE])
    }

    #[must_use]
    pub fn task(self) -> &'l str {
        string(&self.0["Labels"][TASK])
    }

    fn slot(self) -> Option<&'l str> {
        string(&self.0["Labels"][TASK_NAME]).rsplit('.').nth(1)
    }

    /// The volumes and host paths that are mounted writable.
    fn data(self) -> impl Iterator<Item = &'l str> {
        let writable = items(&self.0["Mounts"]).filter(|mount| mount["RW"] == true);
        writable.filter_map(|mount| mount["Name"].as_str().or(mount["Source"].as_str()))
    }

    /// The containers of the same service that may be writing to this one's data, newest first, like `listed`.
    ///
    /// A container that is being started is listed as created, and its inspection blocks until the start has ended.
    /// Only older ones are included, because two starting containers would otherwise wait for each other.
    #[must_use]
    pub fn possible_writers(self, listed: &'l [Value]) -> Vec<Self> {
        let mut is_older = false;
        let mut found = Vec::new();
        for other in listed.iter().map(Self) {
            is_older |= other.id() == self.id();
            let may_run = match string(&other.0["State"]) {
                "created" => is_older && other.id() != self.id(),
                "exited" | "dead" => false,
                _ => true,
            };
            let shares_data = other.data().any(|data| self.data().any(|own| own == data));
            if may_run && shares_data && other.service() == self.service() {
                found.push(other);
            }
        }
        found
    }

    /// Whether the `inspected` container runs, and has data of this one that is neither shared nor a cache.
    #[must_use]
    pub fn conflicts_with(self, inspected: &Value) -> bool {
        let mut exclusive = exclusive_data(&inspected["HostConfig"]);
        inspected["State"]["Running"] == true
            && exclusive.any(|data| self.data().any(|own| own == data))
    }

    /// How long this container waits for these `writers` while it gets no verdict. Another slot is probably another
    /// replica, which does not stop.
    #[must_use]
    pub fn wait_without_verdict(self, writers: &[Self]) -> Duration {
        if writers.iter().any(|writer| writer.slot() == self.slot()) {
            WITHOUT_VERDICT
        } else {
            Duration::ZERO
        }
    }
}

impl GuardAction {
    #[must_use]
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
        };
        NewEvent {
            subject: Subject::Service(service.to_owned()),
            what,
            seen: seen.to_owned(),
            cause: None,
        }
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
            json!({
                "ID": id, "DesiredState": desired, "Status": { "State": state },
                "Spec": { "ContainerSpec": { "StopGracePeriod": grace * 1_000_000_000 } },
            })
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
            let task = json!({ "Status": { "State": "failed", "Err": error } });
            assert_eq!(TaskView::of(&task).state(), expected);
        }
    }

    fn listed(id: &str, task_name: &str, state: &str, volume: &str, is_writable: bool) -> Value {
        let service = task_name.split('.').next();
        json!({
            "Id": id, "State": state, "Labels": { SERVICE: service, TASK_NAME: task_name },
            "Mounts": [{ "Name": volume, "Source": "/var/lib/docker", "RW": is_writable }],
        })
    }

    #[test]
    fn v7_only_containers_of_the_same_service_and_data_can_be_predecessors() {
        let list = [
            listed("newer and waiting", "db.1.a", "created", "data", true),
            listed("newer and running", "db.2.b", "running", "data", true),
            listed("own", "db.1.c", "created", "data", true),
            listed("older and waiting", "db.1.d", "created", "data", true),
            listed("paused", "db.1.e", "paused", "data", true),
            listed("crashed", "db.1.f", "exited", "data", true),
            listed("reader", "db.1.g", "running", "data", false),
            listed("other volume", "db.3.h", "running", "data-3", true),
            listed("other service", "backup.1.i", "running", "data", true),
        ];
        let own = TaskContainer::find(&list, "own").unwrap();
        let writers = own.possible_writers(&list);
        let ids: Vec<&str> = writers.iter().map(|writer| writer.id()).collect();
        assert_eq!(ids, ["newer and running", "older and waiting", "paused"]);
        assert_eq!(own.wait_without_verdict(&writers), WITHOUT_VERDICT);
        assert_eq!(own.wait_without_verdict(&writers[..1]), Duration::ZERO);
        let reader = TaskContainer::find(&list, "reader").unwrap();
        assert!(reader.possible_writers(&list).is_empty());

        let shared = json!({ "Labels": { "swarmer.shared": "true" } });
        for (is_running, mount, expected) in [
            (true, json!({ "Source": "data" }), true),
            (false, json!({ "Source": "data" }), false),
            (true, json!({ "Source": "data-3" }), false),
            (
                true,
                json!({ "Source": "data", "VolumeOptions": shared }),
                false,
            ),
        ] {
            let inspected =
                json!({ "State": { "Running": is_running }, "HostConfig": { "Mounts": [mount] } });
            assert_eq!(own.conflicts_with(&inspected), expected, "{inspected}");
        }
    }
}
