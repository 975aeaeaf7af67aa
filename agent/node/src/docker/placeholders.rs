//! Placeholder containers, which protect pinned volumes from `docker volume prune`.
//!
//! Docker neither prunes nor removes a volume that a container refers to, even one that has never started. A
//! placeholder is such a container. It is absent from the lists of running containers, so it is no volume user.

use std::collections::BTreeSet;

use serde_json::json;
use swarmer_plan::spec::views::ListedContainerView;
use swarmer_runtime::http_client::{Request, escape, escape_path};

use super::error::EngineError;
use super::local::LocalEngine;

/// The value of this container label is the volume's name.
pub(super) const LABEL: &str = "swarmer.placeholder";
/// The name of the image, and the prefix of the containers' names.
const NAME: &str = "swarmer-placeholder";
const EMPTY_TAR: &[u8] = &[0; 1024];

impl LocalEngine {
    /// Creates and removes placeholders until exactly these volumes have one.
    pub async fn set_placeholders(&self, volumes: &BTreeSet<String>) -> Result<(), EngineError> {
        let filter = escape(&json!({ "label": [LABEL] }).to_string());
        let path = format!("/containers/json?all=true&filters={filter}");
        let body = self.send("container ls", Request::get(&path)).await?;
        let listed = self.polled.placeholders.list("container ls", body)?;
        let mut missing = volumes.clone();
        let mut result = Ok(());
        for container in listed.iter().map(ListedContainerView) {
            if !missing.remove(container.label(LABEL)) {
                let path = format!("/containers/{}", escape_path(container.id()));
                let removed = self.ask("container rm", Request::delete(&path)).await;
                result = result.and(removed.map(drop));
            }
        }
        for volume in &missing {
            result = result.and(self.create_placeholder(volume).await);
        }
        result
    }

    /// Deletes a volume with its placeholder. Docker refuses that while any other container has the volume.
    pub async fn remove_volume(&self, volume: &str) -> Result<(), EngineError> {
        let volume = escape_path(volume);
        for path in [
            format!("/containers/{NAME}-{volume}"),
            format!("/volumes/{volume}"),
        ] {
            EngineError::optional(self.ask("volume rm", Request::delete(&path)).await)?;
        }
        Ok(())
    }

    async fn create_placeholder(&self, volume: &str) -> Result<(), EngineError> {
        let path = format!("/containers/create?name={NAME}-{}", escape(volume));
        let container = json!({
            "Image": format!("{NAME}:1"),
            "Cmd": ["/never-started"],
            "Labels": { LABEL: volume },
            "HostConfig": {
                "NetworkMode": "none",
                "Mounts": [{
                    "Type": "volume", "Source": volume, "Target": "/volume", "ReadOnly": true,
                    "VolumeOptions": { "NoCopy": true },
                }],
            },
        });
        match self.post("container create", &path, &container).await {
            Err(EngineError::Api { status: 404, .. }) => {}
            other => return other.map(drop),
        }
        let import = format!("/images/create?fromSrc=-&repo={NAME}&tag=1");
        let request = Request::new("POST", &import, bytes::Bytes::from_static(EMPTY_TAR));
        // The response is a stream of progress messages.
        self.send("image import", request).await?;
        let created = self.post("container create", &path, &container).await;
        created.map(drop)
    }
}
