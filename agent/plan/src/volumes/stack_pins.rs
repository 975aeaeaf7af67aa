//! Adds the cluster's pins to the stack of a deploy or a rollback.

use std::collections::BTreeSet;

use super::pin_records::Pins;
use super::records::Volumes;
use crate::problem_code::ProblemCode;
use crate::spec::pins::{ServiceVolumes, Tasks, constraint, label, pinned_by};
use crate::spec::stack::Stack;
use crate::spec::views::find_service;
use crate::spec::{Service, Spec};
use crate::stacks::observation::Observation;
use crate::stacks::rollback::jobs;
use crate::stacks::stack_changes::{Change, StackPlan, StackProblem};

pub struct StackPins<'a> {
    pub volumes: &'a Volumes,
    pub pins: &'a Pins,
    /// The stack as it runs now.
    pub present: &'a Observation,
}

impl StackPins<'_> {
    /// Runs before the stack is compared with the Swarm. An existing job gets no new constraint yet, because
    /// that alone would run it again.
    pub fn before_plan(&self, stack: &mut Stack, is_rollback: bool) {
        if is_rollback {
            let unpinned = self.pins.unpinned.keys();
            for volume in unpinned.filter(|name| !self.volumes.volumes.contains_key(*name)) {
                for spec in stack.services.values_mut() {
                    spec.set_pin(volume, None);
                }
            }
        }
        let pinned = self.pinned(stack);
        let jobs = jobs(stack);
        for (name, spec) in &mut stack.services {
            let present = self.service(name);
            for volume in self.missing(name, spec, &pinned) {
                // The present spelling is kept, because another one would count as a change.
                let deployed = present.unwrap_or(Service::MISSING);
                let mut constraints = deployed.spec().constraints();
                match constraints.find(|constraint| pinned_by(constraint) == Some(&volume)) {
                    Some(text) => spec.set_pin(&volume, Some(text)),
                    None if present.is_some() && jobs.contains(name) => {}
                    None => spec.set_pin(&volume, Some(&constraint(&volume))),
                }
            }
        }
    }

    /// Constrains the jobs that run again anyway, and adds the problems of the stack's pins to the plan.
    pub fn after_plan(&self, stack: &mut Stack, plan: &mut StackPlan) {
        let pinned = self.pinned(stack);
        for planned in plan
            .services
            .iter_mut()
            .filter(|service| service.is_written())
        {
            let Some(spec) = stack.services.get_mut(&planned.name) else {
                continue;
            };
            for volume in self.missing(&planned.name, spec, &pinned) {
                spec.set_pin(&volume, Some(&constraint(&volume)));
                planned.changes.push(Change {
                    key: ["deploy", "placement", "constraints"]
                        .map(str::to_owned)
                        .into(),
                    from: None,
                    to: Some(constraint(&volume)),
                });
            }
        }
        let services = services(stack);
        plan.problems.extend(self.renamed(&services));
        let replaced = plan
            .services
            .iter()
            .filter(|service| service.replaces_tasks());
        let stranded: Vec<_> = replaced
            .filter_map(|service| self.on_unreachable_node(&service.name))
            .collect();
        plan.problems.extend(stranded);
        for (name, volume) in &self.volumes.volumes {
            let is_mounted = services.iter().any(|service| service.mounts.contains(name));
            let state = self.pins.state(name, volume).filter(|_| is_mounted);
            let findings = state.into_iter().flat_map(|state| &state.findings);
            plan.problems.extend(findings.map(|finding| {
                StackProblem::warning(
                    ProblemCode::VolumeFinding,
                    format!(
                        "{} {}: see `swarmer status`",
                        finding.subject, finding.problem
                    ),
                )
            }));
        }
    }

    fn service(&self, name: &str) -> Option<&Service> {
        find_service(&self.present.services, name)
    }

    /// The volumes that are pinned already, or that this stack pins.
    fn pinned(&self, stack: &Stack) -> BTreeSet<String> {
        let recorded = self.volumes.volumes.keys();
        let recorded = recorded.filter(|name| !self.pins.unpinning.contains(*name));
        let services = services(stack);
        let own = services
            .iter()
            .flat_map(|service| service.pins.intersection(&service.mounts));
        recorded.chain(own).cloned().collect()
    }

    /// The pinned volumes that a service mounts without their constraint.
    fn missing(&self, name: &str, spec: &Spec, pinned: &BTreeSet<String>) -> Vec<String> {
        let service = ServiceVolumes::of(name, spec);
        if self.volumes.are_apart(&service.mounts) {
            return Vec::new();
        }
        let missing = service.mounts.difference(&service.pins);
        let missing = missing.filter(|volume| pinned.contains(*volume));
        let may_move = |volume: &&String| {
            !service.writes.contains(*volume) || !self.uses_other_data(name, volume)
        };
        missing.filter(may_move).cloned().collect()
    }

    /// Whether the constraint might take the service away from data that only it has.
    fn uses_other_data(&self, service: &str, volume: &str) -> bool {
        let recorded = self.volumes.volumes.get(volume);
        if let Some(state) = recorded.and_then(|recorded| self.pins.state(volume, recorded)) {
            return state.conflicts.contains_key(service);
        }
        let present = self.service(service);
        let unconstrained = present.filter(|present| {
            !ServiceVolumes::of(service, present.spec())
                .pins
                .contains(volume)
        });
        unconstrained.is_some_and(|present| {
            let used = Tasks::of(present, &self.present.tasks).nodes;
            self.present
                .nodes
                .iter()
                .any(|node| used.contains(node.id()) && !node.has_label(label(volume)))
        })
    }

    /// A pinned service may still run on a node whose agent is unreachable. Swarm would stop its task for an
    /// update, and could not start the next one, because that node is paused.
    fn on_unreachable_node(&self, name: &str) -> Option<StackProblem> {
        let present = self.service(name)?;
        let volume = ServiceVolumes::of(name, present.spec()).pins.pop_first()?;
        let used = Tasks::of(present, &self.present.tasks).nodes;
        let node = self.present.nodes.iter().find(|node| {
            let is_paused = node.is_paused() && node.is_ready();
            is_paused && used.contains(node.id()) && self.present.suspect_nodes.contains(node.id())
        })?;
        let node = node.hostname();
        Some(StackProblem::failure(
                ProblemCode::VolumeNodeUnreachable,
                format!(
                    "service {name} cannot be updated now, because its volume {volume} is on {node}, whose agent is unreachable: the running task would stop, and no new one could start. Start the agent on {node}, then deploy again"
                ),
            ).of_service(name))
    }

    /// A new service that is pinned to another stack's volume, and not to its own, would start empty.
    fn renamed(&self, services: &[ServiceVolumes]) -> Vec<StackProblem> {
        let new = services
            .iter()
            .filter(|service| self.service(&service.name).is_none());
        let problems = new.filter_map(|service| {
            let is_mounted = |pin: &&String| services.iter().any(|service| service.mounts.contains(*pin));
            let pin = service.pins.iter().find(|pin| !is_mounted(pin))?;
            let name = &service.name;
            let own = service.unpinned_write()?;
            Some(StackProblem::failure(ProblemCode::VolumeNotMounted, format!(
                    "service {name} is pinned to the volume {pin}, but would start with the volume {own}: to use the data of {pin}, give the volume `name: {pin}` in the Compose file; to use {own}, add the constraint `{}`",
                    constraint(own)
                )).of_service(name.clone()))
        });
        problems.collect()
    }
}

fn services(stack: &Stack) -> Vec<ServiceVolumes> {
    let all = stack.services.iter();
    all.map(|(name, spec)| ServiceVolumes::of(name, spec))
        .collect()
}
