//! What a Swarm manager reports about one stack: its services, their tasks, and the nodes.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::spec::json::{is_final_state, is_task_wanted, items, string, task_state, unix_millis};
use crate::spec::placement::meets;

/// A change of one of these parts of a task's specification always replaces the task.
const REPLACING: [&str; 5] = [
    "ContainerSpec",
    "Resources",
    "RestartPolicy",
    "Networks",
    "LogDriver",
];

/// The objects are in Docker's JSON. The services' replica counts exclude temporary replicas.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    pub services: Vec<Value>,
    pub tasks: Vec<Value>,
    pub nodes: Vec<Value>,
    /// The IDs of the nodes whose agents are unreachable. Swarm notices a dead node much later.
    pub suspect_nodes: BTreeSet<String>,
}

impl Observation {
    /// The IDs of the tasks that have stopped.
    #[must_use]
    pub fn ended_tasks(&self) -> BTreeSet<String> {
        let ended = self.all_tasks().filter(|task| task.has_ended());
        ended.map(|task| task.id().to_owned()).collect()
    }

    pub fn service(&self, name: &str) -> Option<&Value> {
        self.services.iter().find(|one| one["Spec"]["Name"] == name)
    }

    /// The ID of a running task of this service.
    #[must_use]
    pub fn running_task(&self, service: &str) -> Option<String> {
        let mut tasks = self.tasks_of(self.service(service)?);
        let found = tasks.find(|task| task.is_wanted() && task.state() == "running");
        found.map(|task| task.id().to_owned())
    }

    pub(crate) fn all_tasks(&self) -> impl Iterator<Item = Task<'_>> {
        self.tasks.iter().map(|json| self.task(json))
    }

    pub(crate) fn tasks_of<'o>(&'o self, service: &'o Value) -> impl Iterator<Item = Task<'o>> {
        let is_own = |task: &&Value| task["ServiceID"] == service["ID"];
        self.tasks.iter().filter(is_own).map(|json| self.task(json))
    }

    fn task<'o>(&'o self, json: &'o Value) -> Task<'o> {
        let node = self.nodes.iter().find(|node| node["ID"] == json["NodeID"]);
        let node = node.unwrap_or(&Value::Null);
        let is_suspect = self.suspect_nodes.contains(string(&json["NodeID"]));
        Task {
            json,
            node,
            is_suspect,
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Task<'o> {
    pub(crate) json: &'o Value,
    /// Null if the task has no node, or its node has left the Swarm.
    pub(crate) node: &'o Value,
    /// The agent on its node is unreachable.
    pub(crate) is_suspect: bool,
}

impl<'o> Task<'o> {
    pub(crate) fn id(self) -> &'o str {
        string(&self.json["ID"])
    }

    /// Swarm reports `running` only after the container has passed its health check.
    pub(crate) fn state(self) -> &'o str {
        task_state(self.json)
    }

    pub(crate) fn has_ended(self) -> bool {
        is_final_state(self.state())
    }

    /// Whether Swarm wants this task to run. It creates a replacement in the same transaction in which it
    /// stops wanting a task, unless the restart policy forbids that.
    pub(crate) fn is_wanted(self) -> bool {
        is_task_wanted(self.json)
    }

    /// The state of a task is only trustworthy while its node is connected to the Swarm's leader.
    pub(crate) fn is_on_ready_node(self) -> bool {
        self.node["Status"]["State"] == "ready"
    }

    pub(crate) fn is_current(self, service: &Value) -> bool {
        is_current(self.json, self.node, service)
    }

    pub(crate) fn node_qualifies(self, service: &Value) -> bool {
        qualifies(self.node, service)
    }

    /// `text`, followed by the name of the task's node if it has one.
    pub(crate) fn on_node(self, text: &str) -> String {
        match string(&self.node["Description"]["Hostname"]) {
            "" => text.to_owned(),
            node => format!("{text} on {node}"),
        }
    }

    pub(crate) fn created(self) -> u64 {
        unix_millis(&self.json["CreatedAt"])
    }

    /// The time from its creation to its last change of state, in milliseconds.
    pub(crate) fn lifetime(self) -> u64 {
        unix_millis(&self.json["Status"]["Timestamp"]).saturating_sub(self.created())
    }

    /// The time since the Swarm's leader last recorded a change, in milliseconds.
    pub(crate) fn unchanged_for(self, now: u64) -> u64 {
        now.saturating_sub(unix_millis(&self.json["UpdatedAt"]))
    }
}

/// Whether a task belongs to the present version of its service, and to a job's present run. `node` is the
/// task's node, or null.
#[must_use]
pub fn is_current(task: &Value, node: &Value, service: &Value) -> bool {
    let number = |value: &Value| value.as_u64().unwrap_or(0);
    let (own, wanted) = (&task["Spec"], &service["Spec"]["TaskTemplate"]);
    // Swarm keeps a task if only the placement has changed and its node still qualifies.
    let is_placed = own["Placement"] == wanted["Placement"] || qualifies(node, service);
    let run = number(&service["JobStatus"]["JobIteration"]["Index"]);
    is_placed
        && REPLACING.iter().all(|key| own[key] == wanted[key])
        && number(&own["ForceUpdate"]) == number(&wanted["ForceUpdate"])
        && number(&task["JobIteration"]["Index"]) == run
}

fn qualifies(node: &Value, service: &Value) -> bool {
    let mut constraints = items(&service["Spec"]["TaskTemplate"]["Placement"]["Constraints"]);
    !node.is_null() && constraints.all(|one| meets(node, string(one)))
}
