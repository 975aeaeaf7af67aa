//! This node's copy of the replicated state. Everything on the node reads it here, waits for its
//! changes here, and writes through it to the leader.
//!
//! On a server, Raft publishes the copy. A worker receives its copy from a server, with only the cluster, the members,
//! the elected roles and the catalog. To miss no change, subscribe before you read.

#[cfg(any(test, feature = "test-support"))]
pub mod test_leader;

pub mod report;

mod leader;
mod rollbacks;
mod watch;
mod watched_prefixes;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch as signal;

pub use leader::{
    Answer, Contact, HttpCall, HttpReply, Leader, LeaseView, NO_LEADER, Question, StatusReport,
    StoreError,
};

pub use rollbacks::Rollbacks;
pub use watch::{Watch, Watches};

use swarmer_core::model::{
    NewEvent, NodeId, Op, Reply, Requester, SlowServers, Topic, TxnOp, UnixMillis,
};
use swarmer_core::state::epoch::{Epoch, Recovery};
use swarmer_core::state::{Record, RecordError, State};

/// How long reads and writes wait for a leader (Consul's `rpc_hold_timeout`).
pub const HOLD: Duration = Duration::from_secs(7);

pub struct Store {
    published: RwLock<Arc<State>>,
    applied: signal::Sender<u64>,
    watches: Watches,
    leader: OnceLock<Arc<dyn Leader>>,
    member_tls: OnceLock<Arc<rustls::ClientConfig>>,
    replica: bool,
    /// The newest recovery that this node has followed.
    recovery: signal::Sender<Option<Arc<Recovery>>>,
    removal: RwLock<Option<String>>,
    pub rollbacks: Rollbacks,
    pub latencies: Mutex<Latencies>,
}

/// What this node has last measured.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    /// The round-trip time to each other server that answers, by name.
    pub round_trips: BTreeMap<String, Duration>,
    /// When each server that does not answer last did, by name.
    pub unanswered: BTreeMap<String, UnixMillis>,
    /// When the measurement began.
    pub measured: Option<UnixMillis>,
    /// On a server: the number of the Raft log's fsyncs, and their total duration.
    pub fsyncs: Option<(u64, Duration)>,
    pub slow_servers: Option<SlowServers>,
}

impl Store {
    /// An empty copy. `replica`: this node is a server and holds all of the state.
    pub fn new(replica: bool) -> Arc<Self> {
        Arc::new(Self {
            published: RwLock::default(),
            applied: signal::Sender::new(0),
            watches: Watches::default(),
            leader: OnceLock::new(),
            member_tls: OnceLock::new(),
            replica,
            recovery: signal::Sender::new(None),
            removal: RwLock::default(),
            rollbacks: Rollbacks::default(),
            latencies: Mutex::default(),
        })
    }

    /// Called once, when the client to the leader exists.
    pub fn connect(&self, leader: Arc<dyn Leader>) {
        let _ = self.leader.set(leader);
    }

    /// Called once on a server, with the TLS configuration for RPC to any member.
    pub fn connect_members(&self, tls: Arc<rustls::ClientConfig>) {
        let _ = self.member_tls.set(tls);
    }

    /// The TLS configuration for RPC to any member. Only servers have one.
    pub fn member_tls(&self) -> Option<&Arc<rustls::ClientConfig>> {
        self.member_tls.get()
    }

    /// The newest recovery that this node has followed. The state may still be that of an earlier epoch.
    pub fn recovery(&self) -> Option<Arc<Recovery>> {
        self.recovery.borrow().clone()
    }

    pub fn is_rehearsal(&self) -> bool {
        self.recovery()
            .is_some_and(|recovery| recovery.is_rehearsal())
    }

    pub fn epoch(&self) -> Epoch {
        self.recovery().map_or_default(|recovery| recovery.epoch)
    }

    /// Whether this node has followed a recovery, and has not received the recovered state yet.
    pub fn is_before_epoch(&self) -> bool {
        self.state().index() < self.epoch().first_index()
    }

    /// Whether a recovery has removed this server.
    pub fn is_former(&self, node: NodeId) -> bool {
        self.recovery()
            .is_some_and(|recovery| recovery.former.contains_key(&node))
    }

    /// Returns `Some` once a server has reported this node's removal, with the reason why the node does not join again.
    /// The reason is empty while it is unknown. A removed node's copy of the state never shows the removal.
    pub fn removal(&self) -> Option<String> {
        self.removal.read().clone()
    }

    /// Records that this node was removed. An empty reason does not replace a known one.
    pub(crate) fn note_removal(&self, reason: &str) {
        let mut removal = self.removal.write();
        if removal.is_none() || !reason.is_empty() {
            *removal = Some(reason.to_owned());
        }
    }

    pub(crate) fn enter_epoch(&self, recovery: Recovery) {
        self.recovery.send_replace(Some(Arc::new(recovery)));
    }

