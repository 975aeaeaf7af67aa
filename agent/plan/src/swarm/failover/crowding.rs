//! Finds the services whose replicas all run on one node although another node could run one. That is what a
//! failover or a reboot leaves behind.

use std::time::Duration;

use swarmer_core::model::UnixMillis;

use super::capacity::{Capacity, WantedTask};
use super::service::{ReplicatedService, UpdateState};
use crate::spec::json::TasksByService;
use crate::spec::task::TaskState;
use crate::spec::{Node, Service, Task};
use crate::swarm::SwarmNode;

/// The tasks must have run for this long.
const STEADY: Duration = Duration::from_secs(30);

/// Returns each such service's name and its node's ID. The arguments are Docker's listings.
pub fn crowded<'l>(
    services: &'l [Service],
    tasks: &'l [Task],
    nodes: &[Node],
    now: UnixMillis,
) -> Vec<(&'l str, &'l str)> {
    let wanted = || tasks.iter().filter(|task| task.is_wanted());
    let by_service = TasksByService::new(wanted());
    let found = services.iter().filter_map(|listed| {
        let own: Vec<_> = by_service.of(listed).collect();
        let [first, _, ..] = own[..] else { return None };
        let is_there = |task: &&Task| {
            let age = now - task.since();
            task.node_id() == first.node_id() && task.state() == TaskState::Running && age >= STEADY
        };
        let service = ReplicatedService::read(listed, true).filter(|_| own.iter().all(is_there))?;
        if service.obstacle.is_some() || service.update != UpdateState::Settled {
            return None;
        }
        let others = nodes
            .iter()
            .filter(|node| node.is_schedulable() && node.id() != first.node_id())
            .map(|node| SwarmNode {
                id: node.id().to_owned(),
                inspect: node.clone(),
                ..SwarmNode::default()
            });
        let others: Vec<SwarmNode> = others.collect();
        let load: Vec<WantedTask> = wanted()
            .map(|task| WantedTask::read(task, None, false))
            .collect();
        let has_capacity = Capacity::new(others.iter(), &load).reserve(&service, 1) == 1;
        has_capacity.then(|| (listed.name(), first.node_id()))
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde_json::json;

    use super::*;

    #[test]
    fn replicas_are_crowded_only_if_another_node_could_run_one() {
        let reserved = json!({ "Reservations": { "MemoryBytes": 2000 } });
        for (path, value, is_crowded) in [
            ("/tasks/1/NodeID", json!("a"), true),
            ("/tasks/1/NodeID", json!("b"), false),
            ("/tasks/1/DesiredState", json!("shutdown"), false),
            (
                "/tasks/1/Status/Timestamp",
                json!("1970-01-01T00:00:50Z"),
                false,
            ),
            ("/nodes/1/Spec/Availability", json!("drain"), false),
            (
                "/services/0/Spec/TaskTemplate/Placement",
                json!({ "Constraints": ["node.id == a"] }),
                false,
            ),
            ("/services/0/Spec/TaskTemplate/Resources", reserved, false),
            (
                "/services/0/Spec/TaskTemplate/ContainerSpec",
                json!({ "Mounts": [{ "Type": "volume" }] }),
                false,
            ),
        ] {
            let task = json!({ "ServiceID": "w", "NodeID": "a", "DesiredState": "running",
                "Status": { "State": "running", "Timestamp": "1970-01-01T00:00:01Z" } });
            let node = |id| {
                json!({ "ID": id, "Status": { "State": "ready" }, "Spec": { "Availability": "active" },
                "Description": { "Resources": { "MemoryBytes": 1000 } } })
            };
            let spec = json!({ "Name": "web", "Mode": { "Replicated": { "Replicas": 2 } },
                "TaskTemplate": { "Placement": {}, "Resources": {}, "ContainerSpec": {} } });
            let mut all = json!({ "services": [{ "ID": "w", "Spec": spec }], "tasks": [task, task], "nodes": [node("a"), node("b")] });
            *all.pointer_mut(path).unwrap() = value;
            let services = Vec::deserialize(&all["services"]).unwrap();
            let tasks = Vec::deserialize(&all["tasks"]).unwrap();
            let nodes = Vec::deserialize(&all["nodes"]).unwrap();
            let found = crowded(&services, &tasks, &nodes, UnixMillis(60_000));
            assert_eq!(found == [("web", "a")], is_crowded, "{path}: {found:?}");
        }
    }
}
