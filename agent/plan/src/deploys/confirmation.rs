//! Decides whether the containers that Swarm lists as running really run.
//!
//! A Docker Engine reports an exit only after it has cleaned up the container. On a busy node, or with a stalled log
//! driver, that takes longer than a replica needs to count as stable. A deploy therefore asks the engines last.

use std::collections::BTreeSet;

use super::rollout::{Failure, RolloutStep};
use crate::spec::Task;
use crate::spec::task::TaskState;
use crate::stacks::observation::{Observation, ObservedTask};

/// The container of a task that Swarm wants to run, and lists as running.
pub struct Container<'o> {
    service: &'o str,
    task: ObservedTask<'o>,
}

impl<'o> Container<'o> {
    /// Returns the containers of the services whose names `is_chosen` accepts.
    pub fn all(observation: &'o Observation, is_chosen: impl Fn(&str) -> bool) -> Vec<Self> {
        let containers = observation.services.iter().flat_map(|service| {
            observation.tasks_of(service).map(|task| Self {
                service: service.name(),
                task,
            })
        });
        let runs = |task: &Task| task.is_wanted() && task.state() == TaskState::Running;
        containers
            .filter(|container| is_chosen(container.service) && runs(&container.task))
            .collect()
    }

    pub fn id(&self) -> &'o str {
        self.task.container_id()
    }

    /// The ID of its node in the Swarm.
    pub fn node(&self) -> &'o str {
        self.task.node_id()
    }
}

/// The last step of a deploy. `unconfirmed` has the IDs of the containers that their engines do not report as running.
pub fn decide(
    containers: &[Container<'_>],
    unconfirmed: &BTreeSet<String>,
    is_late: bool,
) -> RolloutStep {
    let Some(first) = containers
        .iter()
        .find(|container| unconfirmed.contains(container.id()))
    else {
        return RolloutStep::Succeed;
    };
    let cause = "Docker does not confirm that the container is still running";
    let reason = format!("{}: {}", first.service, first.task.on_node(cause));
    if is_late {
        RolloutStep::Fail(Failure {
            service: Some(first.service.to_owned()),
            task: Some(first.task.id().to_owned()),
            ..Failure::timeout(&reason)
        })
    } else {
        RolloutStep::Wait(vec![reason])
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::{Node, Service};

    #[test]
    fn a_deploy_waits_for_the_wanted_containers_of_its_own_services_until_its_deadline() {
        let service = |name| Service(json!({ "ID": name, "Spec": { "Name": name } }));
        let task = |service, id, wanted, state| {
            let status = json!({ "State": state, "ContainerStatus": { "ContainerID": id } });
            Task(
                json!({ "ID": "t", "ServiceID": service, "NodeID": "n", "DesiredState": wanted, "Status": status }),
            )
        };
        let observation = Observation {
            services: vec![service("web"), service("orphan")],
            tasks: vec![
                task("orphan", "other", "running", "running"),
                task("web", "replaced", "shutdown", "running"),
                task("web", "done", "running", "complete"),
                task("web", "new", "running", "running"),
            ],
            nodes: vec![Node(
                json!({ "ID": "n", "Description": { "Hostname": "s1" } }),
            )],
            ..Observation::default()
        };
        let containers = Container::all(&observation, |name| name == "web");
        let found: Vec<_> = containers.iter().map(|c| (c.node(), c.id())).collect();
        assert_eq!(found, [("n", "new")]);
        let none = BTreeSet::new();
        assert_eq!(decide(&containers, &none, true), RolloutStep::Succeed);
        let new = BTreeSet::from(["new".to_owned()]);
        let reason = "web: Docker does not confirm that the container is still running on s1";
        let waits = RolloutStep::Wait(vec![reason.to_owned()]);
        assert_eq!(decide(&containers, &new, false), waits);
        let RolloutStep::Fail(failure) = decide(&containers, &new, true) else {
            panic!("the deploy continues after its deadline");
        };
        assert!(failure.timed_out && failure.reason.ends_with(reason));
    }
}
