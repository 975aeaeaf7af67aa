//! The leader's heartbeats. openraft's own timer wakes a server five times for each, to see whether an election
//! is due. A leader starts none, so that timer is off while it leads.

use openraft::async_runtime::WatchReceiver as _;

use super::Inner;
use swarmer_runtime::task::clock;

/// Ends with raft.
pub(super) async fn send(raft: Inner) {
    let mut server = raft.server_metrics();
    loop {
        let leads = server.borrow_watched().state.is_leader();
        raft.runtime_config().tick(!leads);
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
