//! Pins the volumes of a stack file, which need not have their constraints (safety.md, V10).

use std::collections::BTreeSet;

use serde_json::json;
use swarmer_core::model::{ClusterStatus, list};

use super::local::places;
use super::stack_pins::StackPins;
use crate::problem_code::ProblemCode;
use crate::spec::Spec;
use crate::spec::json::items_mut;
use crate::spec::labels::{CACHE_LABEL, FINISHED_LABEL};
use crate::spec::pins::{ServiceVolumes, Tasks, constraint};
use crate::spec::stack::Stack;
use crate::spec::views::MountView;
use crate::stacks::rollback::jobs;
use crate::stacks::stack_changes::StackProblem;

const MOUNTS: &str = "/TaskTemplate/ContainerSpec/Mounts";

/// Gives the label of a cache to the named volumes that their service's label covers.
pub fn label_caches(stack: &mut Stack) {
    for spec in stack.services.values_mut() {
        let original = spec.clone();
        for mount in items_mut(spec.pointer_mut(MOUNTS)) {
            let view = MountView(mount);
            let is_named = view.is_volume() && !view.source().is_empty();
            if is_named && original.is_marked(view.target(), CACHE_LABEL) {
                mount["VolumeOptions"]["Labels"][CACHE_LABEL] = json!("true");
            }
        }
    }
}

impl StackPins<'_> {
    /// The volumes with data that neither the cluster nor the stack pins. A volume of a global service, or of one
    /// with several replicas, is left out, because its pin would gather all their tasks on one node. So is one of a
    /// `protected` service, which the deploy may not change. A service whose constraint names a volume that the stack
    /// does not mount was probably renamed, and a pin would let it start on an empty volume.
    pub fn unpinned_data(&self, stack: &Stack, protected: &BTreeSet<String>) -> BTreeSet<String> {
        let services: Vec<_> = ServiceVolumes::of_stack(stack).collect();
        let jobs = jobs(stack);
        let writers = services
            .iter()
            .filter(|service| !self.would_run_again(&service.name, &jobs));
        let mut volumes: BTreeSet<String> =
            writers.flat_map(|service| service.writes.clone()).collect();
        volumes.retain(|volume| !self.volumes.volumes.contains_key(volume));
        for (service, spec) in services.iter().zip(stack.services.values()) {
            let is_mounted = |pin| services.iter().any(|other| other.mounts.contains(pin));
            let is_exempt = !has_one_task(service, spec)
                || protected.contains(&service.name)
                || !service.pins.iter().all(is_mounted);
            volumes.retain(|volume| {
                !(service.pins.contains(volume) || is_exempt && service.mounts.contains(volume))
            });
        }
        volumes
    }

    /// Adds the constraints of these volumes to the services that write to them. [`Self::before_plan`] does the rest.
    pub fn pin_writers(&self, stack: &mut Stack, volumes: &BTreeSet<String>) {
        let jobs = jobs(stack);
        for (name, spec) in &mut stack.services {
            if self.would_run_again(name, &jobs) {
                continue;
            }
            for volume in &ServiceVolumes::of(name, spec).writes & volumes {
                spec.set_pin(&volume, Some(&constraint(&volume)));
            }
        }
    }

    /// Whether a new constraint would repeat the service's command.
    fn would_run_again(&self, name: &str, jobs: &BTreeSet<String>) -> bool {
        self.present.service(name).is_some_and(|present| {
            jobs.contains(name)
                || present.spec().has_label(FINISHED_LABEL)
                || Tasks::of(present, &self.present.tasks).have_completed
        })
    }
}

fn has_one_task(service: &ServiceVolumes, spec: &Spec) -> bool {
    let is_replicated_job = spec.is_replicated_job();
    is_replicated_job || matches!(service.replicas, Some(0 | 1))
}

/// Refuses to pin a volume that is in use while another node has data under the same name. If no task uses the
/// volume, the cluster pins it only after an operator has chosen its node.
pub fn ambiguous_pins(volumes: &BTreeSet<String>, status: &ClusterStatus) -> Vec<StackProblem> {
    let places = places(status);
    let problems = volumes.iter().filter_map(|volume| {
        let candidates = || places.iter().filter(|place| place.volume.name == *volume);
        let used = candidates().find(|place| place.volume.used_by.is_some())?;
        let node = &used.node.name;
        let others = candidates().map(|place| place.node.name.as_str());
        let others: Vec<&str> = others.filter(|other| other != node).collect();
        let what = format!(
            "volume {volume} is in use on {node}, but also has data on {}: to keep the data in use, run `swarmer volume pin {volume}`; otherwise first move its service back, as `swarmer status` shows",
            list(&others)
        );
        (!others.is_empty()).then(|| StackProblem::failure(ProblemCode::VolumeAmbiguous, what))
    });
    problems.collect()
}
