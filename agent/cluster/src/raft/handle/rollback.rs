//! Takes a server out of Raft when a disk was rolled back (safety.md, R13).

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::AppendEntriesRequest;
use openraft::vote::RaftLeaderId as _;
use swarmer_core::model::cluster_status::ServerRollback;
use swarmer_plan::membership::rollback::contradicts;

use super::Raft;
use crate::raft::types::TypeConfig;

impl Raft {
    pub(crate) fn is_suspended(&self) -> bool {
        self.store.rollbacks.own().is_some()
    }

    pub(crate) fn suspend(&self, has_diverged: bool, evidence: &str) {
        if !self.is_suspended() {
            tracing::error!("this server stops voting, because a disk was rolled back: {evidence}");
            let rollback = ServerRollback {
                is_suspended: true,
                has_diverged,
                obstacle: None,
            };
            self.store.rollbacks.set_own(Some(rollback));
            self.allow_elections(false);
        }
    }

    /// Checks a request of the current leader. openraft assumes that committed entries match, and would apply the
    /// entries of another history on top of them. `synced` is the committed index that the leader has on its disk.
    pub(crate) fn check_history(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        synced: Option<u64>,
    ) {
        let leader = *request.vote.leader_id().node_id();
        if let Some(synced) = synced {
            self.store.rollbacks.acknowledge(leader, synced);
        }
        let Some(applied) = self.inner.metrics().borrow_watched().last_applied else {
            return;
        };
        let applied = (applied.leader_id.term(), applied.index);
        let entries = request.entries.iter().map(|entry| &entry.log_id);
        let mut ids = request.prev_log_id.iter().chain(entries);
        // A newer leader may have taken over since the caller compared the terms.
        let is_current = request.vote.leader_id().term() >= applied.0;
        if is_current && ids.any(|id| contradicts(applied, (id.leader_id.term(), id.index))) {
            self.suspend(
                true,
                &format!("the leader lacks the committed Raft entry {}", applied.1),
            );
        }
    }
}
