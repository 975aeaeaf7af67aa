//! Reads single containers, and single services, as raw JSON.

use serde_json::Value;

use super::error::EngineError;
use super::local::LocalEngine;
use swarmer_runtime::http_client::{Request, escape_path};

impl LocalEngine {
    /// Returns null if the container does not exist.
    pub async fn inspect_container(&self, id: &str) -> Result<Value, EngineError> {
        let path = format!("/containers/{}/json", escape_path(id));
        let found = EngineError::optional(self.get("container inspect", &path).await)?;
        Ok(found.unwrap_or_default())
    }

    pub(crate) async fn ping(&self) -> Result<(), EngineError> {
        self.send("ping", Request::get("/_ping")).await.map(drop)
    }

    pub async fn inspect_service(&self, name: &str) -> Result<Value, EngineError> {
        let path = format!("/services/{}", escape_path(name));
        self.get("service inspect", &path).await
    }

    pub async fn inspect_service_spec(&self, name: &str) -> Result<Value, EngineError> {
        Ok(self.inspect_service(name).await?["Spec"].clone())
    }
}
