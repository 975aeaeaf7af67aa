//! A leader that stops first transfers its leadership, which saves the cluster an election timeout (R4).

use openraft::async_runtime::WatchReceiver as _;

use super::{Raft, elections};
use swarmer_core::model::NodeId;
use swarmer_runtime::task::clock;

impl Raft {
    /// Transfers the leadership, if this server has it.
    pub async fn step_down(&self) {
        let Some(next) = self.successor() else {
            return;
        };
        if !self.is_leader() || self.transfer_leader(next).await.is_err() {
            return;
        }
        let mut watch = self.watch();
        let transferred = async {
            while self.is_leader() {
                self.changed(&mut watch).await;
            }
        };
        // After the lease, the followers elect a leader by themselves.
        let lease = clock::scaled(elections::LEADER_LEASE);
        if tokio::time::timeout(lease, transferred).await.is_ok() {
            let name = self.store.state().name_of(next);
            tracing::info!(to = name, "transferred the leadership");
        }
    }

    /// The other voter with the most complete log. In an idle cluster, a server that is down has a complete log too,
    /// so the latest response decides among equals.
    pub(super) fn successor(&self) -> Option<NodeId> {
        let view = self.view();
        let metrics = self.inner.metrics();
        let responses = metrics.borrow_watched().heartbeat.clone()?;
        let others = view.voters.into_iter().filter(|id| *id != self.id);
        others.max_by_key(|id| {
            let responded = responses.get(id).copied().flatten();
            (view.matched.get(id).copied(), responded.map(|at| *at))
        })
    }
}
