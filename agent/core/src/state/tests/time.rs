//! The cluster's time (safety.md R9).

use super::super::test_harness::{TestState, acquire, create, put, session};
use crate::model::{ClusterTime, Op, Reply, SessionId};

#[test]
fn r9_cluster_time_never_decreases() {
    let mut test = TestState::formed();
    test.time = 9_000;
    assert_eq!(test.does(Op::Tick), Reply::Done);
    assert!(test.changed.is_empty(), "a tick wakes no watcher");
    test.time = 3_000;
    test.does(put("k", "v"));
    assert_eq!(test.state.time(), ClusterTime(9_000));
}

#[test]
fn r9_a_lock_delay_is_measured_in_cluster_time_and_survives_a_change_of_leader() {
    let mut test = TestState::formed();
    test.time = 1_000;
    for number in [1, 2] {
        test.does(create(session(number, "n1", &[])));
    }
    test.does(acquire("lock", 1));
    test.does(Op::SessionDestroy(SessionId::from_u128(1)));
    let bytes = postcard::to_vec(&test.state).unwrap();
    test.state = postcard::from_bytes(&bytes).unwrap();
    // The next leader's first command carries the last applied time, whatever its own clock says.
    test.time = 0;
    assert_eq!(test.does(acquire("lock", 2)), Reply::Bool(false));
    assert_eq!(test.state.lock_delay("lock"), Some(ClusterTime(16_000)));
    test.time = 16_000;
    assert_eq!(test.does(acquire("lock", 2)), Reply::Bool(true));
    assert_eq!(test.state.lock_delay("lock"), None);
}
