//! The leader's heartbeats. Unlike those of openraft's own timer, they fall on the beat on which the agents wake up
//! anyway.

use openraft::async_runtime::WatchReceiver as _;

use super::Inner;
use swarmer_runtime::task::clock;

/// Ends with raft.
pub(super) async fn send(raft: Inner) {
    let mut server = raft.server_metrics();
    loop {
        let leads = server.borrow_watched().state.is_leader();
        let beating = async {
            while raft.trigger().heartbeat().await.is_ok() {
                tokio::time::sleep(clock::until_beat(clock::BEAT)).await;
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
