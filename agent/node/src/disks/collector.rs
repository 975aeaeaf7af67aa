//! Deletes the engine's images and build cache that Swarmer has caused, once nothing needs them. It never touches a
//! container or a volume. It also reports whether the engine limits container logs.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use serde::{Deserialize, Serialize};
use swarmer_cluster::store::report::Report;
use swarmer_cluster::store::{Answer, Question, Store, StoreError};
use swarmer_core::model::{JsonVersion, NodeId, duration};
use swarmer_core::state::RecordError;
use swarmer_plan::deploys::DEPLOYS;
use swarmer_plan::deploys::variables::is_or_was_preview;
use swarmer_plan::disks::{
    Builds, CacheRecord, EngineImage, ImageUses, Observation, OwnImages, add_previews,
    has_unlimited_logs, image_uses,
};
use swarmer_plan::facts;
use swarmer_plan::spec::views::InfoView;
use swarmer_runtime::disk::DataDir;
use swarmer_runtime::task::{Chain, Looper, Next, Round, RoundResult, Shutdown, clock};
use tokio::sync::watch;

use super::{EngineDisk, EngineRoot};
use crate::docker::dockerd::engine_start;
use crate::docker::image_copies::image_root;
use crate::docker::{EngineError, LocalEngine};
use crate::node_checks::read_engine_settings;

const FILE: &str = "own-images.json";
const VERSION: JsonVersion = JsonVersion::FIRST;
const TICK: Duration = Duration::from_secs(30);
/// The time between attempts until the engine has answered for the first time.
const STARTING: Duration = Duration::from_secs(3);
/// The time between two collections while the engine's images do not change.
const INTERVAL: Duration = Duration::from_mins(10);

#[derive(Debug, thiserror::Error)]
pub(crate) enum CollectError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("cannot read the server's list of the images in use")]
    Malformed(#[from] serde_json::Error),
}

/// What Swarmer has added to the engine. If the file is lost, those images and that cache stay.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Inventory {
    builds: Builds,
    images: OwnImages,
}

pub(crate) struct Collector {
    node: NodeId,
    engine: Arc<LocalEngine>,
    store: Arc<Store>,
    report: Arc<Report>,
    data: DataDir,
    disk: Arc<EngineDisk>,
    is_low: watch::Receiver<bool>,
    grace: Duration,
    own: Inventory,
    saved: Inventory,
    /// When the engine whose settings were read last was started.
    engine_start: Option<SystemTime>,
    /// What the last round saw.
    images: Vec<EngineImage>,
    was_low: bool,
    images_due: Instant,
    cache_due: Instant,
}

impl Collector {
    pub(crate) fn new(
        node: NodeId,
        engine: Arc<LocalEngine>,
        store: Arc<Store>,
        report: Arc<Report>,
        data: DataDir,
        disk: Arc<EngineDisk>,
        grace: Duration,
    ) -> Self {
        let saved: Option<Inventory> = data.read_versioned(FILE, VERSION).ok().flatten();
        let saved = saved.unwrap_or_default();
        Self {
            node,
            engine,
            store,
            report,
            data,
            is_low: disk.is_low.subscribe(),
            disk,
            grace,
            own: saved.clone(),
            saved,
            engine_start: None,
            images: Vec::new(),
            was_low: false,
            images_due: clock::now(),
            cache_due: clock::now(),
        }
    }

    pub(crate) async fn run(self, shutdown: Shutdown) {
        let looper = Looper::new("image collector", TICK.min(self.grace), &shutdown);
        // The engine may need minutes to delete a large image, which must not delay the agent's stop.
        looper.run_cancellable(self).await;
    }

    /// Reads the settings once for each start of the engine, because an edit of daemon.json has no effect before.
    async fn read_settings(&mut self) -> Result<(), EngineError> {
        let started = engine_start();
        if started == self.engine_start && self.disk.root.lock().is_some() {
            return Ok(());
        }
        let info = self.engine.get("info", "/info").await?;
        let driver = InfoView(&info).logging_driver();
        let is_unlimited =
            read_engine_settings(|arguments, file| has_unlimited_logs(driver, arguments, file));
        (self.report).set(facts::UNLIMITED_LOGS, is_unlimited);
        *self.disk.root.lock() = Some(EngineRoot {
            data: InfoView(&info).data_root().into(),
            images: image_root(&info),
        });
        self.engine_start = started;
        Ok(())
    }

    async fn collect(&mut self) -> Result<(), CollectError> {
        self.read_settings().await?;
        let mut images = self.engine.engine_images().await?;
        images.sort_by(|left, other| left.id.cmp(&other.id));
        // This follows the listing, so that the tag of a build is never taken for a user's.
        let (builds, pulls) = self.engine.additions.take();
        let is_low = *self.is_low.borrow_and_update();
        let has_news = is_low != std::mem::replace(&mut self.was_low, is_low) || !builds.is_empty();
        if has_news || !pulls.is_empty() || images != self.images {
            self.images_due = clock::now();
        }
        // Before version 23, Docker measures all volumes whenever it lists the cache, so that is done rarely.
        if has_news || (is_low && images != self.images) {
            self.cache_due = clock::now();
        }
        self.images.clone_from(&images);
        for build in builds {
            self.own.builds.record(build);
        }
        for image in pulls {
            self.own.images.record_pull(&image, clock::unix_millis());
        }
        // The images go first, because the cache cannot free the layers that they share.
        let mut removed = Ok(());
        if self.images_due <= clock::now() {
            removed = self.remove_images(&images, is_low).await;
        }
        if self.cache_due <= clock::now() {
            // Without the cluster's answer, the builds must be remembered for their tags.
            self.remove_cache(is_low, removed.is_ok()).await?;
            self.cache_due = clock::now() + self.grace;
        }
        removed
    }

