//! The three time-outs of a lease (safety.md L1, L2).

use super::super::test_harness::{TestState, check, create, own_node, register, session};
use crate::model::{
    BootId, CheckStatus, ClusterTime, LeaseEvent, MemberStatus, NodeId, Refusal, Reply, Topic,
};

/// Sessions 1 (on serfHealth), 2 (on `disk`) and 3 (on nothing), all on `n1`.
fn with_sessions() -> TestState {
    let mut test = TestState::formed();
    let disk = check("disk", "", CheckStatus::Passing);
    test.does(register(own_node(1, "n1"), vec![], vec![disk]));
    for (number, checks) in [(1, &["SERFHEALTH"][..]), (2, &["disk"]), (3, &[])] {
        assert_eq!(
            test.does(create(session(number, "n1", checks))),
            Reply::Done
        );
    }
    test
}

#[test]
fn l1_each_time_out_has_its_own_consequences() {
    use CheckStatus::{Critical, Passing};
    use LeaseEvent::{Failed, Held, Lapsed, Leaving, Silent};
    let table: [(&[LeaseEvent], MemberStatus, CheckStatus, bool); 9] = [
        (&[], MemberStatus::Alive, Passing, true),
        (&[Lapsed], MemberStatus::Lapsed, Critical, true),
        (&[Lapsed, Held], MemberStatus::Alive, Passing, true),
        (&[Lapsed, Silent], MemberStatus::Lapsed, Critical, false),
        (
            &[Lapsed, Silent, Failed],
            MemberStatus::Failed,
            Critical,
            false,
        ),
        (
            &[Lapsed, Silent, Failed, Lapsed],
            MemberStatus::Failed,
            Critical,
            false,
        ),
        (&[Failed, Held], MemberStatus::Alive, Passing, false),
        (&[Leaving], MemberStatus::Leaving, Critical, true),
        (&[Leaving, Held], MemberStatus::Leaving, Critical, true),
    ];
    for (events, status, health, bound_session) in table {
        let mut test = with_sessions();
        for event in events {
            assert_eq!(test.lease(1, 1, *event), Reply::Done);
        }
        assert_eq!(test.status(1), status, "{events:?}");
        assert_eq!(test.serf_health("n1"), health, "{events:?}");
        assert_eq!(test.has_session(1), bound_session, "{events:?}");
        assert!(test.has_session(2) && test.has_session(3), "{events:?}");
    }
}

#[test]
fn l1_a_lapsed_lease_wakes_watchers_of_the_node_and_its_services() {
    let mut test = with_sessions();
    test.time = 5_000;
    test.lease(1, 1, LeaseEvent::Lapsed);
    let expected = [
        Topic::Checks,
        Topic::Service("consul".to_owned()),
        Topic::Node("n1".to_owned()),
        Topic::Members,
        Topic::Events,
    ];
    assert_eq!(test.changed, expected);
    let row = test.state.member(NodeId::from_u128(1)).unwrap();
    assert_eq!(row.since, ClusterTime(5_000));
    let check = test.state.catalog().check("n1", "serfHealth").unwrap();
    assert_eq!(check.output, "Agent not live or unreachable");
    test.lease(1, 1, LeaseEvent::Lapsed);
    assert!(test.changed.is_empty(), "once more changes nothing");
}

#[test]
fn l1_an_event_about_another_process_is_ignored() {
    let mut test = with_sessions();
    test.lease(1, 2, LeaseEvent::Held);
    for event in [
        LeaseEvent::Lapsed,
        LeaseEvent::Silent,
        LeaseEvent::Failed,
        LeaseEvent::Leaving,
    ] {
        assert_eq!(test.lease(1, 1, event), Reply::Done);
        assert!(
            test.changed.is_empty(),
            "{event:?} of a process that is gone"
        );
    }
    assert_eq!(test.status(1), MemberStatus::Alive);
    assert!(test.has_session(1));
}

#[test]
fn l1_a_member_that_never_held_its_lease_can_fail() {
    let mut test = TestState::default();
    test.does(super::super::test_harness::init(1));
    test.lease(1, 0, LeaseEvent::Failed);
    assert_eq!(test.status(1), MemberStatus::Failed);
}

#[test]
fn l2_the_next_process_of_a_node_that_left_is_alive_again() {
    let mut test = with_sessions();
    test.lease(1, 1, LeaseEvent::Leaving);
    test.lease(1, 2, LeaseEvent::Held);
    assert_eq!(test.status(1), MemberStatus::Alive);
    let row = test.state.member(NodeId::from_u128(1)).unwrap();
    assert_eq!(row.boot, Some(BootId(2)));
    assert!((1..=3).all(|number| test.has_session(number)));
}

#[test]
fn a_lease_of_an_unknown_node_is_refused() {
    let mut test = TestState::formed();
    let unknown = NodeId::from_u128(9);
    assert_eq!(
        test.lease(9, 1, LeaseEvent::Held),
        Reply::Refused(Refusal::NotAMember(unknown))
    );
}
