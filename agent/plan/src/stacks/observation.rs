//! What a Swarm manager reports about one stack: its services, their tasks, and the nodes.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::spec::node::find_node;
use crate::spec::task::{TaskState, TaskView};
use crate::spec::views::find_service;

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
    pub fn ended_tasks(&self) -> BTreeSet<String> {
        let ended = self.all_tasks().filter(|task| task.has_ended());
        ended.map(|task| task.id().to_owned()).collect()
    }

    pub fn service(&self, name: &str) -> Option<&Value> {
        find_service(&self.services, name)
    }

    /// The ID of a running task of this service.
    pub fn running_task(&self, service: &str) -> Option<String> {
        let mut tasks = self.tasks_of(self.service(service)?);
        let found = tasks.find(|task| task.is_wanted() && task.state() == TaskState::Running);
        found.map(|task| task.id().to_owned())
    }

    pub(crate) fn all_tasks(&self) -> impl Iterator<Item = TaskView<'_>> {
        self.tasks.iter().map(|json| self.task(json))
    }

    pub(crate) fn tasks_of<'o>(&'o self, service: &'o Value) -> impl Iterator<Item = TaskView<'o>> {
        TaskView::all_of(&self.tasks, service).map(|task| self.task(task.json))
    }

    fn task<'o>(&'o self, json: &'o Value) -> TaskView<'o> {
        let id = TaskView::of(json).node_id();
        let node = find_node(&self.nodes, id).unwrap_or(&Value::Null);
        let is_suspect = self.suspect_nodes.contains(id);
        TaskView {
            json,
            node,
            is_suspect,
        }
    }
}
