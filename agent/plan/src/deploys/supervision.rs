//! Decides whether a service with the label [`MAY_FINISH`] has finished, or must be restarted: see [`finished`].
//!
//! Each step needs evidence. Without it the service stays down, so a late agent delays a restart and repeats nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmer_core::model::UnixMillis;

use super::exit_causes::{ExitCause, reported_cause};
use super::finished;
use crate::spec::health_output::is_unhealthy;
use crate::spec::labels::MAY_FINISH;
use crate::spec::task::{SUPERVISED_RESTART, TaskState};
use crate::spec::{Service, Spec, Task};
use crate::stacks::observation::{Observation, ObservedTask};

/// The value of [`MAY_FINISH`] once a container has run for [`SERVER_AFTER`], because Swarm forgets old tasks.
pub(super) const SERVER: &str = "server";
/// A service that has run for this long is restarted after a crash.
const SERVER_AFTER: Duration = Duration::from_hours(24);
/// The time between two restarts, as in Swarm. It also lets Swarm create the task of an update.
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// Begins the error of a task whose command has run and failed. A failed start has another error.
const NON_ZERO_EXIT: &str = "task: non-zero exit";
/// Higher exit codes mean that a signal has ended the container.
const LAST_OWN_CODE: i64 = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step<'o> {
    /// The service runs, or is meant not to.
    Nothing,
    /// A later observation decides.
    Wait,
    /// The report of the node with this ID decides.
    AskNode(&'o str),
    /// The command of this task has exited by itself.
    Finish(&'o Task),
    /// Swarm has missed a task that changed while the service was scaled to 0, so that update is repeated.
    FinishAgain,
    /// Carry out [`restart`].
    Restart { is_server: bool },
}

/// Whether the service has at most one replica, and neither ports nor a host name.
pub(super) fn is_single(spec: &Spec) -> bool {
    matches!(spec.replicas_or_one(), Some(0 | 1)) && !spec.is_public()
}

pub(super) fn is_server(observation: &Observation, service: &Service, now: UnixMillis) -> bool {
    let has_run_long = |task: ObservedTask| {
        let end = if task.is_active() { now } else { task.since() };
        !task.container_id().is_empty() && end - task.created() >= SERVER_AFTER
    };
    service.label(MAY_FINISH) == SERVER || observation.tasks_of(service).any(has_run_long)
}

/// Whether a server must finish the service before Swarm restarts it. Version 0.8.0 and unfinished upgrades leave
/// the restart condition `any`.
pub fn is_racing(service: &Service, now: UnixMillis) -> bool {
    let spec = service.spec();
    spec.has_label(MAY_FINISH)
        && !spec.may_end()
        && !finished::is_finished(spec)
        && now - service.updated() < SERVER_AFTER
}

/// `report` is that of the node in an earlier [`Step::AskNode`]. `now` must be read before the observation, which
/// could otherwise lack the task of an update that seems old.
pub fn next_step<'o>(
    observation: &'o Observation,
    service: &'o Service,
    report: Option<&BTreeMap<String, String>>,
    now: UnixMillis,
) -> Step<'o> {
    let spec = service.spec();
    let tasks = || observation.tasks_of(service);
    if finished::is_finished(spec) && tasks().any(|task| task.is_wanted()) {
        return Step::FinishAgain;
    }
    let is_watched = spec.has_label(MAY_FINISH) && spec.may_end() || is_racing(service, now);
    if !is_watched || spec.replicas() == Some(0) {
        return Step::Nothing;
    }
    let is_server = is_server(observation, service, now);
    let active = tasks().filter(|task| task.is_active()).count() as u64;
    let restart = if !spec.is_supervised() || active >= spec.replicas_or_one().unwrap_or(0) {
        Step::Nothing
    } else if now - service.updated() < RESTART_DELAY {
        Step::Wait
    } else {
        Step::Restart { is_server }
    };
    let Some(task) = last_task(observation, service).filter(|_| is_single(spec)) else {
        return restart;
    };
    let is_node_dead = task.node.is_null() || task.node.is_down();
    if !task.is_wanted() && task.state().is_started() && !is_node_dead {
        return Step::Wait;
    }
    if !may_end_command(&task, is_server) {
        return restart;
    }
    match report.and_then(|report| reported_cause(report, &task)) {
        Some(ExitCause::ByItself) => Step::Finish(task.task),
        Some(ExitCause::Stopped) => restart,
        None => Step::AskNode(task.task.node_id()),
    }
}

/// The newest task since the last update or restart, unless it is still being prepared.
fn last_task<'o>(observation: &'o Observation, service: &'o Service) -> Option<ObservedTask<'o>> {
    let tasks = observation.tasks_of(service).filter(|task| {
        task.is_current(service)
            && task.template().force_update() == service.spec().force_update()
            && task.desired_state() != TaskState::Remove
            && task.state() >= TaskState::Starting
    });
    tasks.max_by_key(|task| task.created())
}

/// Whether the task has ended in a way that finishes its service, unless somebody has stopped its container.
fn may_end_command(task: &Task, is_server: bool) -> bool {
    let is_failure_final = match task.template().restart_condition() {
        "none" => !is_server,
        "any" => task.exit_code().is_some_and(|code| code <= LAST_OWN_CODE),
        _ => false,
    };
    let has_run = task.error().starts_with(NON_ZERO_EXIT) && !is_unhealthy(task.error());
    match task.state() {
        TaskState::Complete => true,
        TaskState::Failed => has_run && is_failure_final,
        _ => false,
    }
}

/// Makes Swarm start a new task. Replicas cannot be restarted one by one, so Swarm takes over a service that was scaled up.
pub fn restart(spec: &mut Spec, is_server: bool) {
    spec.set_force_update(spec.force_update() + SUPERVISED_RESTART);
    if !is_single(spec) {
        spec.end_supervision();
    } else if is_server {
        spec.set_label(MAY_FINISH, SERVER);
    }
}

#[cfg(test)]
mod tests;
