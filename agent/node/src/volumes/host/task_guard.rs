//! Checks each task that starts on this node, and kills it if a server finds that it runs on the wrong directory.
//! That directory is then quarantined, so that the task which Swarm schedules next cannot start on it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::BoxStream;
use swarmer_cluster::store::Store;
use swarmer_plan::volumes::{Directory, DirectoryRequest, StoppedTask, Verdict};
use swarmer_runtime::pki::random;
use swarmer_runtime::task::{Chain, Next, Round, RoundResult};

use super::volume_dir::VolumeDir;
use super::{Host, blocking};
use crate::docker::{Containers as _, VolumeEvent};
use crate::volumes::error::Result;
use crate::volumes::verdicts;

const RETRY: Duration = Duration::from_millis(500);
/// The pause while the engine is unreachable.
const UNAVAILABLE_RETRY: Duration = Duration::from_secs(2);
const CHECKS_AT_ONCE: usize = 32;

/// One volume of a task's container.
struct Mount {
    container: String,
    service: String,
    volume: String,
    is_killed: bool,
    /// The stop that the cluster has not recorded yet.
    unreported: Option<StoppedTask>,
}

pub(super) struct TaskGuard<'a> {
    host: &'a Host,
    store: &'a Store,
    events: Option<BoxStream<'static, VolumeEvent>>,
    /// The IDs of the containers that have not been inspected yet.
    started: BTreeSet<String>,
    /// The containers in `started` whose failed inspection has been logged.
    failing: BTreeSet<String>,
    unchecked: Vec<Mount>,
}

impl<'a> TaskGuard<'a> {
    pub(super) fn new(host: &'a Host, store: &'a Store) -> Self {
        Self {
            host,
            store,
            events: None,
            started: BTreeSet::new(),
            failing: BTreeSet::new(),
            unchecked: Vec::new(),
        }
    }

    /// Lists the mounts of new containers. After a gap in the events, all running containers count as new.
    async fn observe(&mut self) -> Result {
        let engine = &self.host.engine;
        if self.events.is_none() {
            let events = engine.volume_events().await?;
            self.started.extend(engine.running().await?);
            self.events = Some(events);
            self.host.directories_changed.notify_one();
        }
        for container in self.started.clone() {
            let volumes = match engine.task_volumes(&container).await {
                Ok(volumes) => volumes.into_iter(),
                Err(error) => {
                    if self.failing.insert(container.clone()) {
                        tracing::warn!(
                            container,
                            error = Chain(&error).to_string(),
                            "cannot inspect a container, so its volumes are not checked until a retry succeeds"
                        );
                    }
                    continue;
                }
            };
            self.unchecked
                .extend(volumes.map(|(service, volume)| Mount {
                    container: container.clone(),
                    service,
                    volume,
                    is_killed: false,
                    unreported: None,
                }));
            self.started.remove(&container);
            self.failing.remove(&container);
        }
        Ok(())
    }
}

impl Mount {
    /// Returns the mount if it has to be checked again.
    async fn check(mut self, host: &Host, store: &Store) -> Option<Self> {
        match self.try_check(host, store).await {
            Ok(true) => None,
            Ok(false) => Some(self),
            Err(error) => {
                let service = &self.service;
                let error = Chain(&error).to_string();
                tracing::debug!(service, error, "cannot check the directory of a task");
                let container = host.engine.inspect_container(&self.container).await;
                let is_gone = container.is_ok_and(|found| found.is_null());
                (self.is_killed || !is_gone).then_some(self)
            }
        }
    }

    /// Returns whether the check is complete.
    async fn try_check(&mut self, host: &Host, store: &Store) -> Result<bool> {
        if self.unreported.is_none() && !self.enforce(host, store).await? {
            return Ok(false);
        }
        if let Some(task) = self.unreported.clone() {
            let request = DirectoryRequest::Stopped(task);
            verdicts::ask(store, &host.engine, host.node.id, &request).await?;
        }
        Ok(true)
    }

