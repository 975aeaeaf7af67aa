//! The engine calls that copy an outside image into the cluster's registry. The engine does the transfers, because
//! only it knows the node's mirrors, proxies and certificates.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use swarmer_plan::spec::image::ImageRef;
use swarmer_plan::spec::json::string;
use swarmer_plan::spec::views::{InfoView, SpecView};
use swarmer_runtime::http_client::{AgentClient, Request, Target, escape, escape_path};

use super::error::{EngineError, without_tokens};
use super::local::LocalEngine;
use super::stacks::NO_LOGIN;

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
        let path = format!("/images/{}/json", escape_path(image));
        self.get("image inspect", &path).await.ok()
    }

    /// Why this engine cannot pull the image from its registry.
    pub(crate) async fn pull_obstacle(&self, image: &str) -> Option<String> {
        let mut spec = json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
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
        let mut spec = json!({ "TaskTemplate": { "ContainerSpec": { "Image": tagged } } });
        if let Some(error) = self.pin_image(&mut spec, login).await {
            return Err(error.reason());
        }
        if !SpecView(&spec).image().ends_with(digest) {
            return Err(TAG_HAS_MOVED.to_owned());
        }
        let earlier = self.inspect_image(tagged).await;
        let path = format!(
            "/images/create?fromImage={}&platform=linux%2F{}",
            escape(tagged),
            escape(architecture)
        );
        let progress = self.transfer("pull", &path, login).await?;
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
        let path = format!(
            "/images/{}/push?tag={}&platform={}",
            escape_path(ImageRef(target).repository()),
            escape(ImageRef(target).tag().unwrap_or_default()),
            escape(&platform.to_string())
        );
        let pushed = self.transfer("push", &path, Some(NO_LOGIN)).await;
        self.untag(target).await;
        pushed.map(drop)
    }

    async fn tag(&self, image: &str, name: &str) -> Result<(), String> {
        let path = format!(
            "/images/{}/tag?repo={}&tag={}",
            escape_path(image),
            escape(ImageRef(name).repository()),
            escape(ImageRef(name).tag().unwrap_or_default())
        );
        let request = Request::new("POST", &path, Bytes::new());
        let tagged = self.ask("image tag", request).await;
        tagged.map(drop).map_err(EngineError::reason)
    }

    /// Docker keeps an image that has another name, or that a container uses.
    pub(super) async fn untag(&self, name: &str) {
        let path = format!("/images/{}", escape_path(name));
        if let Err(error) = self.ask("image rm", Request::delete(&path)).await {
            tracing::debug!(image = name, %error, "cannot remove a temporary name of an image");
        }
    }

    /// Returns the progress messages of a pull or a push. Docker reports a late error in the last of them.
    async fn transfer(
        &self,
        act: &'static str,
        path: &str,
        login: Option<&str>,
    ) -> Result<String, String> {
        let request = Request {
            login,
            ..Request::new("POST", path, Bytes::new())
        };
        let client = AgentClient::new(Target::Socket(self.socket.clone()));
        let answer = client.with_timeout(TRANSFER_TIMEOUT).send(request).await;
        let answer =
            answer.map_err(|cause| EngineError::of_client(act, &self.socket, cause).reason())?;
        let text = answer.text();
        let last = text.lines().last().unwrap_or_default();
        let last: Value = serde_json::from_str(last).unwrap_or_default();
        let error = [
            &last["errorDetail"]["message"],
            &last["error"],
            &last["message"],
        ];
        match error.into_iter().find_map(Value::as_str) {
            Some(why) => Err(without_tokens(why)),
            None if answer.is_success() => Ok(text),
            None => Err(format!("Docker answered the {act} with {}", answer.status)),
        }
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
