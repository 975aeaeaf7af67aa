//! Load balancing: chooses which of a service's tasks receives a request.
//!
//! Load balancing is round-robin over the tasks on all nodes. The caller tries the targets in the returned
//! order until one accepts the connection.

use std::net::SocketAddr;

use crate::routing_table::RoutingTable;
use swarmer_core::model::NodeId;

/// A destination for a request: a task on this node, or another node that has tasks of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Target {
    Here(SocketAddr),
    There(NodeId),
}

/// Returns the service's targets in the order in which to try them. Another node comes first in proportion
/// to its number of tasks, but is listed only once.
pub(crate) fn targets(view: &RoutingTable, service: &str, turn: usize) -> Vec<Target> {
    let here = view.instances.get(service).into_iter().flatten();
    let mut all: Vec<Target> = here.map(|address| Target::Here(*address)).collect();
    for (node, counts) in view.elsewhere.iter() {
        let count = counts.get(service).copied().unwrap_or_default();
        all.extend(std::iter::repeat_n(Target::There(*node), count));
    }
    if !all.is_empty() {
        let first = turn % all.len();
        all.rotate_left(first);
    }
    let mut once: Vec<Target> = Vec::with_capacity(all.len());
    for target in all {
        if !once.contains(&target) {
            once.push(target);
        }
    }
    once
}

/// Returns the service's tasks on this node in the order in which to try them, for a request that another
/// node has forwarded.
pub(crate) fn local_tasks(view: &RoutingTable, service: &str, turn: usize) -> Vec<SocketAddr> {
    let mut all = view.instances.get(service).cloned().unwrap_or_default();
    if let Some(first) = turn.checked_rem(all.len()) {
        all.rotate_left(first);
    }
    all
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn each_task_gets_its_turn_wherever_it_is() {
        let (here, there) = ("172.18.0.3:80".parse().unwrap(), NodeId::from_u128(2));
        let view = RoutingTable {
            instances: Arc::new([("web".to_owned(), vec![here])].into()),
            elsewhere: Arc::new([(there, [("web".to_owned(), 2)].into())].into()),
            ..RoutingTable::default()
        };
        let firsts: Vec<Target> = (0..6).map(|turn| targets(&view, "web", turn)[0]).collect();
        let at = |target| firsts.iter().filter(|one| **one == target).count();
        assert_eq!((at(Target::Here(here)), at(Target::There(there))), (2, 4));
        assert_eq!(targets(&view, "web", 1).len(), 2);
        assert!(targets(&view, "db", 1).is_empty());
    }

    #[test]
    fn forwarded_requests_rotate_over_local_tasks_only() {
        let [a, b] = ["172.18.0.3:80", "172.18.0.4:80"].map(|text| text.parse().unwrap());
        let remote = (NodeId::from_u128(2), [("web".to_owned(), 2)].into());
        let view = RoutingTable {
            instances: Arc::new([("web".to_owned(), vec![a, b])].into()),
            elsewhere: Arc::new([remote].into()),
            ..RoutingTable::default()
        };
        let orders = [0, 1, 2].map(|turn| local_tasks(&view, "web", turn));
        assert_eq!(orders, [[a, b], [b, a], [a, b]]);
        assert!(local_tasks(&view, "db", 1).is_empty());
    }
}
