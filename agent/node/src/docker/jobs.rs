//! The engine calls for scheduled jobs. Only a manager can answer them.

use serde_json::{Value, json};
use swarmer_plan::jobs::{JOB_LABEL, Observation, enable};
use swarmer_plan::spec::job_labels::CRON_LABEL;
use swarmer_plan::spec::json::string;
use swarmer_runtime::http_client::{Request, escape};

use super::error::EngineError;
use super::local::LocalEngine;

impl LocalEngine {
    pub async fn observe_jobs(&self) -> Result<Observation, EngineError> {
        let (templates, runs) = tokio::try_join!(
            self.services_labelled(CRON_LABEL),
            self.services_labelled(JOB_LABEL)
        )?;
        let mut swarm = Observation {
            templates,
            runs,
            ..Observation::default()
        };
        if !swarm.runs.is_empty() {
            // A filter by service would fail if one of the services has just been removed.
            let path = format!("/tasks?filters={}", has_label(JOB_LABEL));
            (swarm.tasks, swarm.nodes) =
                tokio::try_join!(self.get_all("service ps", &path), self.listed_nodes())?;
        }
        Ok(swarm)
    }

    async fn services_labelled(&self, label: &str) -> Result<Vec<Value>, EngineError> {
        let path = format!("/services?filters={}", has_label(label));
        self.get_all("service ls", &path).await
    }

    /// Creates the disabled service of a run. `login` is for the registry of its image.
    pub async fn create_run(&self, spec: &Value, login: Option<&str>) -> Result<(), EngineError> {
        let request = Request {
            login,
            ..Request::json("POST", "/services/create", spec)
        };
        self.ask("service create", request).await.map(drop)
    }

    /// Starts a run. Docker refuses this if the service has changed since it was listed.
    pub async fn enable_run(&self, service: &Value) -> Result<(), EngineError> {
        let mut spec = service["Spec"].clone();
        enable(&mut spec);
        self.update_spec(service, &spec).await?;
        tracing::info!(
            service = string(&spec["Name"]),
            "started a run of a scheduled job"
        );
        Ok(())
    }
}

fn has_label(label: &str) -> String {
    escape(&json!({ "label": [label] }).to_string())
}
