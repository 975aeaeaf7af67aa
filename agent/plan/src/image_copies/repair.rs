//! Changes between an image and its copy when a node cannot pull the one that the service names. This replaces the
//! service's other tasks too, so it happens only while a task cannot start.

use std::collections::{BTreeMap, BTreeSet};

use super::{Copies, architecture_of, is_opted_in, platforms, stack_of};
use crate::spec::image_copy::{copy_repository, original, repository_of_copy};
use crate::spec::node::find_node;
use crate::spec::one_off::is_run;
use crate::spec::task::TaskState;
use crate::spec::{Node, Service, Spec, Task};

/// What Docker says about a task whose image its node cannot get.
const PULL_ERRORS: [&str; 3] = ["no such image", "pull", "failed to resolve"];

impl Copies {
    /// Whether a failed pull on any node could be repaired, so that the service's tasks are worth reading.
    pub fn may_repair(&self, service: &Service, nodes: &[Node]) -> bool {
        self.candidates(service.spec(), nodes)
            .into_iter()
            .any(|node| self.alternative(service, node, nodes).is_some())
    }

    /// Returns the service's new specification.
    pub fn repair(&self, service: &Service, tasks: &[Task], nodes: &[Node]) -> Option<Spec> {
        let mut lacking = lacking_nodes(service, tasks, nodes).into_iter();
        lacking.find_map(|node| self.alternative(service, node, nodes))
    }

    /// The specification with which `node` may be able to start the service.
    fn alternative(&self, service: &Service, node: &Node, nodes: &[Node]) -> Option<Spec> {
        let spec = service.spec();
        if !may_change(service) {
            return None;
        }
        let image = spec.image();
        let own = BTreeSet::from([architecture_of(node).to_owned()]);
        let with_image = |image: String| {
            let mut spec = spec.clone();
            spec.set_image(image);
            spec
        };
        if let Some(repository) = repository_of_copy(image) {
            let index = self
                .index(repository, &own)
                .filter(|_| self.is_member(node));
            let is_named = index.is_some_and(|(_, digest)| image.ends_with(digest.as_str()));
            return (!is_named).then(|| with_image(original(image)));
        }
        let copy = self.name(stack_of(spec), image, &own)?;
        if !is_opted_in(spec) || !self.has_only_members(spec, nodes) {
            return None;
        }
        let (has, _) = self.index(&copy_repository(stack_of(spec), image)?, &own)?;
        let mut repaired = with_image(copy);
        if !has.is_superset(&self.architectures(spec, nodes)) {
            // Otherwise the nodes of the other architectures would send the service back to the original.
            repaired.set_platforms(platforms(has));
        }
        Some(repaired)
    }
}

fn may_change(service: &Service) -> bool {
    let spec = service.spec();
    // An update would run a job again.
    let keeps_running = spec.replicas() > Some(0) || spec.is_global();
    keeps_running && !is_run(spec.name()) && !service.is_half_way()
}

/// The nodes that have rejected the newest task of a slot because they could not pull the service's present image.
fn lacking_nodes<'n>(service: &Service, tasks: &[Task], nodes: &'n [Node]) -> Vec<&'n Node> {
    let image = service.spec().image();
    let mut newest = BTreeMap::new();
    let mut own: Vec<_> = service.tasks_in(tasks).collect();
    // A task in an earlier state has not finished its pull.
    own.retain(|task| task.state() > TaskState::Preparing);
    own.sort_by_key(|task| task.created());
    for task in own {
        let slot = Some(task.slot()).filter(|slot| *slot > 0);
        newest.insert(slot.ok_or(task.node_id()), task);
    }
    let lacking = newest.into_values().filter_map(|task| {
        let error = task.error().to_lowercase();
        let lacks_image = task.raw_state() == TaskState::Rejected
            && task.container().image() == image
            && PULL_ERRORS.iter().any(|word| error.contains(word));
        let node = find_node(nodes, task.node_id());
        node.filter(|node| lacks_image && node.is_schedulable())
    });
    lacking.collect()
}

pub fn names_copy(spec: &Spec) -> bool {
    repository_of_copy(spec.image()).is_some()
}

/// The service's specification with its original image, if a node cannot pull the copy that it names.
pub fn without_copy(service: &Service, tasks: &[Task], nodes: &[Node]) -> Option<Spec> {
    let is_failing = names_copy(service.spec())
        && may_change(service)
        && !lacking_nodes(service, tasks, nodes).is_empty();
    let mut spec = is_failing.then(|| service.spec().clone())?;
    spec.name_original_image();
    Some(spec)
}

/// Delays a service's return from an intact copy to the original. The cluster's registry may be unreachable only
/// for a moment, and a node that can pull neither image must not keep restarting the service's other replicas.
#[derive(Debug, Default)]
pub struct ReturnDelay {
    /// The consecutive checks in which a node could not pull the copy.
    failures: u32,
    returns: u32,
}

impl ReturnDelay {
    const MOST_DOUBLINGS: u32 = 8;

    /// Records one check, and returns whether the pulls have failed for long enough.
    pub fn is_over(&mut self, is_failing: bool) -> bool {
        self.failures = if is_failing {
            self.failures.saturating_add(1)
        } else {
            0
        };
        self.failures >= 2 << self.returns
    }

    /// Records a return, which doubles the next delay.
    pub fn restart(&mut self) {
        self.failures = 0;
        self.returns = Self::MOST_DOUBLINGS.min(self.returns + 1);
    }
}