    async fn remove_images(
        &mut self,
        images: &[EngineImage],
        is_low: bool,
    ) -> Result<(), CollectError> {
        let references = images.iter().flat_map(|image| image.references.clone());
        let seen = Observation {
            images,
            uses: &self.ask_uses(references.collect()).await?,
            of_containers: &self.engine.container_images().await?,
            builds: &self.own.builds,
            is_low,
            now: clock::unix_millis(),
            grace: duration::millis(self.grace),
        };
        for image in self.own.images.collect(&seen) {
            let name = image.references.first().unwrap_or(&image.id);
            match self.engine.remove_image(image).await {
                Ok(()) => tracing::info!(image = name, "deleted an image that nothing needs"),
                // Docker refuses if a container or another image has begun to use it.
                Err(error) => tracing::debug!(image = name, %error, "cannot delete an image"),
            }
        }
        self.images_due = clock::now() + INTERVAL.min(self.grace);
        Ok(())
    }

    async fn ask_uses(&self, references: Vec<String>) -> Result<ImageUses, CollectError> {
        if references.is_empty() {
            return Ok(ImageUses::new());
        }
        if self.store.is_replica() {
            match find_uses(&self.store, &self.engine, &references).await {
                // This server's engine may not be a Swarm manager.
                Err(CollectError::Engine(_)) if self.has_other_leader() => {}
                found => return found,
            }
        }
        let question = Question::ImageUses(references);
        let text = match self.store.leader()?.ask(question).await? {
            Answer::ImageUses(text) => text,
            _ => String::new(),
        };
        Ok(serde_json::from_str(&text)?)
    }

    /// A server can ask only the leader.
    fn has_other_leader(&self) -> bool {
        let leader = self.store.contact().leader;
        leader.is_some_and(|leader| leader != self.node)
    }

    async fn remove_cache(&mut self, is_low: bool, may_forget: bool) -> Result<(), EngineError> {
        if self.own.builds.is_empty() {
            return Ok(());
        }
        let records = CacheRecord::parse_all(&self.engine.disk_usage(&["build-cache"]).await?);
        let now = clock::unix_millis();
        for id in self.own.builds.unwanted_cache(&records, is_low, now) {
            self.engine.remove_cache(&id).await?;
        }
        if may_forget {
            self.own.builds.forget_old(&records, now);
        }
        Ok(())
    }

    async fn save(&mut self) {
        if self.own == self.saved {
            return;
        }
        let data = self.data.clone();
        let own = self.own.clone();
        let write = move || data.write_versioned(FILE, VERSION, &own).map(|()| own);
        match tokio::task::spawn_blocking(write).await {
            Ok(Ok(saved)) => self.saved = saved,
            Ok(Err(error)) => tracing::warn!("{}", Chain(&error)),
            Err(_) => {}
        }
    }
}

impl Round for Collector {
    async fn wake(&mut self) {
        tokio::select! {
            () = self.engine.additions.build_ended() => {}
            _ = self.is_low.changed() => {}
        }
    }

    async fn round(&mut self) -> RoundResult {
        // A stopped engine and a missing leader have findings of their own.
        if let Err(error) = self.collect().await {
            tracing::debug!("cannot delete unused images: {}", Chain(&error));
        }
        self.save().await;
        Ok(match *self.disk.root.lock() {
            Some(_) => Next::OnTick,
            None => Next::After(STARTING),
        })
    }
}

/// Fails unless all services and all histories are known, because their images would look unused.
async fn find_uses(
    store: &Store,
    engine: &LocalEngine,
    references: &[String],
) -> Result<ImageUses, CollectError> {
    let services = engine.wanted_images().await?;
    store.linearize().await?;
    let mut deployed = Vec::new();
    for (_, bytes, _) in DEPLOYS.entries(&store.state()) {
        deployed.extend(DEPLOYS.decode(bytes)?.images().cloned());
    }
    let mut uses = image_uses(references, &services, &deployed);
    let state = store.state();
    add_previews(&mut uses, references, |stack| {
        is_or_was_preview(&state, stack)
    });
    Ok(uses)
}

/// Answers [`Question::ImageUses`].
pub(crate) async fn answer_image_uses(
    store: &Store,
    engine: &LocalEngine,
    references: &[String],
) -> Result<Answer, CollectError> {
    let uses = find_uses(store, engine, references).await?;
    Ok(Answer::ImageUses(serde_json::to_string(&uses)?))
}
