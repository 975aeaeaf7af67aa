//! What this server knows about rolled-back disks (safety.md, R13). It is not replicated, because it also matters
//! without a quorum.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarmer_core::model::NodeId;
use swarmer_core::model::cluster_status::ServerRollback;
use swarmer_runtime::task::clock;

/// A rolled-back server is seen again every few seconds. It is forgotten after this long without being seen.
const REMEMBERED: Duration = Duration::from_secs(10);
/// The time within which a leader syncs a committed entry, unless its disk stalls. Followers can commit an entry before
/// the leader has synced it.
const LEADER_SYNCS_WITHIN: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Rollbacks {
    /// A committed Raft index that each server has had on its disk.
    acknowledged: Mutex<BTreeMap<NodeId, u64>>,
    /// A leader's commit index that is too recent to count as synced by that leader, and when the index arrived.
    recent_commit: Mutex<Option<(NodeId, u64, Instant)>>,
    own: Mutex<Option<ServerRollback>>,
    others: Mutex<BTreeMap<NodeId, (ServerRollback, Instant)>>,
}

impl Rollbacks {
    pub(crate) fn acknowledge(&self, node: NodeId, index: u64) {
        let mut all = self.acknowledged.lock();
        let known = all.entry(node).or_default();
        *known = index.max(*known);
    }

    pub(crate) fn acknowledged(&self, node: NodeId) -> u64 {
        self.acknowledged.lock().get(&node).copied().unwrap_or(0)
    }

    /// Notes the commit index of a leader before 0.6.0. Such a leader does not report what it has synced, so this index
    /// is the only evidence about its log.
    pub(crate) fn note_commit(&self, leader: NodeId, index: u64) {
        let mut recent = self.recent_commit.lock();
        recent.take_if(|(node, ..)| *node != leader);
        if let Some((_, synced, _)) = recent.take_if(|(.., at)| at.elapsed() >= LEADER_SYNCS_WITHIN)
        {
            self.acknowledge(leader, synced);
        }
        if recent.is_none() && index > self.acknowledged(leader) {
            *recent = Some((leader, index, clock::now()));
        }
    }

    /// This server's own rollback. While there is one, the server neither votes nor stores entries, and holds no lease.
    pub fn own(&self) -> Option<ServerRollback> {
        self.own.lock().clone()
    }

    pub(crate) fn set_own(&self, rollback: Option<ServerRollback>) {
        *self.own.lock() = rollback;
    }

    pub(crate) fn set_obstacle(&self, obstacle: Option<String>) {
        if let Some(own) = &mut *self.own.lock() {
            own.obstacle = obstacle;
        }
    }

    pub(crate) fn note_other(&self, node: NodeId, rollback: ServerRollback) {
        self.others.lock().insert(node, (rollback, clock::now()));
    }

    pub fn others(&self) -> BTreeMap<NodeId, ServerRollback> {
        let mut all = self.others.lock();
        all.retain(|_, (_, seen)| seen.elapsed() < REMEMBERED);
        all.iter()
            .map(|(node, (rollback, _))| (*node, rollback.clone()))
            .collect()
    }
}
