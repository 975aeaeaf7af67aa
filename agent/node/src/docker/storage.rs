//! Lists and deletes the engine's images and build cache, and notes what Swarmer adds to them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bollard::query_parameters::{PruneBuildOptionsBuilder, RemoveImageOptionsBuilder};
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use swarmer_core::model::UnixMillis;
use swarmer_plan::disks::{Build, EngineImage, stopped_tasks};
use swarmer_plan::spec::Service;
use swarmer_plan::spec::json::items;
use swarmer_plan::spec::views::ListedContainerView;
use swarmer_runtime::http_client::Request;
use swarmer_runtime::task::clock;
use tokio::sync::Notify;

use super::error::EngineError;
use super::lists::{ALL_CONTAINERS, Filter, parse_list};
use super::local::LocalEngine;
use super::specs::parse;

/// For the calls in which the engine reads or deletes whole directory trees.
const SLOW_TIMEOUT: Duration = Duration::from_mins(10);

/// The builds and pulls that the collector has not taken note of yet.
#[derive(Default)]
pub struct Additions {
    pending: Mutex<Pending>,
    build_began: Notify,
    build_ended: Notify,
}

#[derive(Default)]
struct Pending {
    /// By start and image: when the build ended, unless it is running.
    builds: BTreeMap<(UnixMillis, String), Option<UnixMillis>>,
    pulls: BTreeSet<String>,
}

/// The build ends when this is dropped.
pub(super) struct RunningBuild {
    additions: Arc<Additions>,
    key: (UnixMillis, String),
}

impl Drop for RunningBuild {
    fn drop(&mut self) {
        let key = std::mem::take(&mut self.key);
        let now = clock::unix_millis();
        self.additions.pending.lock().builds.insert(key, Some(now));
        self.additions.build_ended.notify_one();
    }
}

impl Additions {
    pub(super) fn begin_build(self: &Arc<Self>, image: &str) -> RunningBuild {
        let key = (clock::unix_millis(), image.to_owned());
        self.pending.lock().builds.insert(key.clone(), None);
        self.build_began.notify_one();
        let additions = Arc::clone(self);
        RunningBuild { additions, key }
    }

    pub(super) fn record_pull(&self, image: &str) {
        self.pending.lock().pulls.insert(image.to_owned());
    }

    pub(crate) fn is_building(&self) -> bool {
        self.pending.lock().builds.values().any(Option::is_none)
    }

    pub(crate) async fn build_began(&self) {
        self.build_began.notified().await;
    }

    pub(crate) async fn build_ended(&self) {
        self.build_ended.notified().await;
    }

    /// Returns the builds and the pulled images. A running build is returned again by the next call.
    pub(crate) fn take(&self) -> (Vec<Build>, BTreeSet<String>) {
        let mut pending = self.pending.lock();
        let now = clock::unix_millis();
        let builds = pending.builds.iter().map(|((began, image), ended)| Build {
            image: image.clone(),
            began: *began,
            ended: ended.unwrap_or(now),
        });
        let builds = builds.collect();
        pending.builds.retain(|_, ended| ended.is_none());
        (builds, std::mem::take(&mut pending.pulls))
    }
}

impl LocalEngine {
    /// The images of all services, and those to which `docker service rollback` would return them.
    pub(crate) async fn wanted_images(&self) -> Result<Vec<String>, EngineError> {
        let services = self.list_services(Filter::ALL).await?;
        Ok(services
            .iter()
            .flat_map(Service::both_specs)
            .map(|spec| spec.image().to_owned())
            .filter(|image| !image.is_empty())
            .collect())
    }

    pub(crate) async fn engine_images(&self) -> Result<Vec<EngineImage>, EngineError> {
        let listed = self.list_slowly("image ls", "/images/json").await?;
        Ok(EngineImage::parse_all(&listed))
    }

    /// The IDs of the images of all containers, including stopped ones.
    pub(crate) async fn container_images(&self) -> Result<BTreeSet<String>, EngineError> {
        let listed = self.list_slowly("container ls -a", ALL_CONTAINERS).await?;
        let ids =
            items(&listed).map(|container| ListedContainerView(container).image_id().to_owned());
        Ok(ids.collect())
    }

    /// Completes `docker swarm leave`. Volumes stay.
    pub(super) async fn remove_stopped_tasks(&self) -> Result<(), EngineError> {
        for id in stopped_tasks(&self.list_slowly("container ls -a", ALL_CONTAINERS).await?) {
            self.call("container rm", SLOW_TIMEOUT, async |docker| {
                docker.remove_container(id, None).await
            })
            .await?;
        }
        Ok(())
    }

    /// Removes the image's known references one by one and without force. The image therefore stays if it has got a
    /// tag or a container since it was listed.
    pub(crate) async fn remove_image(&self, image: &EngineImage) -> Result<(), EngineError> {
        let by_id = image.references.is_empty().then_some(&image.id);
        for name in image.references.iter().chain(by_id) {
            let options = Some(RemoveImageOptionsBuilder::new().noprune(true).build());
            let remove = self.call("image rm", SLOW_TIMEOUT, async |docker| {
                docker.remove_image(name, options, None).await
            });
            // Docker removes a repository's digests with its last tag.
            EngineError::optional(remove.await)?;
        }
        Ok(())
    }

    /// The answer of `docker system df` for these kinds of objects. Engines before version 23 measure all kinds.
    pub(crate) async fn disk_usage(&self, kinds: &[&str]) -> Result<Value, EngineError> {
        let path = format!("/system/df?verbose=true&type={}", kinds.join("&type="));
        parse("system df", &self.read_slowly("system df", &path).await?)
    }

    /// Deletes one record of the build cache, unless a build or another record needs it.
    pub(crate) async fn remove_cache(&self, id: &str) -> Result<(), EngineError> {
        let filters = HashMap::from([("id", vec![id])]);
        let options = PruneBuildOptionsBuilder::new().all(true).filters(&filters);
        let prune = self.call("builder prune", SLOW_TIMEOUT, async |docker| {
            docker.prune_build(Some(options.build())).await
        });
        prune.await.map(drop)
    }

    async fn list_slowly(&self, act: &'static str, path: &str) -> Result<Value, EngineError> {
        parse_list::<Value>(act, &self.read_slowly(act, path).await?).map(Value::from)
    }

    async fn read_slowly(&self, act: &'static str, path: &str) -> Result<Bytes, EngineError> {
        self.send_within(act, SLOW_TIMEOUT, Request::get(path))
            .await
    }
}
