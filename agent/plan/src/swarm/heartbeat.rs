//! Chooses the Swarm's dispatcher heartbeat. Swarm replaces the tasks of a node that has missed three heartbeats. In a
//! cluster of one node, that can only restart healthy containers after a pause.

use std::time::Duration;

const DOCKER_DEFAULT: Duration = Duration::from_secs(5);
/// The extra millisecond distinguishes this value from an operator's `1m`.
const SINGLE_NODE: Duration = Duration::from_millis(60_001);

/// The period to set, if any. `nodes` is the number of members or of Swarm nodes, whichever is larger.
pub fn new_period(present: Duration, nodes: usize) -> Option<Duration> {
    match (present, nodes) {
        (DOCKER_DEFAULT, 1) => Some(SINGLE_NODE),
        (SINGLE_NODE, 2..) => Some(DOCKER_DEFAULT),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_node_gets_a_long_heartbeat_and_an_operators_value_stays() {
        for (present, nodes, expected) in [
            (DOCKER_DEFAULT, 1, Some(SINGLE_NODE)),
            (SINGLE_NODE, 1, None),
            (SINGLE_NODE, 2, Some(DOCKER_DEFAULT)),
            (DOCKER_DEFAULT, 3, None),
            (Duration::from_secs(2), 1, None),
            (Duration::from_mins(1), 3, None),
        ] {
            assert_eq!(new_period(present, nodes), expected, "{present:?} {nodes}");
        }
    }
}
