//! Rebuilds an image that the engine can run, but cannot push.
//!
//! The containerd image store does not download a layer that it has already unpacked from a differently compressed
//! archive, and Docker's API has no way to fetch it later.

use bollard::query_parameters::{CreateImageOptionsBuilder, RemoveContainerOptionsBuilder};
use futures_util::TryStreamExt as _;
use serde_json::{Value, json};
use swarmer_plan::spec::image::ImageRef;
use swarmer_plan::spec::json::{items, string};
use swarmer_runtime::http_client::{escape, escape_path};

use super::error::EngineError;
use super::image_copies::TRANSFER_TIMEOUT;
use super::local::LocalEngine;

impl LocalEngine {
    pub(super) async fn lacks_layers(&self, image: &str, architecture: &str) -> bool {
        let path = format!("/images/{}/json?manifests=true", escape_path(image));
        let found = self.get("image inspect", &path).await.unwrap_or_default();
        let own = items(&found["Manifests"])
            .filter(|manifest| manifest["ImageData"]["Platform"]["architecture"] == architecture);
        own.map(|manifest| manifest["Available"] == true).max() == Some(false)
    }

    /// Creates the image `target`, with the files of `image` in one layer, and with its `config`.
    pub(super) async fn flatten(
        &self,
        image: &str,
        config: &Value,
        target: &str,
    ) -> Result<(), EngineError> {
        let files = format!("{target}-files");
        let source = self.create_stopped(image).await?;
        let imported = self.import_files(&source, &files).await;
        self.remove_stopped(&source).await;
        imported?;
        let commit = async {
            let container = self.create_stopped(&files).await?;
            let repository = ImageRef(target).repository();
            let tag = ImageRef(target).tag().unwrap_or_default();
            let path = format!(
                "/commit?container={container}&repo={}&tag={}",
                escape(repository),
                escape(tag)
            );
            let committed = self.post("commit", &path, config).await;
            self.remove_stopped(&container).await;
            committed.map(drop)
        };
        let committed = commit.await;
        self.untag(&files).await;
        committed
    }

    async fn import_files(&self, container: &str, name: &str) -> Result<(), EngineError> {
        let options = CreateImageOptionsBuilder::new()
            .from_src("-")
            .repo(name)
            .build();
        self.call("import", TRANSFER_TIMEOUT, async |docker| {
            let archive = docker
                .export_container(container)
                .map_err(std::io::Error::other);
            let progress =
                docker.create_image(Some(options), Some(bollard::body_try_stream(archive)), None);
            progress.try_collect::<Vec<_>>().await.map(drop)
        })
        .await
    }

    /// Docker requires a command. A commit keeps it only for an image with neither a command nor an entrypoint.
    async fn create_stopped(&self, image: &str) -> Result<String, EngineError> {
        let body = json!({ "Image": image, "Cmd": ["no-command-specified"], "HostConfig": { "NetworkMode": "none" } });
        let created = self
            .post("container create", "/containers/create", &body)
            .await?;
        Ok(string(&created["Id"]).to_owned())
    }

    async fn remove_stopped(&self, container: &str) {
        let options = RemoveContainerOptionsBuilder::new().v(true).build();
        let remove = self.call("container rm", self.timeout, async |docker| {
            docker.remove_container(container, Some(options)).await
        });
        if let Err(error) = remove.await {
            tracing::warn!(container, %error, "cannot remove a temporary container");
        }
    }
}
