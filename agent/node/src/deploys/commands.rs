//! Keeps Swarm from restarting a one-off command that has exited: see [`finished`].

use swarmer_core::model::Requester;
use swarmer_plan::deploys::finished;
use swarmer_plan::health::crashes::{CRASHES, Crash, Crashes};
use swarmer_plan::spec::{Node, Service, Task};
use swarmer_plan::stacks::observation::Observation;
use swarmer_runtime::task::clock;

use super::{DeployError, Deploys};
use crate::docker::EngineError;

impl Deploys {
    /// Scales the service to 0. Returns `false` if it has changed since the observation.
    pub(crate) async fn finish_command(
        &self,
        observation: &Observation,
        service: &Service,
    ) -> Result<bool, EngineError> {
        if finished::is_finished(service.spec()) {
            let code = finished::failure_code(service.spec());
            return self.engine.finish_service(service, code).await;
        }
        let Some(task) = finished::ended_task(observation, service) else {
            return Ok(false);
        };
        let code = task.exit_code().filter(|code| *code != 0);
        if code.is_some()
            && let Err(error) = self.record_failure(observation, service, task).await
        {
            let service = service.name();
            tracing::warn!(
                service,
                error = error.redacted(),
                "cannot save the log of a failed command"
            );
        }
        self.engine.finish_service(service, code).await
    }

    /// Swarm deletes the task together with its log, so the failure is recorded as a crash first.
    async fn record_failure(
        &self,
        observation: &Observation,
        service: &Service,
        task: &Task,
    ) -> Result<(), DeployError> {
        let name = service.name();
        let service_id = service.id();
        let node = observation
            .nodes
            .iter()
            .find(|node| node.id() == task.node_id());
        let node = node.map_or(task.node_id(), Node::hostname);
        let found = Vec::from_iter(Crash::read(task, node, clock::unix_millis()));
        let (before, index) = CRASHES.named(name).read(&self.store.state())?;
        let own = before.filter(|crashes| crashes.service_id == service_id);
        let mut crashes = own.unwrap_or_else(|| Crashes {
            service_id: service_id.to_owned(),
            series: Vec::new(),
        });
        let has_begun = crashes.add(found) > 0;
        let lines = self.last_lines(task.id()).await;
        let (Some(series), Some(mut lines)) = (crashes.series.last_mut(), lines) else {
            return Ok(());
        };
        Self::cut_lines(&mut lines);
        series.sealed_log = self.seal_value(&lines).unwrap_or_default();
        let event = series.first.event(name);
        let write = CRASHES.named(name).put(Some(&crashes), Some(index))?;
        if self.store.compare_and_set(write).await? && has_begun {
            self.store.add_event(Requester::Agent, event).await;
        }
        Ok(())
    }

    /// The last log lines of a command that has failed.
    pub(super) fn command_log(&self, service: &str) -> Option<Vec<String>> {
        let crashes = self.store.state().find(CRASHES.named(service)).ok()?;
        self.open_value(&crashes?.series.last()?.sealed_log)
    }
}
