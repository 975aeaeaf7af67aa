//! The leader's heartbeats. Unlike openraft's own, they are aligned to `clock::BEAT`, when the agents wake up anyway.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;

use super::Inner;
use crate::store::Store;
use swarmer_runtime::task::clock;

/// Sends heartbeats while this server leads, until Raft stops.
pub(super) async fn send(raft: Inner, store: Arc<Store>) {
    let mut server = raft.server_metrics();
    loop {
        let leads = server.borrow_watched().state.is_leader();
        let beating = async {
            while raft.trigger().heartbeat().await.is_ok() {
                tokio::time::sleep(clock::until_beat(clock::BEAT)).await;
                note_synced(&raft, &store);
            }
        };
        tokio::select! {
            () = beating, if leads => return,
            changed = server.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

/// Records how much of the committed log this leader has synced, for the heartbeats to report (R13). The followers
/// alone can commit entries, so the leader's disk may be far behind.
fn note_synced(raft: &Inner, store: &Store) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let progress = metrics.replication.as_ref();
    if let Some(Some(synced)) = progress.and_then(|progress| progress.get(&metrics.id))
        && let Some(applied) = &metrics.last_applied
    {
        let index = synced.index.min(applied.index);
        store.rollbacks.acknowledge(metrics.id, index);
    }
}