    /// Returns false if a job is using the directory or has changed it, so that a new verdict is needed.
    async fn enforce(&mut self, host: &Host, store: &Store) -> Result<bool> {
        let engine = &host.engine;
        let volume = &self.volume;
        let directory = VolumeDir::new(&host.root().await?, volume);
        let inspect = || {
            let directory = directory.clone();
            blocking(move || Ok(directory.mounted()?))
        };
        let mounted = inspect().await?;
        if mounted.is_held && !mounted.exists {
            // A move or a restore has taken the directory away, and is stopping its containers.
            return Ok(true);
        }
        let measured = directory.clone();
        let (age, is_empty) = blocking(move || Ok(measured.age_and_emptiness())).await?;
        let request = DirectoryRequest::Check(vec![Directory {
            volume: volume.clone(),
            service: Some(self.service.clone()),
            mark: mounted.mark,
            has_options: engine.has_options(volume).await?,
            is_quarantined: false,
            age,
            is_empty,
        }]);
        let verdicts = verdicts::ask(store, engine, host.node.id, &request).await?;
        let [verdict @ (Verdict::Wrong | Verdict::Contested)] = verdicts[..] else {
            return Ok(true);
        };
        let locked = host.try_lock(&directory, random::u64());
        if inspect().await? != mounted {
            return Ok(false);
        }
        if engine.kill_container(&self.container).await? {
            self.is_killed = true;
            tracing::warn!(
                service = self.service,
                volume,
                "killed a task because its directory is not that of the pinned volume"
            );
        }
        if !self.is_killed && !mounted.exists {
            return Ok(true);
        }
        let mut set_aside = None;
        if verdict == Verdict::Wrong && mounted.exists {
            let users = engine.users_of(volume).await?;
            let is_listed = users.iter().any(|user| user.id == self.container);
            let Some(locked) = locked.filter(|_| !is_listed) else {
                return Ok(false);
            };
            // Other tasks get their own verdicts, and a container that is no task is the operator's.
            if users.is_empty() {
                set_aside = blocking(move || locked.quarantine()).await?;
                host.directories_changed.notify_one();
            }
        }
        self.unreported = Some(StoppedTask {
            service: self.service.clone(),
            volume: volume.clone(),
            set_aside: set_aside.map(|path| path.display().to_string()),
        });
        Ok(true)
    }
}

impl Round for TaskGuard<'_> {
    async fn wake(&mut self) {
        while let Some(events) = &mut self.events {
            match events.next().await {
                Some(VolumeEvent::TaskStarted(container)) => {
                    self.started.insert(container);
                    return;
                }
                Some(VolumeEvent::PlaceholderRemoved) => self.host.directories_changed.notify_one(),
                None => {
                    self.events = None;
                    return tokio::time::sleep(RETRY).await;
                }
            }
        }
        std::future::pending().await
    }

    async fn round(&mut self) -> RoundResult {
        // An engine that does not answer is reported elsewhere.
        if self.observe().await.is_err() {
            self.events = None;
            return Ok(Next::After(UNAVAILABLE_RETRY));
        }
        // The newest mounts come first, so that those which cannot be checked do not delay them.
        let oldest = self.unchecked.len().saturating_sub(CHECKS_AT_ONCE);
        let host = self.host;
        let store = self.store;
        let mut checks = Vec::new();
        for mount in self.unchecked.split_off(oldest) {
            checks.push(mount.check(host, store));
        }
        let repeated: Vec<Mount> = join_all(checks).await.into_iter().flatten().collect();
        self.unchecked.splice(..0, repeated);
        Ok(match (self.unchecked.is_empty(), self.started.is_empty()) {
            (true, true) => Next::OnTick,
            (true, false) => Next::After(UNAVAILABLE_RETRY),
            (false, _) => Next::After(RETRY),
        })
    }
}
