//! The list of servers on a node without Raft, and the order in which the node tries them.

use std::net::SocketAddr;
use std::time::Instant;

use crate::peers::messages::ServerList;
use swarmer_core::model::NodeId;

pub(super) struct Servers {
    me: NodeId,
    pub(super) list: ServerList,
    pub(super) preferred: Option<NodeId>,
    pub(super) heard: Option<Instant>,
}

impl Servers {
    pub(super) fn new(me: NodeId) -> Self {
        Self {
            me,
            list: ServerList::default(),
            preferred: None,
            heard: None,
        }
    }

    pub(super) fn set(&mut self, list: ServerList) {
        self.preferred = self.preferred.filter(|id| list.servers.contains_key(id));
        self.list = list;
    }

    /// Returns the servers, the preferred one first. Each node has its own order (rendezvous hashing), so workers
    /// spread over all servers, and the workers of a lost server spread over the remaining ones.
    pub(super) fn candidates(&self) -> Vec<(NodeId, SocketAddr)> {
        let mut all: Vec<_> = self.list.servers.clone().into_iter().collect();
        all.sort_by_key(|(id, _)| (Some(*id) != self.preferred, self.rank(*id)));
        all
    }

    /// Prefers the server after `node`, unless another one is preferred already.
    pub(super) fn avoid(&mut self, node: NodeId) {
        if self.preferred.is_none_or(|preferred| preferred == node) {
            let all = self.list.servers.keys().copied();
            let after = self.rank(node);
            self.preferred = all.min_by_key(|id| (self.rank(*id) <= after, self.rank(*id)));
        }
    }

    fn rank(&self, server: NodeId) -> u128 {
        let pair = [*self.me.0.as_bytes(), *server.0.as_bytes()];
        twox_hash::XxHash3_128::oneshot(pair.as_flattened())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    fn worker(number: u128) -> Servers {
        let address = SocketAddr::from(([192, 0, 2, 1], 8300));
        let mut worker = Servers::new(NodeId::from_u128(100 + number));
        worker.set(ServerList {
            leader: Some(NodeId::from_u128(1)),
            servers: (1..=3).map(|id| (NodeId::from_u128(id), address)).collect(),
        });
        worker
    }

    fn used(worker: &Servers) -> NodeId {
        worker.candidates()[0].0
    }

    fn shares(workers: &[Servers]) -> Vec<usize> {
        let mut counts = BTreeMap::new();
        for worker in workers {
            *counts.entry(used(worker)).or_default() += 1;
        }
        let percent = |count: usize| count * 100 / workers.len();
        counts.into_values().map(percent).collect()
    }

    #[test]
    fn workers_spread_over_all_servers_and_then_over_those_that_are_left() {
        let mut workers: Vec<Servers> = (0..3000).map(worker).collect();
        let all = shares(&workers);
        assert!(matches!(all[..], [30..=36, 30..=36, 30..=36]), "{all:?}");
        let lost = NodeId::from_u128(2);
        workers.retain(|worker| used(worker) == lost);
        workers.iter_mut().for_each(|worker| worker.avoid(lost));
        let left = shares(&workers);
        assert!(matches!(left[..], [45..=55, 45..=55]), "{left:?}");
    }

    #[test]
    fn a_worker_tries_every_server_in_turn_and_keeps_one_that_works() {
        for mut worker in (0..20).map(worker) {
            let first = used(&worker);
            let mut tried = BTreeSet::new();
            while tried.insert(used(&worker)) {
                worker.avoid(used(&worker));
            }
            assert_eq!((tried.len(), used(&worker)), (3, first));
            worker.avoid(first);
            let second = used(&worker);
            // The worker has one stream for its lease and one for the state, and both report the failure.
            worker.avoid(first);
            assert_eq!(used(&worker), second);
        }
    }
}
