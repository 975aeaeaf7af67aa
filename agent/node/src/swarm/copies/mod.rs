//! Keeps a copy of the Swarm's state on every server. It brings the Swarm back, with its services,
//! networks, secrets and tokens, when all of its managers are lost.
//!
//! The server whose engine leads the Swarm copies the engine's directory after each change and records
//! the copy's digest. The others fetch it.

mod directory;
mod raft_log;
mod stored;
pub mod transfer;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use futures_util::future::BoxFuture;

pub use stored::StoredCopies;
pub(crate) use stored::{DEPLOY_FILES, SWARM_FILES};

use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::store::{Store, StoreError, Watch};
use swarmer_core::model::{NodeId, Topic, UnixMillis};
use swarmer_core::state::RecordError;
use swarmer_plan::facts;
use swarmer_plan::swarm::{COPY, EngineState, SwarmCopy};
use swarmer_runtime::disk::DiskError;
use swarmer_runtime::pki::PkiError;
use swarmer_runtime::task::{
    Chain, Looper, Next, RepeatedLog, Round, RoundResult, Shutdown, clock,
};

use crate::docker::{Engine, EngineError};

const TICK: Duration = Duration::from_secs(5);
/// Changes come in groups, so a copy waits until nothing has changed for this long.
const QUIET: Duration = Duration::from_secs(4);
/// But no longer than this.
const LATEST: Duration = Duration::from_secs(30);
/// While the Swarm's directory is unchanged, the engine is asked only this often whether the directory has moved.
const DIRECTORY_CHECK: Duration = Duration::from_secs(60);

/// Fetches the copy with this digest from a server.
pub type Fetch =
    Box<dyn Fn(NodeId, SwarmCopy) -> BoxFuture<'static, Result<Vec<u8>, String>> + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("cannot read or write Docker's Swarm directory")]
    Directory(#[source] std::io::Error),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot fetch the snapshot from any server: {0}")]
    Fetch(String),
    #[error("snapshot {0} of the Swarm's state is not on this server")]
    Missing(String),
}

/// Puts a copy into the Swarm directory of this node's engine, which is in no Swarm.
pub(crate) async fn restore(
    stored: &StoredCopies,
    digest: String,
    root: &str,
) -> Result<(), CopyError> {
    let stored = stored.clone();
    let swarm = Path::new(root).join("swarm");
    let restored = tokio::task::spawn_blocking(move || {
        let packed = stored.read(&digest)?;
        let packed = packed.ok_or(CopyError::Missing(digest))?;
        directory::unpack(&packed, &swarm).map_err(CopyError::Directory)?;
        raft_log::commit_last_entries(&swarm.join(directory::LOG)).map_err(CopyError::Directory)
    });
    // The task is never aborted, and a panic ends the process.
    restored.await.unwrap_or(Ok(()))
}

/// Stores the state of the engine whose data directory is `root`, and returns the record for it. The last
/// argument has the Swarm's ID, this node's ID and the address of its manager.
pub(super) async fn snapshot(
    stored: &StoredCopies,
    root: &str,
    (cluster, node, manager): (String, NodeId, String),
) -> Result<Option<SwarmCopy>, CopyError> {
    let stored = stored.clone();
    let swarm = Path::new(root).join("swarm");
    // The snapshot may lack the changes that are made while it is packed.
    let time = clock::unix_millis();
    let made = tokio::task::spawn_blocking(move || -> Result<_, CopyError> {
        let packed = directory::pack(&swarm).map_err(CopyError::Directory)?;
        let sealed = stored.seal(&packed)?;
        Ok((stored.put(&sealed, None)?, sealed.len() as u64))
    });
    // The task is never aborted, and a panic ends the process.
    let (digest, size) = made.await.unwrap_or(Ok((None, 0)))?;
    Ok(digest.map(|digest| SwarmCopy {
        cluster,
        digest,
        size,
        time,
        node,
        manager,
    }))
}

/// When the Swarm's state last changed on the engine whose data directory is `root`, if that engine is a manager.
pub(crate) fn last_change(root: &str) -> Option<SystemTime> {
    directory::changed(&Path::new(root).join("swarm")).ok()?
}

/// Whether the engine whose data directory is `root` has a manager's log without any of the Swarm's state.
pub(super) fn has_empty_log(root: &str) -> bool {
    directory::has_empty_log(&Path::new(root).join("swarm")).unwrap_or(false)
}

pub struct CopyLoop {
    node: NodeId,
    store: Arc<Store>,
    engine: Arc<dyn Engine>,
    stored: StoredCopies,
    fetch: Fetch,
    watch: Watch,
    report: Arc<swarmer_cluster::store::report::Report>,
    log: RepeatedLog,
    /// When the directory had changed last at the time of the last copy.
    copied: Option<SystemTime>,
    /// Since when copies have failed.
    failing: Option<UnixMillis>,
    /// The engine's Swarm directory, and when the engine reported it.
    directory: Option<(PathBuf, Instant)>,
}

