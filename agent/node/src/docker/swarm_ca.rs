//! Reads and rotates the Swarm's own CA.

use serde_json::Value;
use swarmer_plan::spec::json::string;

use super::{EngineError, LocalEngine};

fn counter_of(swarm: &Value) -> u64 {
    swarm["Spec"]["CAConfig"]["ForceRotate"]
        .as_u64()
        .unwrap_or(0)
}

impl LocalEngine {
    /// Returns the CA's certificate, and its rotation counter unless a rotation is in progress.
    pub(crate) async fn swarm_ca(&self) -> Result<(String, Option<u64>), EngineError> {
        let swarm = self.get("swarm inspect", "/swarm").await?;
        let counter = (swarm["RootRotationInProgress"] != true).then(|| counter_of(&swarm));
        Ok((string(&swarm["TLSInfo"]["TrustRoot"]).to_owned(), counter))
    }

    /// Begins a rotation, unless the counter already has this value.
    pub(crate) async fn set_ca_counter(&self, counter: u64) -> Result<(), EngineError> {
        let mut swarm = self.get("swarm inspect", "/swarm").await?;
        if counter_of(&swarm) == counter {
            return Ok(());
        }
        swarm["Spec"]["CAConfig"]["ForceRotate"] = counter.into();
        let path = format!("/swarm/update?version={}", swarm["Version"]["Index"]);
        self.post("swarm ca --rotate", &path, &swarm["Spec"])
            .await
            .map(drop)
    }
}
