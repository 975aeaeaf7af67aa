//! The calls with which `swarmer restore` prepares a Swarm that it has recovered from a snapshot.

use serde_json::{Value, json};
use swarmer_plan::spec::json::string;
use swarmer_plan::swarm::Availability;
use swarmer_runtime::http_client::escape_path;

use super::error::EngineError;
use super::local::LocalEngine;
use super::sequence::in_sequence;

impl LocalEngine {
    pub async fn listed_services(&self) -> Result<Vec<Value>, EngineError> {
        self.get_all("service ls", "/services").await
    }

    pub async fn listed_tasks(&self) -> Result<Vec<Value>, EngineError> {
        self.get_all("service ps", "/tasks").await
    }

    /// Drains a node and removes all its labels.
    pub async fn drain_and_unlabel(&self, node: &str) -> Result<(), EngineError> {
        let path = format!("/nodes/{}", escape_path(node));
        in_sequence(|| async {
            let node = self.get("node inspect", &path).await?;
            let mut spec = node["Spec"].clone();
            spec["Availability"] = json!(Availability::Drain.name());
            spec["Labels"] = json!({});
            self.update_node(&node, &spec).await
        })
        .await
    }

    /// Replaces the specification of a listed service, whichever version the service has now.
    pub async fn replace_spec(&self, service: &Value, spec: &Value) -> Result<(), EngineError> {
        let path = format!("/services/{}", escape_path(string(&service["ID"])));
        in_sequence(|| async {
            let found = self.get("service inspect", &path).await?;
            self.update_spec(&found, spec).await
        })
        .await
    }
}
