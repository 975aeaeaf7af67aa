//! What a Swarm manager reports about one stack: its services, their tasks, and the nodes.

use std::collections::BTreeSet;
use std::ops::Deref;

use crate::spec::node::find_node;
use crate::spec::task::TaskState;
use crate::spec::views::find_service;
use crate::spec::{Node, Service, Task};

/// The services' replica counts exclude temporary replicas.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
    pub nodes: Vec<Node>,
    /// The IDs of the nodes whose agents are unreachable. Swarm notices a dead node much later.
    pub suspect_nodes: BTreeSet<String>,
}

impl Observation {
    /// The IDs of the tasks that have stopped.
    pub fn ended_tasks(&self) -> BTreeSet<String> {
        let ended = self.all_tasks().filter(|task| task.has_ended());
        ended.map(|task| task.id().to_owned()).collect()
    }

    pub fn service(&self, name: &str) -> Option<&Service> {
        find_service(&self.services, name)
    }

    /// The ID of a running task of this service.
    pub fn running_task(&self, service: &str) -> Option<String> {
        let mut tasks = self.tasks_of(self.service(service)?);
        let found = tasks.find(|task| task.is_wanted() && task.state() == TaskState::Running);
        found.map(|task| task.id().to_owned())
    }

    pub(crate) fn all_tasks(&self) -> impl Iterator<Item = ObservedTask<'_>> {
        self.tasks.iter().map(|task| self.observed(task))
    }

    pub(crate) fn tasks_of<'o>(
        &'o self,
        service: &'o Service,
    ) -> impl Iterator<Item = ObservedTask<'o>> {
        service
            .tasks_in(&self.tasks)
            .map(|task| self.observed(task))
    }

    fn observed<'o>(&'o self, task: &'o Task) -> ObservedTask<'o> {
        ObservedTask {
            task,
            node: find_node(&self.nodes, task.node_id()).unwrap_or(Node::MISSING),
            is_suspect: self.suspect_nodes.contains(task.node_id()),
        }
    }
}

/// A task with what is known about its node.
#[derive(Clone, Copy)]
pub(crate) struct ObservedTask<'o> {
    pub(crate) task: &'o Task,
    /// Missing if the task has no node, or its node has left the Swarm.
    pub(crate) node: &'o Node,
    /// The agent on its node is unreachable.
    pub(crate) is_suspect: bool,
}

impl<'o> Deref for ObservedTask<'o> {
    type Target = &'o Task;

    fn deref(&self) -> &Self::Target {
        &self.task
    }
}

impl ObservedTask<'_> {
    /// The state of a task is only trustworthy while its node is connected to the Swarm's leader.
    pub(crate) fn is_on_ready_node(self) -> bool {
        self.node.is_ready()
    }

    pub(crate) fn is_current(self, service: &Service) -> bool {
        self.task.is_current(self.node, service)
    }

    /// `text`, followed by the name of the task's node if it has one.
    pub(crate) fn on_node(self, text: &str) -> String {
        match self.node.hostname() {
            "" => text.to_owned(),
            node => format!("{text} on {node}"),
        }
    }
}
