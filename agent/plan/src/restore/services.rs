//! Decides which services of a restored Swarm stay stopped, because their data is not in the backup.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::deploys::finished::is_finished;
use crate::deploys::start_check::start_command;
use crate::spec::host_data::bound_path;
use crate::spec::json::{items, string};
use crate::spec::one_off::is_run;
use crate::spec::pins::ServiceVolumes;
use crate::spec::stopped::{self, MISSING_DATA_LABEL, NOT_RESTORED};
use crate::spec::task::TaskState;
use crate::spec::{Spec, Task, slow_stop};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoppedService {
    pub name: String,
    pub reasons: Vec<String>,
    /// The command that starts the service.
    pub start: String,
}

/// Changes a service's specification for the restored Swarm, and returns why the service stays stopped, if it does.
/// `restored` has the pinned volumes that have a backup. Their constraints keep a service waiting for them.
pub fn prepare_service(spec: &mut Spec, restored: &BTreeSet<String>) -> Option<StoppedService> {
    // The machines are lost, and the service is adopted wherever an operator starts it.
    spec.set_machine(None);
    let service = ServiceVolumes::of(spec.name(), spec);
    // The restored Swarm would start an interrupted run of a scheduled job again.
    if crate::jobs::job_of(spec).is_some() {
        crate::jobs::disable(spec);
        return None;
    }
    // A one-off command must not run a second time.
    if is_run(&service.name) && service.replicas.is_some() {
        spec.set_replicas(0);
        return None;
    }
    // A command that has ended does not run again by itself.
    if is_finished(spec) || spec.retirement().is_some() {
        return None;
    }
    let reasons = missing_data(&service, spec, restored);
    if reasons.is_empty() {
        if service.replicas == Some(0) || spec.is_stopped() {
            return None;
        }
        // The tasks on the lost machines count as failed attempts.
        let task = spec.template();
        let is_limited = task.restart_condition() == "none" || task.max_attempts() > 0;
        if is_limited && !service.is_job {
            spec.set_force_update(task.force_update() + 1);
        }
        return None;
    }
    let start = keep_stopped(spec, &service);
    spec.set_label(MISSING_DATA_LABEL, reasons.join(", and "));
    Some(StoppedService {
        name: service.name,
        reasons,
        start,
    })
}

/// Stops a service unless it has no tasks, or pauses its schedule. Returns the command that starts it.
fn keep_stopped(spec: &mut Spec, service: &ServiceVolumes) -> String {
    match service.replicas {
        Some(0) if spec.is_job_template() => spec.stop(0),
        Some(0) => {}
        _ if spec.is_stopped() => {}
        // A constraint would not stop a replicated service: its update waits for the first new task, and the other
        // replicas keep the previous specification.
        Some(replicas) => {
            spec.set_replicas(0);
            return format!("docker service scale {}={replicas}", service.name);
        }
        None if service.is_job => stop_by_constraint(spec),
        None => spec.stop(1),
    }
    start_command(spec)
}

/// The sentence for `swarmer backup now` about a service that a restore would not start.
pub fn restore_warning(spec: &Spec, restored: &BTreeSet<String>) -> Option<String> {
    let StoppedService { name, reasons, .. } = prepare_service(&mut spec.clone(), restored)?;
    Some(format!(
        "A restore would leave {name} stopped, because {}.",
        reasons.join(", and ")
    ))
}

pub(super) fn stop_by_constraint(spec: &mut Spec) {
    let constraints = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
    let others = items(constraints)
        .map(string)
        .filter(|constraint| *constraint != NOT_RESTORED);
    *constraints = json!(others.chain([NOT_RESTORED]).collect::<Vec<_>>());
}

fn missing_data(service: &ServiceVolumes, spec: &Spec, restored: &BTreeSet<String>) -> Vec<String> {
    let volumes = service.mounts.iter().filter_map(|volume| {
        match (service.pins.contains(volume), restored.contains(volume)) {
            (true, true) => None,
            (true, false) => Some(format!("its pinned volume {volume} has no backup")),
            (false, true) => Some(format!(
                "it mounts {volume} without that volume's constraint"
            )),
            (false, false) => Some(format!(
                "its volume {volume} is not pinned, so it has no backup"
            )),
        }
    });
    let bound = spec
        .mounts()
        .filter(|mount| !mount.is_read_only())
        .filter_map(bound_path);
    let paths = service.binds.iter().map(String::as_str).chain(bound);
    let paths = paths.map(|path| format!("it writes to the host path {path}"));
    let is_own =
        |constraint: &str| constraint == stopped::NO_NODE || slow_stop::is_constraint(constraint);
    let constraints = service.constraints.iter();
    let constraints = constraints
        .filter(|constraint| names_nodes(constraint) && !is_own(constraint))
        .map(|constraint| format!("its constraint `{constraint}` named a former node"));
    volumes.chain(paths).chain(constraints).collect()
}

/// Whether the constraint selects particular machines. Node labels are lost with the machines that had them.
fn names_nodes(constraint: &str) -> bool {
    let Some((key, _)) = constraint.split_once("==") else {
        return false;
    };
    let key = key.trim().to_ascii_lowercase();
    ["node.id", "node.hostname", "node.ip"].contains(&key.as_str())
        || key.starts_with("node.labels.")
}

/// Whether the drained node `own` has ended all its tasks, and no task is left from before the services with the IDs
/// `stopped` were stopped.
pub fn is_at_rest(tasks: &[Task], own: &str, stopped: &BTreeSet<String>) -> bool {
    let is_here = |task: &Task| task.node_id() == own && task.state().occupies_node();
    !tasks.iter().any(is_here) && could_start(tasks, stopped).is_empty()
}

/// The IDs of the `stopped` services that have a task which waits for a node, or which Swarm will replace.
pub fn could_start<'t>(tasks: &'t [Task], stopped: &BTreeSet<String>) -> BTreeSet<&'t str> {
    let is_left = |task: &&Task| {
        let is_waiting = [TaskState::New, TaskState::Pending].contains(&task.state());
        // Swarm still wants the tasks of a job after they have ended.
        let will_run = task.is_wanted() && (is_waiting || !task.is_job());
        let mut constraints = task.template().constraints();
        will_run
            && !constraints
                .any(|constraint| constraint == NOT_RESTORED || constraint == stopped::NO_NODE)
    };
    tasks
        .iter()
        .filter(is_left)
        .map(Task::service_id)
        .filter(|id| stopped.contains(*id))
        .collect()
}
