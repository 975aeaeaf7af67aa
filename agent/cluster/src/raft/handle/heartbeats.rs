//! The leader's heartbeats. Unlike openraft's own, they are aligned to `clock::BEAT`, when the agents wake up anyway.

use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;

use super::Inner;
use crate::store::Store;
use swarmer_runtime::task::clock;

/// How long a leader waits for a quorum before it pauses. An answer can take a round trip and two
/// fsyncs in a row, so the lease, after which openraft's own pauses would begin, is too short for slow disks.
const PATIENCE: Duration = Duration::from_millis(2400);
/// The length of each pause, which must let a follower's election timer expire, and of the time between two pauses.
const PAUSE: Duration = Duration::from_millis(1600);

/// Sends heartbeats while this server leads, until Raft stops. `paused` tells linearizable reads to send none either.
pub(super) async fn send(raft: Inner, store: Arc<Store>, paused: watch::Sender<bool>) {
    let mut server = raft.server_metrics();
    loop {
        let leads = server.borrow_watched().state.is_leader();
        let beating = async {
            let begun = clock::now();
            loop {
                let must_pause = must_pause(quorum_age(&raft).unwrap_or_else(|| begun.elapsed()));
                paused.send_replace(must_pause);
                if !must_pause && raft.trigger().heartbeat().await.is_err() {
                    return;
                }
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
        paused.send_replace(false);
    }
}

/// A follower that hears its leader votes for nobody else, so a leader without a quorum pauses and sends in turn (R4).
fn must_pause(quorum_age: Duration) -> bool {
    let overdue = quorum_age.checked_sub(clock::scaled(PATIENCE));
    overdue
        .is_some_and(|time| (time.as_millis() / clock::scaled(PAUSE).as_millis()).is_multiple_of(2))
}

/// How long ago this leader sent the last message that a quorum has answered.
pub(super) fn quorum_age(raft: &Inner) -> Option<Duration> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    // A single voter is a quorum by itself, and openraft counts only its writes as acknowledged.
    let mut voters = metrics.membership_config.membership().voter_ids();
    if voters.all(|voter| voter == metrics.id) {
        return Some(Duration::ZERO);
    }
    metrics.last_quorum_acked.map(|at| at.elapsed())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r4_a_leader_outwaits_slow_disks_and_then_pauses_and_sends_in_turn() {
        for (millis, is_paused) in [
            (0, false),
            // Two fsyncs of 500 ms, a round trip of 250 ms, and the time until the next heartbeat.
            (1350, false),
            (2399, false),
            (2400, true),
            (3999, true),
            (4000, false),
            (5600, true),
        ] {
            assert_eq!(must_pause(Duration::from_millis(millis)), is_paused);
        }
        assert_eq!(super::super::config().quorum_loss_probe_interval, None);
    }
}