    /// Returns when this node has entered a later epoch than the one at the time of the call.
    pub fn epoch_ended(&self) -> impl Future<Output = ()> + use<> {
        let mut changes = self.recovery.subscribe();
        async move {
            if changes.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Whether this is a server's copy, with all of the state.
    pub fn is_replica(&self) -> bool {
        self.replica
    }

    /// The current copy of the state. The returned value never changes; later copies replace it.
    pub fn state(&self) -> Arc<State> {
        Arc::clone(&self.published.read())
    }

    /// A function that returns the current copy, for crates that do not know the store.
    pub fn state_source(self: &Arc<Self>) -> Arc<dyn Fn() -> Arc<State> + Send + Sync> {
        let store = Arc::clone(self);
        Arc::new(move || store.state())
    }

    /// The copy, and the raft index that it has reached.
    pub fn state_at(&self) -> (Arc<State>, u64) {
        let published = self.published.read();
        (Arc::clone(&published), *self.applied.borrow())
    }

    /// Advances the applied index to `index`, when no entry up to there has changed this copy.
    pub fn advance(&self, index: u64) {
        self.applied.send_if_modified(|now| {
            let later = index > *now;
            *now = index.max(*now);
            later
        });
    }

    /// Waits for changes of any of `topics`. Subscribe first, read afterwards.
    pub fn watch(&self, topics: Vec<Topic>) -> Watch {
        self.watches.subscribe(topics)
    }

    /// Publishes a newer copy, which has reached raft index `index`, and wakes whoever waits for
    /// these changes.
    pub fn publish(&self, state: State, index: u64, changed: &[Topic]) {
        *self.published.write() = Arc::new(state);
        self.applied.send_replace(index);
        self.watches.wake(changed);
    }

    /// Publishes a copy from a snapshot, and wakes all waiters.
    pub fn replace(&self, state: State, index: u64) {
        *self.published.write() = Arc::new(state);
        self.applied.send_replace(index);
        self.watches.wake_all();
    }

    /// Waits until the copy has reached `index`.
    pub async fn reached(&self, index: u64) {
        let mut applied = self.applied.subscribe();
        // The sender lives in self, so this can't fail while we hold a reference.
        let _ = applied.wait_for(|now| *now >= index).await;
    }

    /// Changes the state through the leader. When it returns a reply, a quorum has the change on
    /// disk, and this node's copy has it too, so clients read their own writes.
    pub async fn write(&self, op: Op) -> Result<Reply, StoreError> {
        self.write_for(Requester::Agent, op).await
    }

    /// Like [`Self::write`], on behalf of somebody else.
    pub async fn write_for(&self, requester: Requester, op: Op) -> Result<Reply, StoreError> {
        let copied_here = self.replica || !is_hidden_from_workers(&op);
        let (reply, index) = self.leader()?.write(requester, op).await?;
        if !copied_here {
            return Ok(reply);
        }
        if tokio::time::timeout(HOLD, self.reached(index))
            .await
            .is_err()
        {
            tracing::warn!(
                index,
                "the write is committed, but this node has not applied it yet"
            );
        }
        Ok(reply)
    }

    /// Writes a compare-and-set operation, and returns whether it was applied.
    pub async fn compare_and_set(&self, op: Op) -> Result<bool, StoreError> {
        Ok(self.write(op).await? == Reply::Bool(true))
    }

    /// Edits a record and returns its new value. Starts again if another writer changes it meanwhile.
    pub async fn update<T, E>(
        &self,
        record: Record<T>,
        mut edit: impl FnMut(&mut T) -> Result<(), E>,
    ) -> Result<T, E>
    where
        T: Serialize + DeserializeOwned + Default + Clone + PartialEq,
        E: From<StoreError> + From<RecordError>,
    {
        loop {
            self.linearize().await?;
            let (before, index) = record.read_or_default(&self.state())?;
            let mut after = before.clone();
            edit(&mut after)?;
            if after == before {
                return Ok(after);
            }
            let put = record.put(Some(&after), Some(index))?;
            if self.compare_and_set(put).await? {
                return Ok(after);
            }
        }
    }

    /// Records an event. A failure is only logged, because the event describes something that has already happened.
    pub async fn add_event(&self, requester: Requester, event: NewEvent) {
        let what = event.what.clone();
        if let Err(error) = self.write_for(requester, Op::Event(event.into())).await {
            tracing::warn!(what, %error, "cannot record a cluster event");
        }
    }

    /// Returns once [`Self::state`] has every write that was acknowledged before this call
    /// (ReadIndex, section 6.4 of the Raft dissertation). Servers only; workers forward the whole
    /// request.
    pub async fn linearize(&self) -> Result<(), StoreError> {
        let index = self.leader()?.read_index().await?;
        tokio::time::timeout(HOLD, self.reached(index))
            .await
            .map_err(|_| StoreError::Behind {
                wanted: index,
                have: *self.applied.borrow(),
            })
    }

    pub fn leader(&self) -> Result<&Arc<dyn Leader>, StoreError> {
        self.leader.get().ok_or(StoreError::NoLeader)
    }

    /// The leader, and when it was last heard from.
    pub fn contact(&self) -> Contact {
        self.leader
            .get()
            .map_or_else(Contact::default, |leader| leader.contact())
    }
}

/// Whether `op` changes only data that workers lack, such as keys and sessions. A worker need not wait for it.
fn is_hidden_from_workers(op: &Op) -> bool {
    match op {
        Op::Kv(_) | Op::SessionCreate(_) | Op::SessionDestroy(_) | Op::SessionsExpire(_) => true,
        Op::UserEvent(_) => true,
        Op::Txn(ops) => ops
            .iter()
            .all(|op| op.is_read() || matches!(op, TxnOp::Write(_))),
        _ => false,
    }
}