impl CopyLoop {
    pub fn new(
        node: &LocalNode,
        store: Arc<Store>,
        engine: Arc<dyn Engine>,
        stored: StoredCopies,
        fetch: Fetch,
        report: Arc<swarmer_cluster::store::report::Report>,
    ) -> Self {
        Self {
            node: node.id,
            watch: store.watch(vec![Topic::Internal]),
            store,
            engine,
            stored,
            fetch,
            report,
            log: RepeatedLog::default(),
            copied: None,
            failing: None,
            directory: None,
        }
    }

    pub fn run(self, shutdown: &Shutdown) -> impl Future<Output = ()> + use<> {
        let looper = Looper::new("Swarm snapshots", TICK, shutdown);
        looper.run(self)
    }

    async fn work(&mut self) -> Result<(), CopyError> {
        let state = self.store.state();
        let (recorded, index) = COPY.read(&state)?;
        if let Some(recorded) = &recorded {
            self.keep(recorded).await?;
        }
        let renewed = self.renew(recorded, index).await;
        let failed = matches!(&renewed, Err(error) if !matches!(error, CopyError::Engine(_)));
        self.failing = failed.then(|| self.failing.unwrap_or_else(clock::unix_millis));
        self.report.set(facts::SWARM_NOT_COPIED, self.failing);
        renewed
    }

    /// Fetches the recorded copy, if this server does not have it.
    async fn keep(&self, recorded: &SwarmCopy) -> Result<(), CopyError> {
        if !self.stored.has(&recorded.digest) {
            let state = self.store.state();
            let mut failures = Vec::new();
            let servers = state.servers().map(|server| server.id);
            let mut servers: Vec<NodeId> = servers.filter(|id| *id != self.node).collect();
            servers.sort_by_key(|id| *id != recorded.node);
            for server in servers {
                match (self.fetch)(server, recorded.clone()).await {
                    Ok(sealed) => match self.stored.put(&sealed, Some(&recorded.digest))? {
                        Some(_) => break,
                        None => failures.push(format!("{}: damaged", state.name_of(server))),
                    },
                    Err(why) => failures.push(format!("{}: {why}", state.name_of(server))),
                }
            }
            if !self.stored.has(&recorded.digest) {
                return Err(CopyError::Fetch(failures.join(", ")));
            }
        }
        self.report.set(facts::SWARM_COPY, recorded.digest.clone());
        Ok(())
    }

    /// Makes a new copy, if this node's engine leads the Swarm and something has changed.
    async fn renew(&mut self, before: Option<SwarmCopy>, index: u64) -> Result<(), CopyError> {
        // The directory is checked first, because the engine starts several programs to answer `info`.
        if let Some((directory, reported)) = &self.directory
            && reported.elapsed() < DIRECTORY_CHECK
            && directory::changed(directory).is_ok_and(|changed| changed == self.copied)
        {
            return Ok(());
        }
        let engine = self.engine.info().await?;
        let swarm = Path::new(&engine.root).join("swarm");
        self.directory = Some((swarm.clone(), clock::now()));
        if engine.local != EngineState::Active || !engine.manager {
            return Ok(());
        }
        let changed = directory::changed(&swarm).map_err(CopyError::Directory)?;
        let now = clock::wall();
        let age = |time: SystemTime| now.duration_since(time).unwrap_or_default();
        let settled = changed.is_some_and(|at| age(at) >= QUIET);
        let late = before
            .as_ref()
            .is_none_or(|before| clock::unix_millis() - before.time >= LATEST);
        if changed == self.copied || !(settled || late) {
            return Ok(());
        }
        let view = self.engine.swarm().await?;
        let mut nodes = view.nodes.iter();
        let leader = nodes.find(|node| node.leader && node.id == engine.node);
        let Some(manager) = leader.and_then(|leader| leader.manages_at.clone()) else {
            // The leader copies this change. An election changes the directory again.
            self.copied = changed;
            return Ok(());
        };
        let origin = (view.cluster, self.node, manager);
        let Some(record) = snapshot(&self.stored, &engine.root, origin).await? else {
            return Ok(());
        };
        let put = COPY.put(Some(&record), Some(index))?;
        if self.store.compare_and_set(put).await? {
            self.copied = changed;
            self.report.set(facts::SWARM_COPY, record.digest);
        }
        Ok(())
    }
}

impl Round for CopyLoop {
    fn rest(&self) -> Duration {
        self.engine.latency().rest()
    }

    async fn wake(&mut self) {
        self.watch.changed().await;
    }

    async fn round(&mut self) -> RoundResult {
        if let Err(error) = self.work().await {
            let text = Chain(&error).to_string();
            // An engine that does not answer is reported elsewhere.
            if !matches!(error, CopyError::Engine(_)) && self.log.is_due(&text) {
                tracing::warn!("cannot store a snapshot of the Swarm's state: {text}");
            }
        }
        Ok(Next::OnTick)
    }
}
