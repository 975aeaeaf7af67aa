//! The engine calls for scheduled jobs. Only a manager can answer them.

use swarmer_plan::jobs::{JOB_LABEL, Observation, enable};
use swarmer_plan::spec::job_labels::CRON_LABEL;
use swarmer_plan::spec::{Service, Spec};
use swarmer_runtime::http_client::Request;

use super::error::EngineError;
use super::lists::Filter;
use super::local::LocalEngine;

impl LocalEngine {
    pub async fn observe_jobs(&self) -> Result<Observation, EngineError> {
        let (templates, runs) = tokio::try_join!(
            self.list_services(Filter::label(CRON_LABEL)),
            self.list_services(Filter::label(JOB_LABEL))
        )?;
        let mut swarm = Observation {
            templates,
            runs,
            ..Observation::default()
        };
        if !swarm.runs.is_empty() {
            // A filter by service would fail if one of the services has just been removed.
            let tasks = self.list_tasks(Filter::label(JOB_LABEL));
            (swarm.tasks, swarm.nodes) = tokio::try_join!(tasks, self.list_nodes(Filter::ALL))?;
        }
        Ok(swarm)
    }

    /// Creates the disabled service of a run. `login` is for the registry of its image.
    pub async fn create_run(&self, spec: &Spec, login: Option<&str>) -> Result<(), EngineError> {
        let request = Request {
            login,
            ..Request::json("POST", "/services/create", spec)
        };
        self.ask("service create", request).await.map(drop)
    }

    /// Starts a run. Docker refuses this if the service has changed since it was listed.
    pub async fn enable_run(&self, service: &Service) -> Result<(), EngineError> {
        let mut spec = service.spec().clone();
        enable(&mut spec);
        self.update_listed(service, &spec).await?;
        tracing::info!(service = spec.name(), "started a run of a scheduled job");
        Ok(())
    }
}
