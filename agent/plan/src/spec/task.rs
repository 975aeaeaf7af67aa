//! Reads a Swarm task in Docker's JSON.

use serde::Deserialize;
use serde::de::value::{Error, StrDeserializer};
use serde_json::Value;

use super::job_runs::{failed_run, run_of};
use super::json::unix_millis;
use super::mask::Secrets;
use super::node::NodeView;
use super::placement::meets;
use super::views::field::{Field, fields};
use super::views::{ContainerSpecView, List, PortView, ServiceView, TemplateView, spec_of};

/// A change of one of these parts of a task's specification always replaces the task.
const REPLACING: [&str; 5] = [
    "ContainerSpec",
    "Resources",
    "RestartPolicy",
    "Networks",
    "LogDriver",
];

/// The error of a task that the start guard has not let start.
pub const START_CANCELLED: &str =
    "the start was cancelled while the task waited for its predecessor";

/// A task's state or desired state, in the order of its life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TaskState {
    New,
    Allocated,
    Pending,
    Assigned,
    Accepted,
    Preparing,
    Ready,
    Starting,
    Running,
    Complete,
    Shutdown,
    Failed,
    Rejected,
    Remove,
    Orphaned,
    /// The state is missing, or a newer Docker has added it.
    Unknown,
}

impl TaskState {
    pub fn parse(name: &str) -> Self {
        Self::deserialize(StrDeserializer::<Error>::new(name)).unwrap_or(Self::Unknown)
    }

    /// Whether a task in this state will never run again.
    pub fn is_final(self) -> bool {
        self.is_failure() || matches!(self, Self::Complete | Self::Shutdown | Self::Orphaned)
    }

    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::Rejected)
    }

    /// Whether the container runs, even if it has not passed its health check yet.
    pub fn is_started(self) -> bool {
        matches!(self, Self::Starting | Self::Running)
    }

    /// Whether the task has a node, and has not ended.
    pub fn occupies_node(self) -> bool {
        (Self::Assigned..=Self::Running).contains(&self)
    }
}

#[derive(Clone, Copy)]
pub struct TaskView<'o> {
    pub json: &'o Value,
    /// Null if the task has no node, or its node has left the Swarm.
    pub(crate) node: &'o Value,
    /// The agent on its node is unreachable.
    pub(crate) is_suspect: bool,
}

// The times are Unix milliseconds.
fields!(TaskView.json {
    id: &'j str = ID;
    version: u64 = Version.Index;
    service_id: &'j str = ServiceID;
    /// Empty until the task has a node.
    node_id: &'j str = NodeID;
    /// Zero for a task of a global service.
    slot: u64 = Slot;
    created: u64 = CreatedAt with unix_millis;
    updated: u64 = UpdatedAt with unix_millis;
    is_job: bool = JobIteration with Value::is_object;
    template: TemplateView<'j> = Spec;
    container: ContainerSpecView<'j> = Spec.ContainerSpec;
    desired_state_name: &'j str = DesiredState;
    /// The state without the corrections of [`Self::state_name`].
    raw_state_name: &'j str = Status.State;
    /// When the task entered its state.
    since: u64 = Status.Timestamp with unix_millis;
    error: &'j str = Status.Err;
    message: &'j str = Status.Message;
    container_id: &'j str = Status.ContainerStatus.ContainerID;
    pid: Option<u64> = Status.ContainerStatus.PID;
    exit_code: Option<i64> = Status.ContainerStatus.ExitCode;
    host_ports: List<'j, PortView<'j>> = Status.PortStatus.Ports;
});

impl<'o> TaskView<'o> {
    /// A view of the task without its node.
    pub fn of(json: &'o Value) -> Self {
        Self {
            json,
            node: &Value::Null,
            is_suspect: false,
        }
    }

    /// The tasks of one service.
    pub fn all_of(
        tasks: impl IntoIterator<Item = &'o Value>,
        service: &Value,
    ) -> impl Iterator<Item = Self> {
        let id = ServiceView(service).id();
        let all = tasks.into_iter().map(Self::of);
        all.filter(move |task| task.service_id() == id)
    }

    pub fn belongs_to(self, service: &Value) -> bool {
        self.service_id() == ServiceView(service).id()
    }

