//! The state of one replica, from the tasks that have filled its place.

use std::time::Duration;

use swarmer_core::model::UnixMillis;
use swarmer_core::model::duration::{age, ago};

use super::{NodeState, Task};
use crate::spec::task::TaskState;

/// A restarted task counts as recovered after it has run for at least this long.
const RECOVERED_AFTER: Duration = Duration::from_secs(15);
/// Two exits in a row within this time are a crash loop.
const CRASH_LOOP_WINDOW: Duration = Duration::from_mins(10);
/// The same for exits with status 0. Periodic services exit like that, with a longer restart delay.
const CLEAN_EXIT_WINDOW: Duration = Duration::from_mins(1);
/// During an update, a new task can wait this long for the port or memory of an old one.
const SCHEDULING_GRACE: Duration = Duration::from_secs(10);
/// The same for a task that waits for the label of its volume, which takes longer on an overloaded host.
const PINNED_SCHEDULING_GRACE: Duration = Duration::from_secs(30);
/// The clocks of a node and of the Swarm's leader may differ by this much.
const CLOCK_MARGIN: Duration = Duration::from_secs(5);

/// The tasks that have filled one replica's place, one after the other.
pub(super) struct Slot<'t> {
    /// The newest task that Swarm wants to run, or else the newest task.
    pub(super) task: &'t Task,
    /// The tasks before that one, newest first.
    pub(super) earlier: Vec<&'t Task>,
}

pub(super) enum SlotState {
    Running,
    Completed,
    Starting(String),
    Failing(String),
    /// Nothing runs here. That is a failure only if the other slots do not have enough replicas.
    Vacant(String),
}

impl Slot<'_> {
    /// `None`: the service does not use this slot any more.
    pub(super) fn state(&self, now: UnixMillis) -> Option<SlotState> {
        let task = self.task;
        if task.has_completed() {
            return Some(match self.crash_loop(now).filter(|_| task.is_wanted()) {
                Some(reason) => SlotState::Failing(reason),
                None => SlotState::Completed,
            });
        }
        if task.node_state == NodeState::Unreachable {
            return Some(SlotState::Vacant(unreachable(task)));
        }
        if task.has_failed() {
            let is_relevant = task.up_to_date && task.node_state == NodeState::Ready;
            return is_relevant.then(|| SlotState::Vacant(task.exit_reason()));
        }
        if !task.is_wanted() {
            return None;
        }
        if let Some(reason) = self.crash_loop(now) {
            return Some(SlotState::Failing(reason));
        }
        let previous = self.earlier.first().filter(|task| task.has_exited());
        let elapsed = now - task.since;
        Some(match (task.state(), previous) {
            (TaskState::Running, Some(previous))
                if previous.has_failed() && elapsed < RECOVERED_AFTER =>
            {
                let when = ago(elapsed);
                let why = previous.exit_reason();
                SlotState::Starting(format!("restarted {when}: {why}"))
            }
            (TaskState::Running, _) => SlotState::Running,
            (TaskState::Pending, _) if task.error.is_some() => self.unschedulable(now),
            (_, Some(previous)) if previous.has_failed() => {
                SlotState::Failing(previous.exit_reason())
            }
            // A periodic service waits for its restart delay.
            (_, Some(_)) if task.desired_state() == TaskState::Ready => SlotState::Completed,
            _ => SlotState::Starting(progress(task)),
        })
    }

    fn unschedulable(&self, now: UnixMillis) -> SlotState {
        let error = self.task.error.clone().unwrap_or_default();
        let grace = if self.task.is_pinned {
            PINNED_SCHEDULING_GRACE
        } else {
            SCHEDULING_GRACE
        };
        let lost = self.earlier.first();
        match lost.filter(|task| task.node_state == NodeState::Unreachable) {
            Some(lost) => SlotState::Vacant(format!(
                "{}, and no other node can run the task",
                unreachable(lost)
            )),
            None if now - self.task.created < grace => SlotState::Starting(error),
            None => SlotState::Vacant(error),
        }
    }

    /// The unbroken series of exits before the present task, newest first.
    pub(super) fn recent_exits(&self, now: UnixMillis) -> Vec<&Task> {
        let is_recent_exit = |(task, successor): &(&Task, &Task)| {
            let window = if task.has_failed() {
                CRASH_LOOP_WINDOW
            } else {
                CLEAN_EXIT_WINDOW
            };
            // A node that returns from a power cut reports the exit of a task that was replaced long before.
            let died_with_node = successor.created + CLOCK_MARGIN < task.since;
            task.has_exited() && !task.is_lost() && !died_with_node && now - task.since < window
        };
        let earlier = || self.earlier.iter().copied();
        let pairs = earlier().zip([self.task].into_iter().chain(earlier()));
        let exits = pairs.take_while(is_recent_exit);
        exits.map(|(task, _)| task).collect()
    }

    /// A crash loop is over when the task has run for twice as long as its predecessor lived.
    pub(super) fn crash_loop(&self, now: UnixMillis) -> Option<String> {
        let exits = self.recent_exits(now);
        let [last, .., first] = exits[..] else {
            return None;
        };
        let lifetime = last.since - last.created;
        let needed = RECOVERED_AFTER.max(lifetime.saturating_mul(2));
        if self.task.state() == TaskState::Running && now - self.task.since >= needed {
            return None;
        }
        let count = exits.len();
        let period = age(now - first.since);
        let why = last.exit_reason();
        let verb = if last.has_failed() {
            "failed"
        } else {
            "exited"
        };
        Some(format!("{verb} {count} times in {period}: {why}"))
    }

    /// The slot of a job contains only the tasks of the current run.
    pub(super) fn job_state(&self, now: UnixMillis) -> SlotState {
        let task = self.task;
        let mut attempts = [task].into_iter().chain(self.earlier.iter().copied());
        if task.has_completed() {
            SlotState::Completed
        } else if let Some(failed) = attempts.find(|attempt| attempt.has_failed()) {
            SlotState::Failing(format!("the job failed: {}", failed.exit_reason()))
        } else if task.node_state == NodeState::Unreachable {
            SlotState::Vacant(unreachable(task))
        } else if task.state() == TaskState::Pending && task.error.is_some() {
            self.unschedulable(now)
        } else if task.state() == TaskState::Running {
            SlotState::Starting("the job is running".to_owned())
        } else {
            SlotState::Starting(progress(task))
        }
    }
}

fn unreachable(task: &Task) -> String {
    format!("node {} is unreachable", task.node)
}

fn progress(task: &Task) -> String {
    let node = &task.node;
    match task.state() {
        _ if node.is_empty() => "a task is waiting to be assigned to a node".to_owned(),
        TaskState::Preparing => format!("{node} is pulling the image or creating the container"),
        TaskState::Starting => format!("a container on {node} is starting, or is not healthy yet"),
        _ => format!("a task on {node} is waiting to start"),
    }
}
