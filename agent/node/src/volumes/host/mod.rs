//! The part of pinned volumes that runs on every node. It reports which volumes are on the node's disk, and
//! executes the requests of jobs.

mod backup_counter;
pub(crate) mod copied;
pub(crate) mod disk_space;
mod health_watch;
mod inspection;
mod new_volume;
mod pause;
mod paused_lists;
mod protection;
pub mod replica_paths;
mod replicas;
pub(crate) mod restic;
mod session;
mod task_guard;
mod volume_dir;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use pause::Pauses;
pub use paused_lists::PausedLists;
use protection::Protection;
pub(crate) use restic::{Restic, host_name};
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::store::Store;
use swarmer_core::model::NodeId;
use swarmer_core::state::State;
use swarmer_plan::spec::pins::is_name;
use swarmer_plan::volumes::{Holdings, Owner, VOLUMES};
use swarmer_runtime::disk::DataDir;
use swarmer_runtime::pki::random;
use swarmer_runtime::task::{Chain, Looper, Next, Shutdown, clock};
use task_guard::TaskGuard;
use tokio::sync::Notify;
use volume_dir::VolumeDir;

use super::error::{Result, refused};
use crate::docker::{Engine as _, LocalEngine};
use crate::registry::Images;

/// How long a job waits for the previous one. If that job's server has died, its connection ends after 11 s.
const LOCKED_WITHIN: Duration = Duration::from_secs(60);
const UPKEEP: Duration = Duration::from_mins(1);
const UPKEEP_RETRY: Duration = Duration::from_secs(2);

pub struct Host {
    node: Arc<LocalNode>,
    store: Arc<Store>,
    disk: DataDir,
    engine: Arc<LocalEngine>,
    pauses: Arc<Pauses>,
    /// Only servers with a registry have this.
    images: Option<Images>,
    /// Docker's data directory. It is cached, because a manager without a quorum does not report it.
    root: Mutex<Option<PathBuf>>,
    leaving: AtomicBool,
    can_stay: AtomicBool,
    /// A directory is locked for the job with this ID for as long as a reference to it exists.
    locks: Mutex<BTreeMap<String, (u64, Weak<VolumeDir>)>>,
    /// Wakes [`Protection`].
    directories_changed: Notify,
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(refused)?
}