    /// Swarm reports `running` only after the container has passed its health check.
    pub fn state(self) -> TaskState {
        TaskState::parse(self.state_name())
    }

    /// The state in Docker's words, with two corrections. When a volume is moved or restored, its node loses its
    /// label, and Swarm then calls even a job's task that had completed there rejected. Swarm also calls a task failed
    /// whose start the guard has cancelled.
    pub fn state_name(self) -> &'o str {
        if self.error().contains(START_CANCELLED) {
            return "shutdown";
        }
        let has_exited = !self.container_id().is_empty() && self.pid() == Some(0);
        let is_evicted = self.message() == "task rejected by constraint enforcer";
        if is_evicted && has_exited && self.exit_code() == Some(0) && self.is_job() {
            "complete"
        } else {
            self.raw_state_name()
        }
    }

    /// The state without the corrections of [`Self::state_name`].
    pub fn raw_state(self) -> TaskState {
        TaskState::parse(self.raw_state_name())
    }

    pub fn desired_state(self) -> TaskState {
        TaskState::parse(self.desired_state_name())
    }

    pub fn has_ended(self) -> bool {
        self.state().is_final()
    }

    /// Whether Docker has cancelled the creation of the container. With the containerd image store, it does so if the
    /// previous task stops meanwhile. Docker reports no code for that error.
    pub(crate) fn was_cancelled(self) -> bool {
        self.state() == TaskState::Rejected && self.error().contains("context canceled")
    }

    /// Whether Swarm wants this task, and it has not ended.
    pub fn is_active(self) -> bool {
        self.is_wanted() && !self.has_ended()
    }

    /// Whether Swarm wants this task to run. It creates a replacement in the same transaction in which it
    /// stops wanting a task, unless the restart policy forbids that.
    pub fn is_wanted(self) -> bool {
        !matches!(
            self.desired_state(),
            TaskState::Shutdown | TaskState::Remove
        )
    }

    /// The state of a task is only trustworthy while its node is connected to the Swarm's leader.
    pub(crate) fn is_on_ready_node(self) -> bool {
        NodeView(self.node).is_ready()
    }

    pub(crate) fn is_current(self, service: &Value) -> bool {
        is_current(self.json, self.node, service)
    }

    pub(crate) fn node_qualifies(self, service: &Value) -> bool {
        qualifies(self.node, service)
    }

    /// `text`, followed by the name of the task's node if it has one.
    pub(crate) fn on_node(self, text: &str) -> String {
        match NodeView(self.node).hostname() {
            "" => text.to_owned(),
            node => format!("{text} on {node}"),
        }
    }

    /// The time from its creation to its last change of state, in milliseconds.
    pub(crate) fn lifetime(self) -> u64 {
        self.since().saturating_sub(self.created())
    }

    /// The time since the Swarm's leader last recorded a change, in milliseconds.
    pub(crate) fn unchanged_for(self, now: u64) -> u64 {
        now.saturating_sub(self.updated())
    }
}

/// Whether a task belongs to the present version of its service, and to a job's present run. `node` is the
/// task's node, or null.
pub fn is_current(task: &Value, node: &Value, service: &Value) -> bool {
    // Swarm has counted the retirement of a failed job, and each update since then, as a run without tasks.
    if let Some(run) = failed_run(spec_of(service)) {
        return run_of(task) == run;
    }
    let own = TaskView::of(task).template();
    let wanted = ServiceView(service).spec().template();
    // Swarm keeps a task if only the placement has changed and its node still qualifies.
    let is_placed = own.placement() == wanted.placement() || qualifies(node, service);
    is_placed
        && REPLACING.iter().all(|key| own.0[key] == wanted.0[key])
        && own.force_update() == wanted.force_update()
        && run_of(task) == run_of(ServiceView(service).job_status())
}

/// Whether the node meets the service's constraints.
pub fn qualifies(node: &Value, service: &Value) -> bool {
    let mut constraints = ServiceView(service).spec().constraints();
    !node.is_null() && constraints.all(|constraint| meets(node, constraint))
}

/// Docker's error for a task, with the task's secrets masked. It quotes a command that cannot be started.
pub fn masked_error(task: &Value) -> String {
    let error = TaskView::of(task).error();
    if error.contains(['"', '=']) {
        Secrets::of_task(task).mask(error)
    } else {
        Secrets::default().mask(error)
    }
}
