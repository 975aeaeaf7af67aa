//! Finds services of which Swarm keeps more tasks than they have replicas.

use std::collections::BTreeSet;

use swarmer_plan::spec::task::TaskState;
use swarmer_plan::spec::{Service, Task};
use swarmer_plan::swarm::ReplicatedService;

use super::error::EngineError;
use super::lists::Filter;
use super::local::{LocalEngine, QUORUM_TIMEOUT};

impl LocalEngine {
    /// Sets [`ReplicatedService::surplus`]. Lists tasks only for services that Docker shows with more than their replicas.
    pub(super) async fn find_surplus(
        &self,
        services: &[Service],
        replicated: &mut [ReplicatedService],
    ) -> Result<(), EngineError> {
        let mut ids: Vec<&str> = services
            .iter()
            .filter(is_suspect)
            .map(Service::id)
            .collect();
        // Services without failover are left alone, unless an older agent gave them temporary replicas.
        let may_repeat = |service: &ReplicatedService| {
            service.quiet && (service.obstacle.is_none() || service.follows_failover)
        };
        ids.retain(|id| {
            (replicated.iter()).any(|service| service.id == *id && may_repeat(service))
        });
        if ids.is_empty() {
            return Ok(());
        }
        let listed = self.list_tasks(Filter::services(&ids));
        let tasks = match self.within("service ps", QUORUM_TIMEOUT, listed).await? {
            // A service may have been removed meanwhile; the next round asks again.
            Err(EngineError::Api { .. }) => return Ok(()),
            listed => listed?,
        };
        for service in replicated {
            service.surplus = slots(&tasks, &service.id) > service.replicas.all();
        }
        Ok(())
    }
}

/// Only a suspicion: Docker's count includes tasks that are stopping, and those of dead nodes.
fn is_suspect(service: &&Service) -> bool {
    service.running_tasks() > service.desired_tasks()
}

/// Counts the slots in which Swarm wants a task to run. While a task is replaced, its slot has two.
fn slots(tasks: &[Task], service: &str) -> u64 {
    let wanted = tasks
        .iter()
        .filter(|task| task.service_id() == service)
        .filter(|task| task.desired_state() == TaskState::Running);
    let slots: BTreeSet<_> = wanted.map(Task::slot).collect();
    slots.len() as u64
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::http::StatusCode;
    use jiff::Timestamp;
    use serde_json::{Value, json};
    use swarmer_runtime::task::clock;

    use super::*;
    use crate::docker::{failover, test_engine};

    /// Whether a service of two replicas, of which three run, has too many.
    async fn has_surplus(changed_ago: u64, tasks: &[(u64, &str)]) -> bool {
        let task = |(slot, wanted): &(u64, &str)| json!({ "ServiceID": "w", "Slot": slot, "DesiredState": wanted });
        let tasks: Value = tasks.iter().map(task).collect();
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("docker.sock");
        test_engine::serve(&socket, move |request| match request.uri().path() {
            path if path.ends_with("/tasks") => (StatusCode::OK, tasks.clone()),
            _ => (StatusCode::OK, json!("OK")),
        });
        let changed = Timestamp::try_from(clock::wall() - Duration::from_secs(changed_ago));
        let service = Service(json!({
            "ID": "w",
            "Spec": { "Mode": { "Replicated": { "Replicas": 2 } } },
            "UpdatedAt": changed.unwrap().to_string(),
            "ServiceStatus": { "RunningTasks": 3, "DesiredTasks": 2 },
        }));
        let mut found =
            failover::ReplicatedServices::read(std::slice::from_ref(&service)).current();
        let services = [service];
        let engine = LocalEngine::new(&socket);
        engine.find_surplus(&services, &mut found).await.unwrap();
        found[0].surplus
    }

    #[tokio::test]
    async fn only_a_scale_down_that_swarm_has_lost_is_a_surplus() {
        let with = |third| [(1, "running"), (2, "running"), third];
        assert!(has_surplus(60, &with((3, "running"))).await);
        for (why, changed_ago, third) in [
            ("Swarm is about to remove it", 0, (3, "running")),
            ("it is stopping", 60, (3, "remove")),
            ("its node is dead", 60, (2, "shutdown")),
            ("it replaces another", 60, (2, "running")),
        ] {
            assert!(!has_surplus(changed_ago, &with(third)).await, "{why}");
        }
    }
}
