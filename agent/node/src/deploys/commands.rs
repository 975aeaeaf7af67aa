//! Carries out the steps of [`supervision`] for the services that may be one-off commands.

use futures_util::future::join_all;
use swarmer_core::model::{NewEvent, Requester, Subject, UnixMillis};
use swarmer_plan::deploys::finished;
use swarmer_plan::deploys::supervision::{self, Step};
use swarmer_plan::health::crashes::{CRASHES, Crash, Crashes, MEMORY_KILLS, MemoryKill};
use swarmer_plan::spec::{Node, Service, Spec, Task};
use swarmer_plan::stacks::observation::Observation;
use swarmer_runtime::task::clock;

use super::{DeployError, Deploys};
use crate::docker::{Edit, EngineError};
use crate::exits::report_of;

impl Deploys {
    /// Returns whether there was nothing to do, or to wait for. `now` must be read before the observation.
    pub(super) async fn supervise(&self, observation: &Observation, now: UnixMillis) -> bool {
        let mut steps = Vec::new();
        for service in &observation.services {
            steps.push(self.take_step(observation, service, now));
        }
        join_all(steps).await.into_iter().all(|is_idle| is_idle)
    }

    async fn take_step(
        &self,
        observation: &Observation,
        service: &Service,
        now: UnixMillis,
    ) -> bool {
        let mut step = supervision::next_step(observation, service, None, now);
        let mut kills = Vec::new();
        if let Step::AskNode(node) = step {
            let report = report_of(&self.store, node).await;
            step = supervision::next_step(observation, service, report.as_ref(), now);
            kills = report
                .and_then(|report| MEMORY_KILLS.get(&report))
                .unwrap_or_default();
        }
        let result = match step {
            Step::Nothing | Step::Wait | Step::AskNode(_) => Ok(()),
            Step::Finish(task) => {
                self.finish_command(observation, service, task, &kills)
                    .await
            }
            Step::FinishAgain => {
                let code = finished::failure_code(service.spec());
                self.engine.finish_service(service, code).await.map(drop)
            }
            Step::Restart { is_server } => self.restart_command(service, is_server).await,
        };
        if let Err(error) = result {
            tracing::warn!(service = service.name(), %error, "cannot finish or restart a service");
        }
        step == Step::Nothing
    }

    /// Does nothing if the service has changed since the observation.
    async fn restart_command(&self, service: &Service, is_server: bool) -> Result<(), EngineError> {
        let restart = |found: &Service, spec: &mut Spec| {
            if found.version() != service.version() {
                return Ok(Edit::Skip);
            }
            supervision::restart(spec, is_server);
            Ok(Edit::Write)
        };
        if self.engine.edit_service(service.id(), restart).await? {
            tracing::info!(
                service = service.name(),
                "restarted a service that has lost its task"
            );
        }
        Ok(())
    }

    /// Scales the service to 0, unless it has changed since the observation.
    async fn finish_command(
        &self,
        observation: &Observation,
        service: &Service,
        task: &Task,
        kills: &[MemoryKill],
    ) -> Result<(), EngineError> {
        let code = task.exit_code().filter(|code| *code != 0);
        if code.is_some()
            && let Err(error) = self.record_failure(observation, service, task, kills).await
        {
            let service = service.name();
            tracing::warn!(
                service,
                error = error.redacted(),
                "cannot save the log of a failed command"
            );
        }
        // A failure has the event of a crash.
        if self.engine.finish_service(service, code).await? && code.is_none() {
            let name = service.name();
            let seen = "its container exited with code 0 by itself. If it must keep running, give it `restart: always`";
            let what = format!("{name} has finished, and is not restarted");
            let event = NewEvent::new(Subject::Service(name.to_owned()), what, seen);
            self.store.add_event(Requester::Agent, event).await;
        }
        Ok(())
    }

    /// Swarm deletes the task together with its log, so the failure is recorded as a crash first.
    async fn record_failure(
        &self,
        observation: &Observation,
        service: &Service,
        task: &Task,
        kills: &[MemoryKill],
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
        let kill = crashes.add_kill(name, kills).map(MemoryKill::event);
        let lines = self.last_lines(task.id()).await;
        let (Some(series), Some(mut lines)) = (crashes.series.last_mut(), lines) else {
            return Ok(());
        };
        // Another server may have saved the log and removed the container since the observation.
        if !lines.is_empty() {
            Self::cut_lines(&mut lines);
            series.sealed_log = self.seal_value(&lines).unwrap_or_default();
        }
        let crash = has_begun.then(|| series.first.event(name));
        let write = CRASHES.named(name).put(Some(&crashes), Some(index))?;
        if self.store.compare_and_set(write).await? {
            for event in crash.into_iter().chain(kill) {
                self.store.add_event(Requester::Agent, event).await;
            }
        }
        Ok(())
    }

    /// The last log lines of a command that has failed.
    pub(super) fn command_log(&self, service: &str) -> Option<Vec<String>> {
        let crashes = self.store.state().find(CRASHES.named(service)).ok()?;
        self.open_value(&crashes?.series.last()?.sealed_log)
    }
}