impl Host {
    pub(crate) fn new(
        node: Arc<LocalNode>,
        store: Arc<Store>,
        disk: DataDir,
        engine: Arc<LocalEngine>,
        images: Option<Images>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node,
            store,
            disk,
            pauses: Pauses::new(Arc::clone(&engine), PausedLists::from_environment()),
            engine,
            images,
            root: Mutex::default(),
            leaving: AtomicBool::new(false),
            can_stay: AtomicBool::new(false),
            locks: Mutex::default(),
            directories_changed: Notify::new(),
        })
    }

    /// Cleans up after jobs, deletes expired directories, and watches containers after a pause. When the agent
    /// stops, this ends all pauses before it returns.
    pub(crate) async fn keep_up(self: Arc<Self>, shutdown: Shutdown) {
        let health = Looper::new("health of resumed containers", UPKEEP, &shutdown);
        // A round may wait for an engine that has no quorum.
        tokio::select! {
            () = Arc::clone(&self).tidy_directories(&shutdown) => {}
            () = health.run(&self.pauses.health) => {}
            () = shutdown.begun() => {}
        }
        self.pauses.end_all().await;
    }

    async fn tidy_directories(self: Arc<Self>, shutdown: &Shutdown) {
        let mut has_found_containers = false;
        let round = async move || {
            // Another check reports an engine that does not respond.
            let Ok(root) = self.root().await else {
                return Ok(Next::After(UPKEEP_RETRY));
            };
            let directories = VolumeDir::all(&root);
            let mut next = Next::OnTick;
            for directory in &directories {
                if !self.tidy(directory).await {
                    next = Next::After(UPKEEP_RETRY);
                }
            }
            if !has_found_containers {
                self.resume_replication(&root, &directories);
                has_found_containers = self.watch_containers(&directories).await.is_ok();
            }
            Ok(next)
        };
        Looper::new("volume directories", UPKEEP, shutdown)
            .repeat(round)
            .await;
    }

    /// Stops tasks that start on the wrong directory, and protects the right directories from pruning.
    pub(crate) async fn guard(self: Arc<Self>, shutdown: Shutdown) {
        let store = Arc::clone(&self.store);
        let tasks = Looper::new("directories of tasks", UPKEEP, &shutdown);
        let protection = Looper::new("protection of volumes", UPKEEP, &shutdown);
        // A round may wait for a cluster without a quorum.
        tokio::select! {
            () = tasks.run(TaskGuard::new(&self, &store)) => {}
            () = protection.run(Protection::new(&self, &store)) => {}
            () = shutdown.begun() => {}
        }
    }

    /// `can_stay`: the node stays in the cluster if its volumes cannot be moved.
    pub(crate) fn set_leaving(&self, leaving: bool, can_stay: bool) {
        self.can_stay.store(can_stay, Ordering::SeqCst);
        self.leaving.store(leaving, Ordering::SeqCst);
    }

    /// Whether any job has ever run on this node. This works while the engine is unreachable.
    pub(super) fn may_have_volumes(&self) -> bool {
        let root = self.root.lock();
        !VolumeDir::all(root.as_deref().unwrap_or(Path::new("/var/lib/docker"))).is_empty()
    }

    pub(super) async fn look(&self) -> Result<Holdings> {
        let (volumes, mounts) = self.engine.inventory().await?.into_volumes()?;
        let root = self.root().await?;
        let leaving = self.leaving.load(Ordering::SeqCst);
        let can_stay = self.can_stay.load(Ordering::SeqCst);
        blocking(move || {
            let directories = VolumeDir::all(&root)
                .into_iter()
                .filter(|directory| !directory.is_scratch());
            let directories =
                directories.map(|directory| (directory.volume.clone(), directory.holding()));
            let mut found: BTreeMap<_, _> = directories.collect();
            for volume in volumes {
                let mut holding = VolumeDir::new(&root, &volume.name).holding();
                holding.in_use = volume.used_by.is_some();
                found.insert(volume.name, holding);
            }
            Ok(Holdings {
                free: swarmer_runtime::disk::space(&root)?.free,
                leaving,
                can_stay,
                volumes: found,
                immovable: mounts.with_data(),
                with_options: mounts.with_options,
            })
        })
        .await
    }

    async fn root(&self) -> Result<PathBuf> {
        let known = || self.root.lock();
        if let Some(root) = known().clone() {
            return Ok(root);
        }
        let root = self.engine.info().await?.root;
        Ok(known().insert(root.into()).clone())
    }

    fn try_lock(&self, directory: &VolumeDir, job_id: u64) -> Option<Arc<VolumeDir>> {
        let mut locks = self.locks.lock();
        locks.retain(|_, (_, held)| held.strong_count() > 0);
        let (holder, held) = locks.entry(directory.key()).or_default();
        if let Some(held) = held.upgrade() {
            return (*holder == job_id).then_some(held);
        }
        let new = Arc::new(directory.clone());
        *holder = job_id;
        *held = Arc::downgrade(&new);
        Some(new)
    }

    /// Locks the volume's directory for a job, or a `scratch` directory instead.
    async fn lock(&self, volume: &str, job_id: u64, scratch: bool) -> Result<Arc<VolumeDir>> {
        if !is_name(volume) {
            return Err(refused(format!("{volume:?} is not a valid volume name")));
        }
        let root = self.root().await?;
        let begun = clock::now();
        let directory = if scratch {
            VolumeDir::scratch(&root, volume, job_id)
        } else {
            VolumeDir::new(&root, volume)
        };
        while begun.elapsed() < LOCKED_WITHIN {
            if let Some(directory) = self.try_lock(&directory, job_id) {
                return blocking(|| directory.make().map(|()| directory)).await;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err(refused(format!("another operation is using {volume}")))
    }

    /// Cleans up unless a job is using the volume. Returns false if containers may have been left paused.
    async fn tidy(&self, directory: &VolumeDir) -> bool {
        let Some(locked) = self.try_lock(directory, random::u64()) else {
            return true;
        };
        self.directories_changed.notify_one();
        let resumed = self.pauses.resume(&locked).await;
        let is_resumed = resumed.is_ok();
        let cleared = blocking(move || {
            locked.clear()?;
            if locked.is_scratch() {
                Ok(())
            } else {
                Ok(locked.expire(clock::unix_millis())?)
            }
        });
        if let Err(error) = resumed.and(cleared.await) {
            tracing::warn!(
                volume = directory.volume,
                "cleanup failed: {}",
                Chain(&error)
            );
        }
        is_resumed
    }

    /// Watches all containers on these volumes, because the previous agent may have paused any of them.
    async fn watch_containers(&self, directories: &[VolumeDir]) -> Result {
        for directory in directories {
            for user in self.engine.users_of(&directory.volume).await? {
                self.pauses.health.add(user.id);
            }
        }
        Ok(())
    }
}

/// Runs before this engine recovers the Swarm from a snapshot. The engine takes over the labels and tasks of the
/// snapshot's node, and those tasks must not start on empty volumes before the labels are corrected (V1).
pub(crate) async fn bar_others(engine: &LocalEngine, state: &State, me: NodeId) -> Result {
    let root = engine.info().await?.root;
    for (name, volume) in state.get(VOLUMES)?.volumes {
        let directory = VolumeDir::new(Path::new(&root), &name);
        let is_elsewhere =
            |owner: &Owner| owner.node != me && directory.holding().mark != Some(owner.mark);
        if volume.owner.as_ref().is_some_and(is_elsewhere)
            && engine.local_volume(&name).await?.is_some()
        {
            blocking(move || directory.make().and_then(|()| directory.set_aside(false))).await?;
        }
    }
    Ok(())
}
