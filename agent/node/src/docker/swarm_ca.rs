//! Reads and rotates the Swarm's own CA.

use swarmer_plan::spec::views::ClusterView;

use super::{EngineError, LocalEngine};

impl LocalEngine {
    /// Returns the CA's certificate, and its rotation counter unless a rotation is in progress.
    pub(crate) async fn swarm_ca(&self) -> Result<(String, Option<u64>), EngineError> {
        let swarm = self.get("swarm inspect", "/swarm").await?;
        let swarm = ClusterView(&swarm);
        let counter = (!swarm.is_rotating_root()).then(|| swarm.rotation_counter());
        Ok((swarm.trust_root().to_owned(), counter))
    }

    /// Begins a rotation, unless the counter already has this value.
    pub(crate) async fn set_ca_counter(&self, counter: u64) -> Result<(), EngineError> {
        let mut swarm = self.get("swarm inspect", "/swarm").await?;
        if ClusterView(&swarm).rotation_counter() == counter {
            return Ok(());
        }
        ClusterView::set_rotation_counter(&mut swarm, counter);
        let path = format!("/swarm/update?version={}", ClusterView(&swarm).version());
        self.post("swarm ca --rotate", &path, &swarm["Spec"])
            .await
            .map(drop)
    }
}
