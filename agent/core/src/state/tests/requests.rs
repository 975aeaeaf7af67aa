//! A request takes effect only once, however often it is retried (safety.md R8).

use super::super::test_harness::{TestState, create, init, put, put_if, session};
use crate::model::{BootId, LeaseEvent, NodeId, Op, Refusal, RemovalReason, Reply, RequestId};

fn request(number: u128, boot: u64, seq: u64, settled: u64) -> Option<RequestId> {
    Some(RequestId {
        node: NodeId::from_u128(number),
        boot: BootId(boot),
        seq,
        settled,
    })
}

#[test]
fn r8_a_retry_gets_the_same_reply() {
    let mut test = TestState::formed();
    let op = put_if("k", "v", 0);
    assert_eq!(
        test.asks(request(1, 1, 1, 0), op.clone()),
        Reply::Bool(true)
    );
    let first = test.state.kv().key_index("k");
    assert_eq!(
        test.asks(request(1, 1, 1, 0), op.clone()),
        Reply::Bool(true)
    );
    assert!(test.changed.is_empty());
    assert_eq!(test.state.kv().key_index("k"), first);
    assert_eq!(
        test.state.index(),
        test.index,
        "the log's index moves on all the same"
    );
    assert_eq!(
        test.asks(request(1, 1, 2, 0), op),
        Reply::Bool(false),
        "another request"
    );
}

#[test]
fn r8_a_retry_of_a_refused_request_is_refused_too() {
    let mut test = TestState::formed();
    let op = create(session(1, "ext", &[]));
    let refused = Reply::Refused(Refusal::MissingNode);
    assert_eq!(test.asks(request(1, 1, 1, 0), op.clone()), refused);
    test.does(super::super::test_harness::register(
        super::super::test_harness::node("ext", "192.0.2.1"),
        vec![],
        vec![],
    ));
    assert_eq!(test.asks(request(1, 1, 1, 0), op), refused);
    assert!(!test.has_session(1));
}

#[test]
fn r8_requests_of_different_processes_and_nodes_are_different() {
    let mut test = TestState::formed();
    for (number, boot) in [(1, 1), (1, 2), (2, 1)] {
        test.asks(
            request(number, boot, 1, 0),
            put("k", &format!("{number} {boot}")),
        );
        let entry = test.state.kv().get("k").unwrap();
        assert_eq!(entry.modify_index, test.index);
    }
}

#[test]
fn r8_a_late_copy_of_an_earlier_processs_request_has_no_effect() {
    let mut test = TestState::formed();
    test.asks(request(1, 1, 1, 0), put("k", "old"));
    test.lease(1, 2, LeaseEvent::Held);
    test.asks(request(1, 2, 1, 0), put("k", "new"));
    for boot in [1, 2] {
        test.asks(request(1, boot, 1, 0), put("k", "again"));
        assert!(test.changed.is_empty(), "boot {boot}");
    }
    assert_eq!(test.state.kv().get("k").unwrap().value, "new");
}

#[test]
fn r8_replies_to_settled_requests_are_dropped_and_late_copies_have_no_effect() {
    let mut test = TestState::formed();
    for seq in 1..=100 {
        test.asks(request(1, 1, seq, seq - 1), put("k", &seq.to_string()));
    }
    let size = |test: &TestState| postcard::to_vec(&test.state).unwrap().len();
    let before = size(&test);
    for seq in 101..=2_000 {
        test.asks(request(1, 1, seq, seq - 1), put("k", &seq.to_string()));
    }
    assert!(
        size(&test) < before + 100,
        "memory does not grow with settled requests"
    );
    let node = NodeId::from_u128(1);
    let seq = 50;
    assert_eq!(
        test.asks(request(1, 1, 50, 0), put("k", "stray")),
        Reply::Refused(Refusal::Settled { node, seq })
    );
    assert_eq!(test.state.kv().get("k").unwrap().value, "2000");
}

#[test]
fn r8_replies_are_stored_for_a_limited_number_of_processes() {
    let mut test = TestState::formed();
    let size = |test: &TestState| postcard::to_vec(&test.state).unwrap().len();
    let mut sizes = Vec::new();
    for boot in 1..=50 {
        test.asks(request(1, boot, 1, 0), put("k", "v"));
        sizes.push(size(&test));
    }
    assert!(
        sizes[49] <= sizes[9] + 40,
        "{} after {}",
        sizes[49],
        sizes[9]
    );
}

#[test]
fn r8_requests_of_a_removed_node_have_no_effect_and_its_replies_are_dropped() {
    let mut test = TestState::formed();
    for seq in 1..=1_000 {
        test.asks(request(2, 1, seq, 0), put("k", "v"));
    }
    let size = |test: &TestState| postcard::to_vec(&test.state).unwrap().len();
    let before = size(&test);
    let leave = || Op::MemberRemove(NodeId::from_u128(2), RemovalReason::Asked);
    assert_eq!(test.asks(request(2, 1, 1_001, 0), leave()), Reply::Done);
    assert!(size(&test) + 3_000 < before, "its replies are dropped");
    let fenced = Reply::Refused(Refusal::Fenced(NodeId::from_u128(2)));
    for seq in [1, 1_001, 1_002] {
        assert_eq!(test.asks(request(2, 1, seq, 0), put("k", "late")), fenced);
        assert!(test.changed.is_empty());
    }
}

#[test]
fn r8_replies_survive_a_snapshot() {
    let mut test = TestState::default();
    test.asks(request(1, 1, 1, 0), init(1));
    test.asks(request(1, 1, 2, 0), put_if("k", "v", 0));
    let bytes = postcard::to_vec(&test.state).unwrap();
    test.state = postcard::from_bytes(&bytes).unwrap();
    assert_eq!(
        test.asks(request(1, 1, 2, 0), put_if("k", "v", 0)),
        Reply::Bool(true)
    );
}
