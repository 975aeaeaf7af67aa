//! The engine calls that copy an outside image into the cluster's registry. The engine does the transfers, because
//! only it knows the node's mirrors, proxies and certificates.

use std::path::PathBuf;
use std::time::Duration;

use bollard::query_parameters::{
    CreateImageOptionsBuilder, PushImageOptionsBuilder, RemoveImageOptions, TagImageOptionsBuilder,
};
use futures_util::TryStreamExt as _;
use hyper::header::HeaderValue;
use serde_json::{Value, json};
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::image::ImageRef;
use swarmer_plan::spec::json::string;
use swarmer_plan::spec::views::InfoView;

use super::error::EngineError;
use super::local::LocalEngine;

pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_mins(30);
/// A deploy waits for the nodes' answers, so a slow answer counts as a good one.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);
const TAG_HAS_MOVED: &str = "the tag has moved to another image";

impl LocalEngine {
    /// The directory in which the engine stores images.
    pub(crate) async fn image_root(&self) -> Option<PathBuf> {
        Some(image_root(&self.get("info", "/info").await.ok()?))
    }

    /// The directory in which the engine stores volumes.
    pub(crate) async fn data_root(&self) -> Option<PathBuf> {
        let info = self.get("info", "/info").await.ok()?;
        let root = InfoView(&info).data_root();
        (!root.is_empty()).then(|| root.into())
    }

    /// Returns `None` if this engine lacks the image.
    pub(crate) async fn inspect_image(&self, image: &str) -> Option<Value> {
        self.image_json(image).await.ok()
    }

    /// Why this engine cannot pull the image from its registry.
    pub(crate) async fn pull_obstacle(&self, image: &str) -> Option<String> {
        let mut spec = Spec::with_image(image);
        let answer = tokio::time::timeout(PROBE_TIMEOUT, self.pin_image(&mut spec, None)).await;
        answer.ok()?.map(EngineError::reason)
    }

    /// Pushes a local image under the name `target`, which the engine does not keep.
    pub(crate) async fn push_as(
        &self,
        image: &str,
        architecture: &str,
        target: &str,
    ) -> Result<(), String> {
        let found = self.inspect_image(image).await;
        let found = found.ok_or("the engine does not have the image")?;
        if !has_architecture(&found, architecture) {
            return Err(format!("the engine has no image for {architecture}"));
        }
        if self.lacks_layers(image, architecture).await {
            self.flatten(image, &found["Config"], target)
                .await
                .map_err(EngineError::reason)?
        } else {
            self.tag(image, target).await?
        }
        self.push_and_untag(target, architecture).await
    }

    /// Pulls and pushes the image for another architecture than the engine's own. Docker stores one architecture for
    /// each digest, so this pull must use the tag, which then gets its earlier image back.
    pub(crate) async fn push_foreign_as(
        &self,
        image: &str,
        architecture: &str,
        target: &str,
        login: Option<&str>,
    ) -> Result<(), String> {
        let (tagged, digest) = image.split_once('@').unwrap_or_default();
        if ImageRef(tagged).tag().is_none() {
            return Err("Docker needs a tag to pull a second architecture".to_owned());
        }
        // This saves a download that would be useless. The tag may still move before the pull.
        let mut spec = Spec::with_image(tagged);
        if let Some(error) = self.pin_image(&mut spec, login).await {
            return Err(error.reason());
        }
        if !spec.image().ends_with(digest) {
            return Err(TAG_HAS_MOVED.to_owned());
        }
        let earlier = self.inspect_image(tagged).await;
        let platform = format!("linux/{architecture}");
        let pull = self.pull_image(tagged, &platform, login, TRANSFER_TIMEOUT);
        let progress = pull.await.map_err(EngineError::reason)?;
        let pulled = if progress.contains(&format!("Digest: {digest}")) {
            self.tag(tagged, target).await
        } else {
            Err(TAG_HAS_MOVED.to_owned())
        };
        // Docker's containerd store adds the architecture to the image that it has, whose names must stay.
        let id = |found: Option<Value>| found.map(|image| string(&image["Id"]).to_owned());
        let earlier = id(earlier);
        let now = id(self.inspect_image(tagged).await);
        if now != earlier && now != id(self.inspect_image(image).await) {
            self.untag(tagged).await;
        }
        if let Some(earlier) = earlier {
            self.tag(&earlier, tagged).await?;
        }
        pulled?;
        self.push_and_untag(target, architecture).await
    }

    async fn push_and_untag(&self, target: &str, architecture: &str) -> Result<(), String> {
        let platform = json!({ "os": "linux", "architecture": architecture });
        let repository = ImageRef(target).repository();
        let options = PushImageOptionsBuilder::new()
            .tag(ImageRef(target).tag().unwrap_or_default())
            .platform(&platform.to_string())
            .build();
        let push = self.call("push", TRANSFER_TIMEOUT, async |docker| {
            let progress = docker.push_image(repository, Some(options), None);
            progress.try_collect::<Vec<_>>().await
        });
        let pushed = push.await;
        self.untag(target).await;
        pushed.map(drop).map_err(EngineError::reason)
    }

    async fn tag(&self, image: &str, name: &str) -> Result<(), String> {
        let options = TagImageOptionsBuilder::new()
            .repo(ImageRef(name).repository())
            .tag(ImageRef(name).tag().unwrap_or_default())
            .build();
        let tag = self.call("image tag", self.timeout, async |docker| {
            docker.tag_image(image, Some(options)).await
        });
        tag.await.map_err(EngineError::reason)
    }

    /// Docker keeps an image that has another name, or that a container uses.
    pub(super) async fn untag(&self, name: &str) {
        let options = None::<RemoveImageOptions>;
        let remove = self.call("image rm", self.timeout, async |docker| {
            docker.remove_image(name, options, None).await
        });
        if let Err(error) = remove.await {
            tracing::debug!(image = name, %error, "cannot remove a temporary name of an image");
        }
    }

    /// Returns Docker's progress messages. An empty `platform` means the engine's own.
    pub(super) async fn pull_image(
        &self,
        image: &str,
        platform: &str,
        login: Option<&str>,
        limit: Duration,
    ) -> Result<Vec<String>, EngineError> {
        let options = CreateImageOptionsBuilder::new().from_image(image);
        let options = options.platform(platform).build();
        // The login is already encoded, and bollard accepts only its parts.
        let login = login.and_then(|login| HeaderValue::from_str(login).ok());
        let pull = self.call("pull", limit, async |docker| {
            let docker = docker.with_request_modifier(move |mut request| {
                if let Some(login) = login.clone() {
                    request.headers_mut().insert("x-registry-auth", login);
                }
                request
            });
            let progress = docker.create_image(Some(options), None, None);
            progress.try_collect::<Vec<_>>().await
        });
        let progress = pull.await?.into_iter();
        Ok(progress.filter_map(|step| step.status).collect())
    }
}

/// `found` is the engine's description of an image. An image without an architecture runs anywhere.
pub(crate) fn has_architecture(found: &Value, architecture: &str) -> bool {
    ["", architecture].contains(&string(&found["Architecture"]))
}

/// The directory with the images and the build cache, from the engine's `info`.
pub(crate) fn image_root(info: &Value) -> PathBuf {
    let config = std::fs::read_to_string("/etc/containerd/config.toml").unwrap_or_default();
    let root = swarmer_plan::disks::containerd_root(info, &config).map(PathBuf::from);
    root.filter(|root| root.is_dir())
        .unwrap_or_else(|| InfoView(info).data_root().into())
}
