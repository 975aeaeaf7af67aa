//! Detects servers whose disks were rolled back (safety.md, R13). Servers exchange how much of the Raft log each has
//! acknowledged. A server whose log is shorter than what it acknowledged was rolled back.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarmer_core::model::NodeId;
use swarmer_core::model::cluster_status::ServerRollback;
use swarmer_plan::membership::rollback::SERVER_LOGS;

use super::Recoveries;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct LogEvidence {
    acknowledged: BTreeMap<NodeId, u64>,
    /// The sender's own rollback.
    pub(super) rollback: Option<ServerRollback>,
}

impl Recoveries {
    /// Returns the index that each server has acknowledged, after updating `Store::rollbacks` from Raft and the state.
    pub(super) fn log_evidence(&self) -> LogEvidence {
        let Some(raft) = self.raft() else {
            return LogEvidence::default();
        };
        let rollbacks = &self.parts.store.rollbacks;
        let (state, applied) = self.parts.store.state_at();
        // Count only committed entries, because a later leader may remove the others.
        let matched = raft
            .view()
            .matched
            .into_iter()
            .map(|(node, index)| (node, index.min(applied)));
        let recorded = state.get(SERVER_LOGS).unwrap_or_default();
        for (node, index) in matched.chain(recorded.acknowledged) {
            rollbacks.acknowledge(node, index);
        }
        let servers = state.servers();
        LogEvidence {
            acknowledged: servers
                .map(|server| (server.id, rollbacks.acknowledged(server.id)))
                .collect(),
            rollback: rollbacks.own(),
        }
    }

    /// Notes the sender's rollback, or suspends this server if its own log lacks entries that it acknowledged. `sender`
    /// must be a server in this node's epoch.
    pub(super) async fn check_log(&self, sender: NodeId, evidence: LogEvidence) {
        let Some(raft) = self.raft() else { return };
        if let Some(rollback) = evidence.rollback {
            return self.parts.store.rollbacks.note_other(sender, rollback);
        }
        if let Some(acknowledged) = evidence.acknowledged.get(&raft.id())
            && let Ok((_, last)) = raft.last_entry().await
            && last < *acknowledged
        {
            raft.suspend(false, &format!("its Raft log ends at entry {last}, but it had acknowledged entry {acknowledged}"));
        }
    }

    /// The leader records its evidence about unreachable servers, which may return under another leader.
    pub(super) async fn record_log_evidence(&self) -> Option<bool> {
        let known = self.log_evidence().acknowledged;
        let state = self.parts.store.state();
        let is_away = |node: &NodeId| {
            state
                .member(*node)
                .is_some_and(|member| member.status.is_unreachable())
        };
        let (before, index) = SERVER_LOGS.read_or_default(&state).ok()?;
        let mut after = before.clone();
        after
            .acknowledged
            .extend(known.iter().filter(|(node, _)| is_away(node)));
        if after == before {
            return None;
        }
        after
            .acknowledged
            .retain(|node, _| known.contains_key(node));
        let put = SERVER_LOGS.put(Some(&after), Some(index)).ok()?;
        self.parts.store.compare_and_set(put).await.ok()
    }
}
