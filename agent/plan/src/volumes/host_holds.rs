//! Keeps a service on the node of the host directory that it writes to (safety.md, V10).
//!
//! The path must exist on the node, so Swarm chooses the node of the first task. The service then gets a constraint
//! on that node's host name, which every later deploy keeps.

use std::collections::BTreeSet;

use super::HostDirectories;
use crate::problem_code::ProblemCode;
use crate::spec::one_off::is_run;
use crate::spec::pins::{ServiceVolumes, Tasks, names_a_host};
use crate::spec::stack::Stack;
use crate::spec::views::MountView;
use crate::spec::{Node, Service, Spec};
use crate::stacks::observation::Observation;
use crate::stacks::rollback::jobs;
use crate::stacks::stack_changes::{StackPlan, StackProblem, name_in_file};

pub struct HostHolds<'a> {
    /// The stack as it runs now.
    pub present: &'a Observation,
    /// Where the services of all stacks have had their directories.
    pub known: &'a HostDirectories,
    /// The services that the deploy may not change. They only keep the constraint that they have.
    pub protected: &'a BTreeSet<String>,
}

/// Constrains a service to the node with this host name, unless it names a node already. Returns whether it has changed.
pub fn hold_on(spec: &mut Spec, host: &str) -> bool {
    if names_a_node(spec) {
        return false;
    }
    let constraints: Vec<String> = spec
        .constraints()
        .map(str::to_owned)
        .chain([format!("node.hostname == {host}")])
        .collect();
    spec.set_constraints(constraints);
    true
}

fn names_a_node(spec: &Spec) -> bool {
    let constraints = ServiceVolumes::of("", spec).constraints;
    constraints.iter().any(|text| names_a_host(text))
}

/// The services whose first task has got its node during a deploy, and those that only read their directories, each
/// with that node's host name.
pub fn due_holds(present: &Observation) -> Vec<(&str, &str)> {
    let due = present.services.iter().filter_map(|service| {
        let name = service.name();
        let spec = service.spec();
        let tasks = Tasks::of(service, &present.tasks);
        // An update would repeat a command that has ended, or disable Docker's own rollback.
        let is_exempt = is_run(name) || tasks.have_completed || tasks.are_updating;
        if is_exempt || names_a_node(spec) {
            return None;
        }
        if !spec.host_directories().is_empty() {
            return Some((name, host_of(present, service)?));
        }
        let reader = ServiceVolumes::of(name, spec);
        let (_, host) =
            on_one_node(&writers_for(present, spec)).filter(|_| reader.replicas.is_some())?;
        let node = node_named(present, host)?;
        reader
            .constraints
            .iter()
            .all(|text| node.meets(text))
            .then_some((name, host))
    });
    due.collect()
}

/// The services that write to a host directory which `spec` uses, each with its node.
fn writers_for<'o>(present: &'o Observation, spec: &Spec) -> Vec<(&'o str, &'o str)> {
    let services = present.services.iter();
    let placed = services
        .filter(|service| spec.uses_any_directory(&service.spec().host_directories()))
        .filter_map(|service| Some((service.name(), host_of(present, service)?)));
    placed.collect()
}

fn on_one_node<'w>(writers: &[(&'w str, &'w str)]) -> Option<(&'w str, &'w str)> {
    let first = *writers.first()?;
    writers
        .iter()
        .all(|(_, host)| *host == first.1)
        .then_some(first)
}

fn node_named<'o>(present: &'o Observation, host: &str) -> Option<&'o Node> {
    present
        .nodes
        .iter()
        .find(|node| node.hostname().eq_ignore_ascii_case(host))
}

/// The node that a service is bound to, or else the one on which its only replica has run last.
pub(super) fn host_of<'o>(present: &'o Observation, service: &'o Service) -> Option<&'o str> {
    let spec = service.spec();
    spec.required_host().or_else(|| {
        let volumes = ServiceVolumes::of("", spec);
        if volumes.is_job || !matches!(volumes.replicas, Some(0 | 1)) {
            return None;
        }
        let tasks = present.tasks_of(service);
        let started = tasks.filter(|task| !task.container_id().is_empty());
        let last = started.max_by_key(|task| (task.state().is_started(), task.created()))?;
        Some(last.node.hostname()).filter(|host| !host.is_empty())
    })
}

