//! Changes between an image and its copy when a node cannot pull the one that the service names. This replaces the
//! service's other tasks too, so it happens only while a task cannot start.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{Copies, architecture_of, is_opted_in, stack_of};
use crate::spec::image_copy::{copy_repository, original, repository_of_copy};
use crate::spec::json::{container_spec, is_schedulable, replica_count, string, unix_millis};
use crate::spec::one_off::is_run;
use crate::spec::replicas::is_half_way;

/// The states of a task whose node has not finished pulling the image.
const BEFORE_PULLED: [&str; 5] = ["new", "pending", "assigned", "accepted", "preparing"];
/// What Docker says about a task whose image its node cannot get.
const PULL_ERRORS: [&str; 3] = ["no such image", "pull", "failed to resolve"];

impl Copies {
    /// Whether a failed pull on any node could be repaired, so that the service's tasks are worth reading.
    #[must_use]
    pub fn may_repair(&self, service: &Value, nodes: &[Value]) -> bool {
        let mut candidates = self.candidates(&service["Spec"], nodes).into_iter();
        candidates.any(|node| self.alternative(service, node, nodes).is_some())
    }

    /// Returns the service's new specification. All objects are as Docker lists them.
    #[must_use]
    pub fn repair(&self, service: &Value, tasks: &[Value], nodes: &[Value]) -> Option<Value> {
        let image = &container_spec(&service["Spec"])["Image"];
        let mut newest = BTreeMap::new();
        let own = tasks.iter().filter(|one| one["ServiceID"] == service["ID"]);
        let mut own: Vec<&Value> = own.collect();
        own.retain(|task| !BEFORE_PULLED.contains(&string(&task["Status"]["State"])));
        own.sort_by_key(|task| unix_millis(&task["CreatedAt"]));
        for task in own {
            let slot = task["Slot"].as_u64().filter(|slot| *slot > 0);
            newest.insert(slot.ok_or(string(&task["NodeID"])), task);
        }
        newest.into_values().find_map(|task| {
            let error = string(&task["Status"]["Err"]).to_lowercase();
            let lacks_image = task["Status"]["State"] == "rejected"
                && task["Spec"]["ContainerSpec"]["Image"] == *image
                && PULL_ERRORS.iter().any(|word| error.contains(word));
            let node = nodes.iter().find(|node| node["ID"] == task["NodeID"]);
            let node = node.filter(|node| lacks_image && is_schedulable(node))?;
            self.alternative(service, node, nodes)
        })
    }

    /// The specification with which `node` may be able to start the service.
    fn alternative(&self, service: &Value, node: &Value, nodes: &[Value]) -> Option<Value> {
        let spec = &service["Spec"];
        // An update would run a job again.
        let keeps_running = replica_count(spec) > Some(0) || spec["Mode"]["Global"].is_object();
        if !keeps_running || is_run(string(&spec["Name"])) || is_half_way(service) {
            return None;
        }
        let image = string(&container_spec(spec)["Image"]);
        let own = BTreeSet::from([architecture_of(node).to_owned()]);
        let with_image = |image: String| {
            let mut spec = spec.clone();
            spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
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
            let platforms = has
                .iter()
                .map(|one| json!({ "OS": "linux", "Architecture": one }));
            repaired["TaskTemplate"]["Placement"]["Platforms"] = platforms.collect();
        }
        Some(repaired)
    }
}
