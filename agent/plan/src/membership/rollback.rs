//! Decides about servers whose disks were rolled back, for example to a provider's snapshot (safety.md, R13).

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{ClusterTime, NodeId};
use swarmer_core::state::Record;

pub const SERVER_LOGS: Record<ServerLogs> = Record::new("server-logs");
/// A server that has not rejoined within this time no longer keeps the next one waiting.
const REJOINS_WITHIN: Duration = Duration::from_mins(2);
/// The labels of a node that has been unreachable for this long are saved for its next Swarm node.
const LABELS_SAVED_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerLogs {
    /// A committed Raft index that each server had on its disk when it last became unreachable.
    pub acknowledged: BTreeMap<NodeId, u64>,
    /// The server that was last allowed to rejoin, and when.
    pub rejoining: Option<(NodeId, ClusterTime)>,
}

/// What a leader with a quorum reports when a rolled-back server asks to rejoin.
pub struct RejoinRequest<'a> {
    pub node: NodeId,
    pub unreachable_for: Duration,
    pub voters: &'a [NodeId],
    /// Whether the other managers have a quorum. This is also true in a cluster without a Swarm.
    pub does_swarm_work: bool,
    pub now: ClusterTime,
}

impl ServerLogs {
    /// Returns whether the server may set its state aside now, and records that. A rejoin has ended when the
    /// server's previous ID has lost its vote.
    pub fn admit(&mut self, request: &RejoinRequest<'_>) -> bool {
        let is_taken = self.rejoining.is_some_and(|(other, since)| {
            other != request.node
                && request.voters.contains(&other)
                && request.now.since(since) < REJOINS_WITHIN
        });
        let is_admitted =
            !is_taken && request.does_swarm_work && request.unreachable_for >= LABELS_SAVED_AFTER;
        if is_admitted {
            self.rejoining = Some((request.node, request.now));
        }
        is_admitted
    }
}

/// Whether a log with the entry `leaders` cannot contain the `applied` entry. Both are a term and an index. Terms
/// never decrease along a log.
pub fn contradicts(applied: (u64, u64), leaders: (u64, u64)) -> bool {
    leaders.1 <= applied.1 && leaders.0 > applied.0
        || leaders.1 >= applied.1 && leaders.0 < applied.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r13_servers_rejoin_one_at_a_time_and_only_while_the_swarm_works() {
        let [first, second] = [1, 2].map(NodeId::from_u128);
        let both = [first, second];
        let mut logs = ServerLogs::default();
        let request = |node| RejoinRequest {
            node,
            unreachable_for: LABELS_SAVED_AFTER,
            voters: &both,
            does_swarm_work: true,
            now: ClusterTime::default(),
        };
        assert!(!logs.admit(&RejoinRequest {
            does_swarm_work: false,
            ..request(first)
        }));
        assert!(!logs.admit(&RejoinRequest {
            unreachable_for: Duration::ZERO,
            ..request(first)
        }));
        assert!(logs.admit(&request(first)));
        assert!(!logs.admit(&request(second)));
        assert!(
            logs.admit(&request(first)),
            "the first answer may have been lost"
        );
        assert!(logs.admit(&RejoinRequest {
            voters: &[second],
            ..request(second)
        }));
    }

    #[test]
    fn r13_only_an_entry_of_another_history_contradicts_an_applied_one() {
        for same_history in [(2, 9), (3, 9), (3, 10), (3, 11), (4, 11)] {
            assert!(!contradicts((3, 10), same_history), "{same_history:?}");
        }
        for other_history in [(4, 9), (4, 10), (2, 10), (2, 11)] {
            assert!(contradicts((3, 10), other_history), "{other_history:?}");
        }
    }
}