impl HostHolds<'_> {
    /// Adds the constraints, and returns the risks of the services that cannot stay with their data. An existing job
    /// gets no new constraint yet, because that alone would run it again.
    pub fn before_plan(&self, stack: &mut Stack) -> Vec<StackProblem> {
        let jobs = jobs(stack);
        let kept: BTreeSet<String> = stack.services.keys().cloned().collect();
        let mut risks = Vec::new();
        for (name, spec) in &mut stack.services {
            let present = self.present.service(name).map(Service::spec);
            let must_not_change = jobs.contains(name) || self.protected.contains(name);
            if !must_not_change || present.is_none_or(|spec| spec.required_host().is_some()) {
                risks.extend(self.hold(name, spec, &kept));
            }
        }
        risks
    }

    /// Constrains the jobs that run again anyway, and adds the risks of replicas that no node holds.
    pub fn after_plan(&self, stack: &mut Stack, plan: &mut StackPlan) {
        let jobs = jobs(stack);
        let kept: BTreeSet<String> = stack.services.keys().cloned().collect();
        for planned in plan.services.iter().filter(|service| service.is_written()) {
            let name = &planned.name;
            let Some(spec) = stack.services.get_mut(name) else {
                continue;
            };
            if !jobs.contains(name) {
                plan.problems.extend(self.scattered(name, spec));
            } else if !names_a_node(spec) {
                // `before_plan` has reported the risk.
                self.hold(name, spec, &kept);
            }
        }
    }

    /// `kept`: the names of the deploy's services.
    fn hold(&self, name: &str, spec: &mut Spec, kept: &BTreeSet<String>) -> Option<StackProblem> {
        let Some((writer, host)) = self.writer(name, spec) else {
            return self.unknown_node(name, spec);
        };
        let constraints = ServiceVolumes::of(name, spec).constraints;
        let why = match node_named(self.present, host) {
            None => "is not in the Swarm".to_owned(),
            Some(node) => match constraints.iter().find(|text| !node.meets(text)) {
                Some(unmet) => format!("does not meet its constraint `{unmet}`"),
                None => {
                    hold_on(spec, host);
                    return None;
                }
            },
        };
        // Two services may use one path on two nodes, and a file may name a node that has not joined yet.
        let is_of_other_stack = name_in_file(writer, spec.stack().unwrap_or_default()).is_none()
            && self.present.service(writer).is_none();
        let stays = writer != name && (kept.contains(writer) || is_of_other_stack);
        if stays || spec.host_directories().is_empty() || spec.required_host() == Some(host) {
            return None;
        }
        let paths = spec.host_directories().join(", ");
        let what = format!(
            "{name} would start on another node without its data in {paths}, because {host} {why}. Copy the data to the new node first."
        );
        Some(StackProblem::warning(ProblemCode::HostDataLeftBehind, what).of_service(name))
    }

    /// The service that has written to one of the host directories of `spec`, and its node. A new service, a job or a
    /// reader follows the other users of the directory, if they are all on one node.
    fn writer(&self, name: &str, spec: &Spec) -> Option<(&str, &str)> {
        if spec.is_global() || spec.is_global_job() {
            return None;
        }
        let present = writers_for(self.present, spec);
        let known: Vec<(&str, &str)> = self
            .known
            .by_stack
            .values()
            .flatten()
            .filter(|data| spec.uses_any_directory(&data.paths))
            .filter_map(|data| Some((data.service.as_str(), data.host.as_deref()?)))
            .collect();
        let volumes = ServiceVolumes::of(name, spec);
        let is_placed = self.present.service(name).is_some()
            && !volumes.is_job
            && !spec.host_directories().is_empty()
            && volumes.replicas.is_some_and(|replicas| replicas > 1);
        let own = present
            .iter()
            .chain(&known)
            .find(|(writer, _)| *writer == name);
        let others = if present.is_empty() { &known } else { &present };
        own.copied()
            .or_else(|| on_one_node(others).filter(|_| !is_placed))
    }

    /// The risk of starting a service that was stopped before Swarmer has seen on which node it runs.
    fn unknown_node(&self, name: &str, spec: &Spec) -> Option<StackProblem> {
        let before = self.present.service(name)?.spec();
        let replicas = |spec: &Spec| ServiceVolumes::of(name, spec).replicas;
        let starts = replicas(before) == Some(0) && replicas(spec) > Some(0);
        let paths = before.host_directories();
        (starts && spec.uses_any_directory(&paths) && !names_a_node(spec) && self.present.nodes.len() > 1).then(|| {
            let what = format!(
                "{name} is stopped, and Swarmer does not know which node has its data in {}. Add the constraint `node.hostname == NODE`.",
                paths.join(", ")
            );
            StackProblem::warning(ProblemCode::HostDataLeftBehind, what).of_service(name)
        })
    }

    /// The risks of a service whose replicas write to whichever nodes they get.
    fn scattered(&self, name: &str, spec: &Spec) -> Vec<StackProblem> {
        let volumes = ServiceVolumes::of(name, spec);
        let is_single = volumes.replicas.is_none_or(|replicas| replicas < 2);
        if is_single || self.present.nodes.len() < 2 || names_a_node(spec) {
            return Vec::new();
        }
        let unpinned = spec.unmarked_mounts().filter(|mount| {
            let is_named = mount.is_volume() && !mount.source().is_empty();
            // A template such as `{{.Task.Slot}}` is no valid name, but is a local volume too.
            let is_local = volumes.mounts.contains(mount.source())
                || mount.source().contains("{{") && mount.driver_config().is_null();
            is_named && is_local && volumes.pins.is_empty()
        });
        let sources = unpinned.map(MountView::source);
        let risks = sources.chain(spec.host_directories()).map(|source| {
            let what = format!(
                "Each node has its own {source}, so a replica of {name} that starts on another node lacks its data. Keep the service on one node with a constraint, or label the mount with swarmer.cache or swarmer.shared."
            );
            StackProblem { subject: Some(source.to_owned()), ..StackProblem::warning(ProblemCode::DataPerReplica, what).of_service(name) }
        });
        risks.collect()
    }
}
