//! Decides the steps that drain a node during a rolling upgrade.
//!
//! A service whose only running replicas are on the node is scaled up before the drain, so that it stays
//! available. Services with data on the node are not scaled up.

use std::collections::{BTreeMap, BTreeSet};

/// A replicated service with tasks on a node that is to be emptied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moving {
    pub name: String,
    pub replicas: u64,
    /// Its tasks that run, on all nodes.
    pub running: u64,
    /// Those on nodes that are being emptied.
    pub here: u64,
    /// Its data is on this node: it must not start elsewhere without it.
    pub has_data: bool,
}

impl Moving {
    /// Whether the drain would stop its last instances, and one more can start elsewhere.
    pub fn needs_replica(&self) -> bool {
        !self.has_data && self.running <= self.here
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// It is to take no new tasks.
    Pause,
    /// Remember how many replicas this service is to have again, before it gets one more.
    Remember(String, u64),
    /// Have it run so many.
    Scale(String, u64),
    /// The new instances are starting.
    Wait,
    /// Its tasks are to move.
    Drain,
    Done,
}

/// `more`: the services that have a replica more because of this node, and how many they are to have again.
/// `others`: those that have one because of another node.
pub fn next(
    availability: &str,
    moving: &[Moving],
    more: &BTreeMap<String, u64>,
    others: &BTreeSet<&str>,
) -> Next {
    match availability {
        "active" => return Next::Pause,
        _ if moving.is_empty() => return Next::Done,
        "drain" => return Next::Wait,
        _ => {}
    }
    let lacking = moving.iter().filter(|service| service.needs_replica());
    let mut waits = false;
    for service in lacking {
        match more.get(&service.name) {
            None if others.contains(service.name.as_str()) => {}
            None => return Next::Remember(service.name.clone(), service.replicas),
            Some(before) if service.replicas <= *before => {
                return Next::Scale(service.name.clone(), before + 1);
            }
            Some(_) => {}
        }
        waits = true;
    }
    if waits { Next::Wait } else { Next::Drain }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn web([replicas, running, here]: [u64; 3]) -> Moving {
        Moving {
            name: "web".to_owned(),
            replicas,
            running,
            here,
            has_data: false,
        }
    }

    #[test]
    fn a_node_is_drained_once_each_service_runs_elsewhere() {
        let remember = |replicas| Next::Remember("web".to_owned(), replicas);
        let scale = |replicas| Next::Scale("web".to_owned(), replicas);
        // Replicas, how many run, and how many of these here; 0: no task is here.
        for (case, availability, service, more, expected) in [
            ("it takes tasks", "active", [0, 0, 0], None, Next::Pause),
            ("it has none", "pause", [0, 0, 0], None, Next::Done),
            ("its only instance", "pause", [1, 1, 1], None, remember(1)),
            ("both", "pause", [2, 2, 2], None, remember(2)),
            ("one of two", "pause", [2, 2, 1], None, Next::Drain),
            ("the other one fails", "pause", [2, 1, 1], None, remember(2)),
            ("it was remembered", "pause", [1, 1, 1], Some(1), scale(2)),
            ("the second starts", "pause", [2, 1, 1], Some(1), Next::Wait),
            ("the second runs", "pause", [2, 2, 1], Some(1), Next::Drain),
            ("its tasks move", "drain", [2, 2, 1], Some(1), Next::Wait),
            ("all have moved", "drain", [0, 0, 0], Some(1), Next::Done),
        ] {
            let moving = [web(service)];
            let moving = if service[0] == 0 { &[][..] } else { &moving };
            let more = more.map(|before| ("web".to_owned(), before));
            let more = more.into_iter().collect();
            let next = next(availability, moving, &more, &BTreeSet::new());
            assert_eq!(next, expected, "{case}");
        }
    }

    #[test]
    fn data_stays_and_two_nodes_ask_for_one_instance() {
        let with_data = Moving {
            has_data: true,
            ..web([1, 1, 1])
        };
        let none = BTreeMap::new();
        let others = BTreeSet::from(["web"]);
        assert_eq!(
            next("pause", &[with_data], &none, &BTreeSet::new()),
            Next::Drain
        );
        // Another node that is emptied at the same time has asked for it already.
        assert_eq!(next("pause", &[web([2, 2, 2])], &none, &others), Next::Wait);
    }
}
