//! Takes one step for every job: observes the Swarm, lets [`jobs::step`] decide, stores the decision, and acts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use swarmer_api::swarm::ServiceLog;
use swarmer_cluster::store::Store;
use swarmer_core::state::State;
use swarmer_plan::jobs::{
    self, Action, EncryptedOutput, Ended, JOBS, OUTPUTS, Observation, Output,
};
use swarmer_plan::spec::Spec;
use swarmer_plan::volumes::{PINS, VOLUMES};
use swarmer_runtime::task::{Chain, clock};

use super::JobError;
use crate::deploys::Deploys;
use crate::docker::{EngineError, LocalEngine, Outdated as _};

const BEFORE_SECOND_READ: Duration = Duration::from_secs(2);

pub(crate) struct Runner {
    pub(crate) store: Arc<Store>,
    pub(crate) engine: Arc<LocalEngine>,
    pub(crate) deploys: Arc<Deploys>,
}

impl Runner {
    /// Returns whether a run has come closer to its start, so that the next step can follow at once.
    pub(super) async fn run_once(&self) -> Result<bool, JobError> {
        if JOBS.entries(&self.store.state()).next().is_some() {
            self.store.linearize().await?;
        }
        let state = self.store.state();
        let mut swarm = self.engine.observe_jobs().await?;
        if !swarm.templates.is_empty() {
            let volumes = self.store.state().get(VOLUMES)?;
            swarm.busy_volumes = jobs::busy_volumes(&volumes);
        }
        let templates = swarm.templates.iter().map(|template| template.name());
        let recorded = JOBS.entries(&state).map(|(name, ..)| name);
        let names: BTreeSet<&str> = recorded.chain(templates).collect();
        // The jobs advance side by side, so that a node that is slow to send a log delays no other job's step.
        let steps = names.iter().map(|name| self.advance(name, &state, &swarm));
        let mut has_progressed = false;
        for (job, result) in names.iter().zip(join_all(steps).await) {
            match result {
                Ok(progressed) => has_progressed |= progressed,
                Err(error) => {
                    tracing::warn!(job, "cannot advance a scheduled job: {}", Chain(&error));
                }
            }
        }
        self.remove_obsolete(&swarm).await?;
        Ok(has_progressed)
    }

    async fn advance(
        &self,
        name: &str,
        state: &State,
        swarm: &Observation,
    ) -> Result<bool, JobError> {
        let (stored, index) = JOBS.named(name).read(state)?;
        let step = jobs::step(name, stored.as_ref(), swarm, clock::unix_millis());
        if let Some(ended) = step.ended.as_ref()
            && step.job.is_some()
        {
            self.store_output(ended).await?;
        }
        if step.job != stored {
            let put = JOBS.named(name).put(step.job.as_ref(), Some(index))?;
            if !self.store.compare_and_set(put).await? {
                return Ok(false);
            }
        }
        if let Some(Ended { service, .. }) = &step.ended {
            tracing::info!(job = name, service, "a run of a scheduled job has ended");
        }
        let (service, result) = match &step.action {
            None => return Ok(false),
            Some(Action::Create { template, name }) => {
                (name.as_str(), self.create(template, name).await)
            }
            Some(Action::Enable(service)) => {
                let result = self.engine.enable_run(service).await;
                (service.name(), result.map_err(Into::into))
            }
        };
        match result {
            Err(JobError::Engine(error)) if is_refusal(&error) => {
                self.fail(name, service, error).await.map(|()| false)
            }
            result => result.map(|()| true),
        }
    }

    async fn create(&self, template: &Spec, name: &str) -> Result<(), JobError> {
        let state = self.store.state();
        let volumes = state.get(VOLUMES)?;
        let pins = state.get(PINS)?;
        let mut spec = jobs::run_spec(template, name, |volume| {
            volumes.volumes.contains_key(volume) && !pins.unpinning.contains(volume)
        });
        if let Some(copy) = self.deploys.copy_for_run(template).await {
            spec.set_image(copy);
        }
        let login = self.deploys.job_login(template).await;
        Ok(self.engine.create_run(&spec, login.as_deref()).await?)
    }

    /// Fails the run with this service, unless another server has started it meanwhile.
    async fn fail(&self, name: &str, service: &str, error: EngineError) -> Result<(), JobError> {
        let (Some(mut job), index) = JOBS.named(name).read(&self.store.state())? else {
            return Ok(());
        };
        let active = job.active();
        if active.is_some_and(|run| run.service == service && run.started.is_none()) {
            let message = format!("Docker refused to start it: {}", error.reason());
            job.fail_active(&message, clock::unix_millis());
            let put = JOBS.named(name).put(Some(&job), Some(index))?;
            self.store.compare_and_set(put).await?;
        }
        Ok(())
    }

    async fn store_output(&self, ended: &Ended) -> Result<(), JobError> {
        let Some(task) = &ended.task else {
            return Ok(());
        };
        let lines = self.read_log(task).await;
        let encrypted = self.deploys.seal_value(&Output::of(&lines));
        if let Some(encrypted) = encrypted
            && !lines.is_empty()
        {
            let output = EncryptedOutput { encrypted };
            let put = OUTPUTS.named(&ended.service).put(Some(&output), None)?;
            self.store.write(put).await?;
        }
        Ok(())
    }

    /// Tries twice, because the log is lost when the run's service is removed.
    async fn read_log(&self, task: &str) -> Vec<String> {
        let mut read = self.engine.task_log(task, Output::LINES).await;
        if !read.as_ref().is_ok_and(|log| log.unread.is_empty()) {
            tokio::time::sleep(BEFORE_SECOND_READ).await;
            let second = self.engine.task_log(task, Output::LINES).await;
            let count =
                |read: &Result<ServiceLog, _>| read.as_ref().map(|log| log.lines.len()).ok();
            read = std::cmp::max_by_key(read, second, count);
        }
        let log = read.unwrap_or_else(|error| ServiceLog {
            unread: vec![error.to_string()],
            ..ServiceLog::default()
        });
        let missing = log.unread.iter();
        let missing =
            missing.map(|why| format!("Swarmer could not read all of this run's output: {why}"));
        log.lines
            .into_iter()
            .map(|line| line.text)
            .chain(missing)
            .collect()
    }

    /// Removes the services of runs that have ended, and the output of runs that have left the history.
    async fn remove_obsolete(&self, swarm: &Observation) -> Result<(), JobError> {
        if !swarm.runs.is_empty() {
            self.store.linearize().await?;
        }
        let state = self.store.state();
        for service in &swarm.runs {
            let name = jobs::job_of(service.spec()).unwrap_or_default();
            let job = state.find(JOBS.named(name))?;
            if jobs::is_obsolete(service, job.as_ref()) {
                EngineError::optional(self.engine.remove_service(service.id()).await)?;
            }
        }
        let runs = jobs::all(&state).flat_map(|(_, job)| job.runs);
        let kept: BTreeSet<String> = runs.map(|run| run.service).collect();
        let outputs = OUTPUTS.entries(&state);
        let outputs = outputs.filter(|(service, ..)| !kept.contains(*service));
        let deletions: Result<Vec<_>, _> = outputs
            .map(|(service, _, index)| OUTPUTS.named(service).put(None, Some(index)))
            .collect();
        for deletion in deletions? {
            self.store.compare_and_set(deletion).await?;
        }
        Ok(())
    }
}

/// Whether Docker has refused the service itself, as opposed to an attempt that failed or came second.
fn is_refusal(error: &EngineError) -> bool {
    matches!(error, EngineError::Api { status, .. } if *status != 409)
        && !error.may_pass()
        && !error.is_outdated()
}
