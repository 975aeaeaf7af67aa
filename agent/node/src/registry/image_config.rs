//! Reads the configuration of a stored image.

use serde_json::Value;
use swarmer_plan::deploys::project::is_in_cluster_registry;
use swarmer_plan::registry::{Digest, ImageName};
use swarmer_plan::spec::json::{items, string};

use super::images::Images;

impl Images {
    /// Returns the configuration of an image, if this registry has it. A digest identifies the content, so the
    /// registry host matters only for a name without a digest.
    pub async fn config(&self, image: &str) -> Option<Value> {
        let name = ImageName::parse(image)?;
        let reference = match &name.digest {
            Some(digest) => digest.as_str(),
            None if is_in_cluster_registry(image) => name.tag.as_deref().unwrap_or("latest"),
            None => return None,
        };
        let (digest, _) = self.index.manifest(&name.repository, reference)?;
        let mut manifest = self.json(digest.as_str()).await?;
        // An index lists an image for each platform, and attestations with the platform "unknown".
        let platform =
            items(&manifest["manifests"]).find(|manifest| manifest["platform"]["os"] == "linux");
        if let Some(digest) = platform.map(|manifest| string(&manifest["digest"]).to_owned()) {
            manifest = self.json(&digest).await?;
        }
        self.json(string(&manifest["config"]["digest"])).await
    }

    async fn json(&self, digest: &str) -> Option<Value> {
        serde_json::from_slice(&self.read(&Digest::parse(digest)?).await.ok()?).ok()
    }
}
