//! Placeholder containers, which protect pinned volumes from `docker volume prune`.
//!
//! Docker neither prunes nor removes a volume that a container refers to, even one that has never started. A
//! placeholder is such a container. It is absent from the lists of running containers, so it is no volume user.

use std::collections::BTreeSet;

use bollard::query_parameters::{CreateImageOptionsBuilder, RemoveVolumeOptions};
use futures_util::TryStreamExt as _;
use serde_json::json;
use swarmer_plan::spec::views::ListedContainerView;
use swarmer_runtime::http_client::{Request, escape};

use super::error::EngineError;
use super::lists::{ALL_CONTAINERS, Filter};
use super::local::LocalEngine;

/// The value of this container label is the volume's name.
pub(super) const LABEL: &str = "swarmer.placeholder";
/// The name of the image, and the prefix of the containers' names.
const NAME: &str = "swarmer-placeholder";
const EMPTY_TAR: &[u8] = &[0; 1024];

impl LocalEngine {
    /// Creates and removes placeholders until exactly these volumes have one.
    pub async fn set_placeholders(&self, volumes: &BTreeSet<String>) -> Result<(), EngineError> {
        let path = Filter::label(LABEL).path(ALL_CONTAINERS);
        let body = self.send("container ls", Request::get(&path)).await?;
        let listed = self.polled.placeholders.list("container ls", body)?;
        let mut missing = volumes.clone();
        let mut result = Ok(());
        for container in listed.iter().map(ListedContainerView) {
            if !missing.remove(container.label(LABEL)) {
                result = result.and(self.remove_placeholder(container.id()).await);
            }
        }
        for volume in &missing {
            result = result.and(self.create_placeholder(volume).await);
        }
        result
    }

    /// Deletes a volume with its placeholder. Docker refuses that while any other container has the volume.
    pub async fn remove_volume(&self, volume: &str) -> Result<(), EngineError> {
        EngineError::optional(self.remove_placeholder(&format!("{NAME}-{volume}")).await)?;
        let options = None::<RemoveVolumeOptions>;
        let remove = self.call("volume rm", self.timeout, async |docker| {
            docker.remove_volume(volume, options).await
        });
        EngineError::optional(remove.await).map(drop)
    }

    async fn remove_placeholder(&self, container: &str) -> Result<(), EngineError> {
        self.call("container rm", self.timeout, async |docker| {
            docker.remove_container(container, None).await
        })
        .await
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
        let import = CreateImageOptionsBuilder::new().from_src("-");
        let import = import.repo(NAME).tag("1").build();
        self.call("image import", self.timeout, async |docker| {
            let archive = bollard::body_full(EMPTY_TAR.into());
            let progress = docker.create_image(Some(import), Some(archive), None);
            progress.try_collect::<Vec<_>>().await
        })
        .await?;
        let created = self.post("container create", &path, &container).await;
        created.map(drop)
    }
}
