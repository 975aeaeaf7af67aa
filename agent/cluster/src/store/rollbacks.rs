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

#[derive(Default)]
pub struct Rollbacks {
    /// A committed Raft index that each server has had on its disk.
    acknowledged: Mutex<BTreeMap<NodeId, u64>>,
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
