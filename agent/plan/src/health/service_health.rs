//! Decides the health of a Swarm service from its tasks, for `swarmer ps` and the web UI.
//!
//! Swarm's own count of running tasks is not enough: it includes tasks on dead nodes, and a container
//! in a crash loop is running for a part of every cycle.

mod slot;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::spec::task::TaskState;
use serde::{Deserialize, Serialize};

use super::ExitKind;
use slot::{Slot, SlotState};
use swarmer_core::model::UnixMillis;

/// A crash loop is a finding after this many exits. Two exits may be two reboots.
const REPORTED_EXITS: usize = 3;
/// For this long after a task has started, the failed requests may be those of its predecessor.
const REQUESTS_GRACE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    Healthy,
    Starting,
    Failing,
    Completed,
    Stopped,
    /// A scheduled job whose last run has not failed.
    Scheduled,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    #[default]
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

impl Mode {
    pub fn is_job(self) -> bool {
        matches!(self, Self::ReplicatedJob | Self::GlobalJob)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeState {
    #[default]
    Ready,
    /// The node is drained, or does not meet the constraints of a global service.
    Drained,
    Unreachable,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Task {
    pub id: String,
    /// 0 for the tasks of a global service.
    pub slot: u64,
    /// Empty until the task is assigned to a node.
    pub node: String,
    pub node_state: NodeState,
    /// Both states are in Docker's words, such as `running`.
    pub state: String,
    pub desired_state: String,
    /// Whether the task belongs to the service's current version, or to a job's current run.
    pub up_to_date: bool,
    pub created: UnixMillis,
    /// When the task entered its state.
    pub since: UnixMillis,
    pub image: String,
    /// The task needs a pinned volume, whose node gets its label only after the task was created.
    pub is_pinned: bool,
    pub error: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    pub mode: Mode,
    /// The replicas without temporary ones, or a job's completions. Unused in the global modes.
    pub replicas: u64,
    /// The state of the last update in Docker's words, such as `paused`.
    pub update: String,
    pub tasks: Vec<Task>,
    /// The restart condition is `none`.
    pub is_never_restarted: bool,
    /// The service has ports, a health check or a host name, so an exit with status 0 is no completion.
    pub is_server: bool,
    /// Why the service fails although its tasks run, as [`super::serving::Serving::problem`] returns it.
    pub serving_problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub health: Health,
    /// Why the service is starting, failing or stopped.
    pub reason: Option<String>,
}

impl Task {
    pub fn state(&self) -> TaskState {
        TaskState::parse(&self.state)
    }

    fn desired_state(&self) -> TaskState {
        TaskState::parse(&self.desired_state)
    }

    fn is_wanted(&self) -> bool {
        !matches!(
            self.desired_state(),
            TaskState::Shutdown | TaskState::Remove
        )
    }

    fn has_failed(&self) -> bool {
        self.state().is_failure()
    }

    fn has_completed(&self) -> bool {
        self.state() == TaskState::Complete
    }

    /// Whether the task ended without being told to, in the service's current version.
    fn has_exited(&self) -> bool {
        self.up_to_date && (self.has_failed() || self.has_completed())
    }

    /// Whether a restart of Docker has removed the task's container.
    fn is_lost(&self) -> bool {
        let error = self.error.as_deref().unwrap_or_default();
        error.starts_with(super::crashes::CONTAINER_LOST)
    }

    /// Whether the task is running on a reachable node, and is meant to keep running.
    pub fn is_available(&self) -> bool {
        self.state() == TaskState::Running
            && self.is_wanted()
            && self.node_state != NodeState::Unreachable
    }

    fn exit_reason(&self) -> String {
        let error = match (&self.error, self.has_completed()) {
            (Some(error), _) => error,
            (None, false) if !self.has_failed() => "the task was stopped",
            (None, true) => "the container exited with status 0",
            (None, false) => "the task failed",
        };
        match self.node.as_str() {
            "" => error.to_owned(),
            node => format!("{error} (on {node})"),
        }
    }
}

impl Service {
    fn is_global(&self) -> bool {
        matches!(self.mode, Mode::Global | Mode::GlobalJob)
    }

    fn slots(&self) -> Vec<Slot<'_>> {
        let mut slots: BTreeMap<(u64, &str), Vec<&Task>> = BTreeMap::new();
        let counts = |task: &&Task| task.up_to_date || !self.mode.is_job();
        for task in self.tasks.iter().filter(counts) {
            let node = if self.is_global() { &task.node } else { "" };
            slots.entry((task.slot, node)).or_default().push(task);
        }
        let slots = slots.into_values().filter_map(|mut tasks| {
            tasks.sort_by_key(|task| Reverse(task.created));
            let wanted = tasks.iter().position(|task| task.is_wanted());
            let mut tasks = tasks.into_iter().skip(wanted.unwrap_or(0));
            Some(Slot {
                task: tasks
                    .next()
                    .filter(|task| task.desired_state() != TaskState::Remove)?,
                earlier: tasks.collect(),
            })
        });
        slots.collect()
    }

    /// The tasks that are not history: those that Swarm wants to run, and those that ended and were not
    /// replaced. Each task comes with whether it is one of them, and these come first.
    pub fn current_first(&self) -> Vec<(&Task, bool)> {
        let slots = self.slots();
        let is_current = |task: &Task| {
            let is_last = || slots.iter().any(|slot| slot.task.id == task.id);
            if self.mode.is_job() {
                is_last()
            } else {
                task.is_wanted() || (task.has_exited() && is_last())
            }
        };
        let tasks = self.tasks.iter().map(|task| (task, is_current(task)));
        let mut tasks: Vec<_> = tasks.collect();
        tasks.sort_by_key(|(task, current)| {
            let place = current.then_some((task.slot, &task.node));
            (!current, place, Reverse(task.created))
        });
        tasks
    }

    /// The number of failed tasks of the current version. Swarm keeps only the last few of each slot.
    pub fn restarts(&self) -> u64 {
        let is_counted = |task: &&Task| task.up_to_date && task.has_failed();
        self.tasks.iter().filter(is_counted).count() as u64
    }

    pub fn verdict(&self, now: UnixMillis) -> Verdict {
        let is_new = |task: &Task| task.is_available() && now - task.since < REQUESTS_GRACE;
        let (health, reason) = match (self.decide(now), &self.serving_problem) {
            ((Health::Healthy, _), Some(problem)) if self.tasks.iter().any(is_new) => (
                Health::Starting,
                Some(format!(
                    "a task has just started, but the service still {problem}"
                )),
            ),
            ((Health::Healthy, _), Some(problem)) => {
                (Health::Failing, Some(format!("it {problem}")))
            }
            (decided, _) => decided,
        };
        Verdict { health, reason }
    }

    /// How the containers of a service have failed, if that makes the service fail.
    pub fn exit_kind(&self, now: UnixMillis) -> Option<ExitKind> {
        let kind = |slot: &Slot<'_>| {
            if self.mode.is_job() {
                let has_failed = matches!(slot.job_state(now), SlotState::Failing(_));
                return has_failed.then_some(ExitKind::JobFailed);
            }
            if self.is_abandoned(slot.task) {
                return Some(ExitKind::NotRestarted);
            }
            let is_loop = slot.recent_exits(now).len() >= REPORTED_EXITS;
            (is_loop && slot.crash_loop(now).is_some()).then_some(ExitKind::CrashLoop)
        };
        let found = self.slots().iter().find_map(kind);
        found.filter(|_| self.decide(now).0 == Health::Failing)
    }

    /// Whether Swarm has given up the last task of a slot although its work is not done.
    fn is_abandoned(&self, task: &Task) -> bool {
        let is_unfinished = if task.has_completed() {
            self.is_server
        } else {
            // A global service needs no task on a node that it has left.
            task.has_failed() || self.is_never_restarted && !self.is_global()
        };
        let is_needed = task.node_state == NodeState::Ready || !self.is_global();
        task.up_to_date && !task.is_wanted() && is_unfinished && is_needed
    }

    fn decide(&self, now: UnixMillis) -> (Health, Option<String>) {
        let slots = self.slots();
        let mut running = 0_u64;
        let mut completed = 0_u64;
        let mut on_reachable_nodes = 0_u64;
        let mut starting = Vec::new();
        let mut vacant = None;
        for slot in &slots {
            let state = if self.mode.is_job() {
                Some(slot.job_state(now))
            } else if self.is_abandoned(slot.task) && slot.task.node_state != NodeState::Unreachable
            {
                Some(SlotState::Vacant(slot.task.exit_reason()))
            } else {
                slot.state(now)
            };
            let Some(state) = state else { continue };
            on_reachable_nodes += u64::from(slot.task.node_state != NodeState::Unreachable);
            match state {
                SlotState::Running => running += 1,
                SlotState::Completed => completed += 1,
                SlotState::Starting(reason) => starting.push(reason),
                SlotState::Vacant(reason) => vacant = vacant.or(Some(reason)),
                SlotState::Failing(reason) => return (Health::Failing, Some(reason)),
            }
        }
        // A global service needs no replica on a dead node, unless that was its only node.
        let wanted = if self.is_global() {
            on_reachable_nodes.max(u64::from(vacant.is_some() || completed > 0))
        } else {
            self.replicas
        };
        let ready = running + completed;
        let is_outdated = |slot: &Slot<'_>| slot.task.is_wanted() && !slot.task.up_to_date;
        let has_outdated = slots.iter().any(is_outdated);
        let update = has_outdated.then_some(self.update.as_str());
        let (health, reason) = match (vacant, update) {
            _ if wanted == 0 && self.is_global() => (
                Health::Stopped,
                "no available node matches its placement constraints".to_owned(),
            ),
            _ if wanted == 0 => (Health::Stopped, "scaled to 0 replicas".to_owned()),
            (Some(reason), _) if ready + (starting.len() as u64) < wanted => {
                (Health::Failing, reason)
            }
            (_, Some("paused" | "rollback_paused")) => (
                Health::Failing,
                "Docker paused the update after a task failed, so some tasks run another version"
                    .to_owned(),
            ),
            _ if ready < wanted => {
                let no_task = || "waiting for the Swarm to create a task".to_owned();
                (Health::Starting, starting.pop().unwrap_or_else(no_task))
            }
            (_, Some("updating")) => (Health::Starting, "an update is in progress".to_owned()),
            (_, Some("rollback_started")) => {
                (Health::Starting, "a rollback is in progress".to_owned())
            }
            _ if running == 0 => return (Health::Completed, None),
            _ => return (Health::Healthy, None),
        };
        (health, Some(reason))
    }
}

#[cfg(test)]
mod tests;
