//! Reads the configuration of a stored image.

use serde_json::Value;

use super::images::Images;
use swarmer_core::plan::docker::json::{items, string};
use swarmer_core::plan::registry::{Digest, ImageName};

impl Images {
    /// Returns the configuration of an image that is named with its digest, if this registry has the image.
    /// The digest identifies the content, so the registry host in the name does not matter.
    pub async fn config(&self, image: &str) -> Option<Value> {
        let name = ImageName::parse(image)?;
        let (digest, _) = self
            .index
            .manifest(&name.repository, name.digest?.as_str())?;
        let mut manifest = self.json(digest.as_str()).await?;
        // An index lists an image for each platform, and attestations with the platform "unknown".
        let platform = items(&manifest["manifests"]).find(|one| one["platform"]["os"] == "linux");
        if let Some(digest) = platform.map(|one| string(&one["digest"]).to_owned()) {
            manifest = self.json(&digest).await?;
        }
        self.json(string(&manifest["config"]["digest"])).await
    }

    async fn json(&self, digest: &str) -> Option<Value> {
        serde_json::from_slice(&self.read(&Digest::parse(digest)?).await?).ok()
    }
}
