//! Protects a running job, such as a migration, from the next deploy.

use std::collections::BTreeSet;

use crate::spec::stack::Stack;
use crate::spec::task::TaskState;
use crate::stacks::observation::Observation;

/// Rule D4: a sentence for each running job that a deploy must not interrupt. `changed` has the services that the
/// deploy writes or removes. A job may use any database of its stack, whatever its `depends_on` says.
pub fn waits(stack: &Stack, present: &Observation, changed: &BTreeSet<&str>) -> Vec<String> {
    let changes_data = changed
        .iter()
        .filter_map(|name| present.service(name))
        .any(|service| service.spec().has_data());
    let waits = present.services.iter().filter_map(|service| {
        let name = service.name();
        let is_job = !service.job_status().is_null() || stack.is_awaited(name);
        let is_running = present.tasks_of(service).any(|task| {
            let has_begun = task.state() == TaskState::Preparing || task.state().is_started();
            task.is_wanted() && task.is_on_ready_node() && has_begun
        });
        let is_affected = changes_data || stack.with_dependencies(name).iter().any(|dependency| changed.contains(dependency.as_str()));
        (is_job && is_running && is_affected).then(|| {
            let stop = if service.job_status().is_null() { "stop" } else { "job stop" };
            format!("the deploy waits until the running job {name} has ended. If the job hangs, end it with `swarmer {stop} {name}`")
        })
    });
    // `swarmer job stop` removes the job's service, whose container may take its grace period to stop.
    let is_stopping = present.all_tasks().any(|task| {
        let is_removed = !present
            .services
            .iter()
            .any(|service| task.belongs_to(service));
        is_removed && task.is_job() && task.state() == TaskState::Running && task.is_on_ready_node()
    });
    let stopping = (is_stopping && !changed.is_empty())
        .then(|| "the deploy waits until an aborted job has stopped".to_owned());
    waits.chain(stopping).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::stack::Condition;
    use crate::spec::{Node, Service, Task};

    #[test]
    fn d4_a_deploy_waits_for_a_running_job_that_it_could_interrupt() {
        let volume =
            json!({ "ContainerSpec": { "Mounts": [{ "Type": "volume", "Source": "data" }] } });
        let stack = Stack {
            depends_on: [(
                "migrate".to_owned(),
                [("cache".to_owned(), Condition::Started)].into(),
            )]
            .into(),
            ..Stack::default()
        };
        for (state, changed, must_wait) in [
            ("running", "migrate", true),
            ("running", "cache", true),
            ("running", "db", true),
            ("running", "web", false),
            ("pending", "migrate", false),
            ("complete", "migrate", false),
        ] {
            let present = Observation {
                services: vec![
                    Service(json!({ "ID": "m", "Spec": { "Name": "migrate" }, "JobStatus": {} })),
                    Service(json!({ "ID": "d", "Spec": { "Name": "db", "TaskTemplate": volume } })),
                ],
                tasks: vec![Task(
                    json!({ "ServiceID": "m", "NodeID": "s1", "Status": { "State": state } }),
                )],
                nodes: vec![Node(json!({ "ID": "s1", "Status": { "State": "ready" } }))],
                ..Observation::default()
            };
            let found = waits(&stack, &present, &[changed].into());
            assert_eq!(found.len(), usize::from(must_wait), "{state} {changed}");
        }
    }
}
