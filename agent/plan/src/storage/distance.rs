//! Rule 4: a task must not start away from its data. This module covers what no constraint can prevent.

use super::machines::{is_allowed, names_a_node};
use super::questions::{Content, Lookup};
use super::{Planner, Purpose, risk};
use crate::deploys::start_check::{is_idle, missing_data, starts};
use crate::problem_code::ProblemCode;
use crate::spec::pins::{ServiceVolumes, is_name};
use crate::spec::storage::{Mount, Source};
use crate::spec::{Node, Service, Spec};
use crate::stacks::stack_changes::StackProblem;

impl Planner<'_> {
    pub(super) fn distant_data(&self) -> Vec<StackProblem> {
        let mut problems = Vec::new();
        for (name, spec) in self.written() {
            let present = self.present(name).map(Service::spec);
            let missing = present
                .filter(|present| starts(present, spec))
                .and_then(missing_data);
            problems.extend(missing.map(|what| risk(ProblemCode::DataMissing, name, "", what)));
            problems.extend(self.left_on_nodes(spec));
            let is_service = !spec.is_job_or_run() && !spec.is_global();
            if is_service && !is_idle(spec) {
                problems.extend(spec.storage().filter_map(|mount| self.unheld(spec, &mount)));
                problems.extend(self.stranded(spec));
            }
        }
        problems
    }

    /// The risk that a service with storage for each task, before or after the change, leaves all its present nodes.
    fn left_on_nodes(&self, spec: &Spec) -> Option<StackProblem> {
        let name = spec.name();
        let present = self
            .present(name)
            .filter(|present| present.spec().runs_per_node() || spec.runs_per_node())?;
        let nodes = self.facts.nodes_of(present).into_iter();
        let nodes: Vec<&Node> = nodes.filter_map(|id| self.facts.node(id)).collect();
        if is_idle(spec) || nodes.iter().any(|node| is_allowed(spec, node)) {
            return None;
        }
        let (source, node) = present.spec().storage().find_map(|mount| {
            let is_local = match &mount.source {
                Source::Volume(volume) => self.facts.owner_of(volume).is_none(),
                _ => mount.local_directory().is_some(),
            };
            let lookup = Lookup::whole(&mount.source);
            let has_data =
                |node: &&&Node| matches!(self.content(node, &lookup), None | Some(Content::Data));
            let node = nodes.iter().filter(|_| is_local).find(has_data)?;
            Some((mount.source, node.hostname()))
        })?;
        let what = format!(
            "{name} would start on another machine without its data in {source}, because {node} does not meet its constraints. That data is not deleted. Copy it to the new machine first."
        );
        Some(risk(ProblemCode::HostDataLeftBehind, name, source, what))
    }

    /// The risk of storage that each node has for itself, and that holds the service on none of them.
    fn unheld(&self, spec: &Spec, mount: &Mount) -> Option<StackProblem> {
        let name = spec.name();
        let source = &mount.source;
        let is_local = match source {
            Source::Volume(_) => ServiceVolumes::of(name, spec).pins.is_empty(),
            _ => mount.local_directory().is_some(),
        };
        if !is_local
            || names_a_node(spec)
            || self.facts.swarm.nodes.len() < 2
            || matches!(source, Source::Volume(volume) if is_name(volume) && self.is_elsewhere(source))
        {
            return None;
        }
        if spec.replicas_or_one() > Some(1) {
            let what = format!(
                "Each node has its own {source}, so a replica of {name} that starts on another node lacks its data. Keep the service on one node with a constraint, or label the mount with swarmer.cache or swarmer.shared."
            );
            // This describes the file, so only a release can fix it.
            let is_risk = self.change.purpose == Purpose::Release;
            return (!mount.is_labelled_shared).then(|| StackProblem {
                is_risk,
                ..risk(ProblemCode::DataPerReplica, name, source, what)
            });
        }
        let old = self.before.services.get(name)?;
        let written = old.storage().find(|old| old.source == *source)?;
        let may_move = self.gets_new_tasks(name)
            || self
                .present(name)
                .is_some_and(|present| is_idle(present.spec()));
        let remedy = match source {
            Source::Volume(volume) if is_name(volume) => format!("`swarmer volume pin {volume}`"),
            _ => "The constraint `node.hostname == NODE`".to_owned(),
        };
        let what = format!(
            "{source} is not pinned, so {name} may start on another node without its data. {remedy} prevents that."
        );
        (may_move && self.holds_data(old, written, &written.path, []))
            .then(|| risk(ProblemCode::DataNotPinned, name, source, what))
    }

    /// The risk of replacing a task whose successor cannot start, because the node of its data accepts none. A deploy
    /// may still update a service that is down anyway.
    fn stranded(&self, spec: &Spec) -> Option<StackProblem> {
        let name = spec.name();
        let present = self
            .present(name)
            .filter(|_| self.change.replaced.contains(name))?;
        let running = self.facts.nodes_of(present);
        if spec.runs_per_node() || running.is_empty() && self.change.purpose != Purpose::Operation {
            return None;
        }
        let (source, node) = spec.storage().find_map(|mount| {
            let pinned = match &mount.source {
                Source::Volume(volume) => self.facts.owner_of(volume),
                _ => mount.local_directory().map(|_| None)?,
            };
            let (host, node) = match (pinned, spec.machine()) {
                (Some((host, node)), _) => (host.to_owned(), node),
                (None, Some(machine)) => (machine.name.clone(), self.node_of(&machine)),
                (None, None) => {
                    let node = self.facts.node(running.first()?)?;
                    (node.hostname().to_owned(), Some(node))
                }
            };
            let is_usable = node.is_some_and(|node| self.facts.is_usable(node));
            (!is_usable).then_some((mount.source, host))
        })?;
        let what = format!(
            "{name} has its data in {source} on {node}, which is unreachable or accepts no new tasks, so no new task could start. Run `swarmer status` to see that node."
        );
        Some(risk(ProblemCode::DataStranded, name, source, what))
    }
}
