//! Responses that describe the Swarm's nodes, services, tasks and logs.

use serde::{Deserialize, Serialize};
use swarmer_core::model::UnixMillis;
use swarmer_plan::health::service_health::{Health, Mode};
use swarmer_plan::health::serving::UrlHealth;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SwarmNode {
    /// In Docker's words, as the rest.
    pub availability: String,
    pub state: String,
    pub engine: String,
    /// In bytes.
    pub memory: u64,
    pub tasks: Vec<NodeTask>,
    /// A container is stopping.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_slow_stop: bool,
}

/// The most lines of a log in one response.
pub const MAX_LOG_LINES: u64 = 1000;
/// The same for a period with an end.
pub const MAX_PERIOD_LINES: u64 = 5000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceLog {
    pub lines: Vec<LogLine>,
    /// Nodes whose part is missing, and why.
    pub unread: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct LogLine {
    /// As Docker writes it, with nanoseconds.
    pub time: String,
    pub node: String,
    pub text: String,
    /// The task's ID.
    pub task: String,
    /// The replica's number, or 0 for a global service.
    pub slot: u64,
    pub stderr: bool,
    /// Only the log of a stack names the service.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub service: String,
}

impl ServiceLog {
    /// Keeps the last `lines` of all.
    pub fn add(&mut self, more: Vec<LogLine>, lines: u64) {
        self.lines.extend(more);
        // The parts of a long line have the same time, and must stay in their order.
        self.lines.sort_by(|left, other| left.time.cmp(&other.time));
        let lines = usize::try_from(lines).unwrap_or(0);
        self.lines.drain(..self.lines.len().saturating_sub(lines));
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SwarmServiceStatus {
    pub name: String,
    /// What `SERVICE_NAME` says it is called in the catalog.
    pub registered: Option<String>,
    pub image: String,
    /// `None`: one on each node.
    pub replicas: Option<i64>,
    pub running: u64,
    /// Without those that have ended well.
    pub desired: u64,
    /// Tasks beyond these, while a node that has others is unreachable.
    pub stand_ins: u64,
    /// Tasks that have ended well and are not to run again, as those of a job.
    pub ended: u64,
    /// Tasks that have failed, and that Swarm does not start again.
    pub given_up: u64,
    /// How its last update goes, in Docker's words.
    pub update: Option<String>,
    /// Why tasks do not run: the last error of each.
    pub errors: Vec<TaskError>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskError {
    /// Empty: none takes it.
    pub node: String,
    pub error: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceOverview {
    #[serde(flatten)]
    pub status: SwarmServiceStatus,
    pub stack: Option<String>,
    pub mode: Mode,
    /// Where the reverse proxy serves the service.
    pub urls: Vec<String>,
    /// One for each of `urls`. Version 0.8.0 sends none.
    #[serde(default)]
    pub url_health: Vec<UrlHealth>,
    /// The nodes of the available tasks.
    pub nodes: Vec<String>,
    /// The running tasks. Unlike `running`, this excludes tasks that are stopping or on unreachable nodes.
    pub available: u64,
    /// The failed tasks of the current version that Swarm still lists.
    pub restarts: u64,
    pub health: Health,
    /// Why the service is starting, failing or stopped, or when a scheduled job runs next.
    pub reason: Option<String>,
    /// For how long the service has been failing, in milliseconds, if that is recorded.
    #[serde(default)]
    pub since: Option<u64>,
    /// The service is a scheduled job that is stopped because its schedule is paused.
    #[serde(default, rename = "paused")]
    pub is_paused: bool,
    /// The cron expression of a scheduled job.
    pub schedule: Option<String>,
    pub ports: Vec<PublishedPort>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PublishedPort {
    /// `None` if Docker chooses a port for each task.
    pub published: Option<u64>,
    pub target: u64,
    pub protocol: String,
    /// The port is open only on the nodes of the tasks, instead of in the routing mesh.
    #[serde(rename = "host_mode")]
    pub is_host_mode: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskOverview {
    pub id: String,
    /// 0 for the tasks of a global service.
    pub slot: u64,
    /// Empty until the task is assigned to a node.
    pub node: String,
    pub state: String,
    pub desired_state: String,
    /// False for a task that was replaced or removed.
    pub current: bool,
    pub created: UnixMillis,
    /// When the task entered its state.
    pub since: UnixMillis,
    pub image: String,
    pub error: Option<String>,
    #[serde(flatten)]
    pub usage: Usage,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeTask {
    pub service: String,
    pub image: String,
    pub state: String,
    /// There is one on each node, so it can't move.
    pub global: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    /// 100 is one core.
    pub cpu_percent: Option<f64>,
    /// Without the inactive page cache, as in `docker stats`.
    pub memory_bytes: Option<u64>,
    /// The node's memory if the task has no limit.
    pub memory_limit_bytes: Option<u64>,
}
