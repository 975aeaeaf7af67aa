//! Joining and removing members, and who can have a name.

use super::super::test_harness::{
    TestState, create, init, join, lease, member, own_node, put, register, service, session,
};
use crate::model::{
    BootId, CheckStatus, LeaseEvent, Member, MemberStatus, NodeId, Op, Refusal, RemovalReason,
    Reply, Role, Topic,
};

fn refused(reply: &Reply) -> String {
    match reply {
        Reply::Refused(refusal) => refusal.to_string(),
        other => panic!("{other:?} is no refusal"),
    }
}

#[test]
fn commands_before_the_first_one_are_refused() {
    for op in [put("k", "v"), join(member(1, "n1", 1)), Op::Tick] {
        let mut test = TestState::default();
        assert_eq!(test.does(op), Reply::Refused(Refusal::NotInitialised));
        assert!(test.changed.is_empty());
    }
}

#[test]
fn founders_start_lapsed_and_the_cluster_is_initialised_once() {
    let mut test = TestState::default();
    assert_eq!(test.does(init(1)), Reply::Done);
    assert_eq!(test.status(1), MemberStatus::Lapsed);
    assert_eq!(test.serf_health("n1"), CheckStatus::Critical);
    let catalog = test.state.catalog();
    let servers = catalog.instances("consul");
    assert_eq!(servers.len(), 3);
    assert!(servers.iter().all(|one| one.service.port == 8300));
    let row = catalog.node("n1").unwrap();
    assert_eq!(
        row.tagged_addresses.get("lan_ipv4"),
        Some(&"10.0.0.1".to_owned())
    );
    let before = test.state.clone();
    assert_eq!(test.does(init(1)), Reply::Done);
    assert!(test.changed.is_empty(), "the same again changes nothing");
    assert_eq!(before.public().catalog(), test.state.catalog());
    assert!(matches!(
        test.does(init(2)),
        Reply::Refused(Refusal::OtherCluster { .. })
    ));
    assert_eq!(test.state.cluster(), before.cluster());
}

#[test]
fn t7_a_name_of_a_live_member_is_refused_with_the_holders_address() {
    let mut test = TestState::formed();
    let text = refused(&test.does(join(member(4, "n1", 4))));
    assert!(
        text.contains("n1 belongs to server") && text.contains("10.0.0.1"),
        "{text}"
    );
    assert!(test.changed.is_empty());
    test.lease(1, 1, LeaseEvent::Lapsed);
    let mut worker = member(4, "n1", 4);
    worker.role = Role::Worker;
    let text = refused(&test.does(join(worker)));
    assert!(
        text.contains("n1 belongs to server"),
        "another role never gets it: {text}"
    );
}

#[test]
fn t7_a_lapsed_members_name_can_be_taken_which_removes_and_fences_the_member() {
    for event in [LeaseEvent::Lapsed, LeaseEvent::Failed, LeaseEvent::Leaving] {
        let mut test = TestState::formed();
        test.does(register(
            own_node(1, "n1"),
            vec![service("web", "web", &[])],
            vec![],
        ));
        test.does(create(session(1, "n1", &[])));
        test.lease(1, 1, event);
        assert_eq!(
            test.does(join(member(4, "N1", 4))),
            Reply::Done,
            "{event:?}"
        );
        let old = NodeId::from_u128(1);
        let new = NodeId::from_u128(4);
        assert!(test.state.is_fenced(old) && test.state.member(old).is_none());
        assert_eq!(test.state.member_named("n1").unwrap().id, new);
        let catalog = test.state.catalog();
        assert!(catalog.instances("web").is_empty(), "it inherits nothing");
        assert_eq!(catalog.node("n1").unwrap().id, new);
        assert!(catalog.node_by_id(old).is_none() && !test.has_session(1));
        assert_eq!(test.serf_health("n1"), CheckStatus::Critical);
        assert_eq!(
            refused(&test.does(join(member(1, "n9", 1)))),
            Refusal::Fenced(old).to_string()
        );
        assert_eq!(
            test.does(lease(1, 1, LeaseEvent::Held)),
            Reply::Refused(Refusal::NotAMember(old))
        );
    }
}

#[test]
fn t7_an_id_with_another_key_or_role_is_refused() {
    let mut test = TestState::formed();
    test.lease(1, 1, LeaseEvent::Failed);
    let mut worker = member(1, "n1", 1);
    worker.role = Role::Worker;
    for joiner in [member(1, "n1", 9), worker] {
        assert!(matches!(
            test.does(join(joiner)),
            Reply::Refused(Refusal::NameTaken { .. })
        ));
        assert!(test.changed.is_empty());
    }
}

#[test]
fn l2_a_member_that_joins_again_keeps_its_lease_and_services() {
    let mut test = TestState::formed();
    test.does(register(
        own_node(1, "n1"),
        vec![service("web", "web", &[])],
        vec![],
    ));
    test.does(create(session(1, "n1", &["serfHealth"])));
    let moved = Member {
        address: "10.9.9.9".parse().unwrap(),
        version: "0.2.0".to_owned(),
        ..member(1, "n1", 1)
    };
    assert_eq!(test.does(join(moved)), Reply::Done);
    let row = test.state.member(NodeId::from_u128(1)).unwrap();
    assert_eq!(
        (row.version.as_str(), row.status),
        ("0.2.0", MemberStatus::Alive)
    );
    assert_eq!(row.boot, Some(BootId(1)));
    assert_eq!(test.state.catalog().node("n1").unwrap().address, "10.9.9.9");
    assert_eq!(test.state.catalog().instances("web").len(), 1);
    assert!(test.has_session(1) && test.woke(&Topic::Members));
    test.lease(1, 2, LeaseEvent::Held);
    assert!(
        test.has_session(1),
        "nor does its next process lose anything"
    );
    assert_eq!(test.state.catalog().instances("web").len(), 1);
}

#[test]
fn a_member_that_joins_under_another_name_is_gone_under_the_old_one() {
    let mut test = TestState::formed();
    test.does(create(session(1, "n1", &[])));
    assert_eq!(test.does(join(member(1, "web-1", 1))), Reply::Done);
    let state = &test.state;
    assert!(state.member_named("n1").is_none() && state.catalog().node("n1").is_none());
    assert_eq!(
        state.catalog().node("web-1").unwrap().id,
        NodeId::from_u128(1)
    );
    assert_eq!(
        test.serf_health("web-1"),
        CheckStatus::Passing,
        "its lease is the same"
    );
    assert!(!test.has_session(1));
    assert!(!test.state.is_fenced(NodeId::from_u128(1)));
}

#[test]
fn a_member_takes_over_the_node_that_was_registered_under_its_name() {
    let mut test = TestState::formed();
    test.does(register(
        super::super::test_harness::node("n4", "192.0.2.4"),
        vec![],
        vec![],
    ));
    assert_eq!(test.does(join(member(4, "n4", 4))), Reply::Done);
    let row = test.state.catalog().node("n4").unwrap();
    assert_eq!(
        (row.owner, row.address.as_str()),
        (Some(row.id), "10.0.0.4")
    );
}

#[test]
fn a_worker_has_no_consul_service_and_an_operator_is_no_member() {
    let mut test = TestState::formed();
    let mut joiner = member(4, "w1", 4);
    joiner.role = Role::Worker;
    test.does(join(joiner.clone()));
    assert_eq!(test.state.catalog().services_of("w1").count(), 0);
    joiner.id = NodeId::from_u128(5);
    joiner.role = Role::Operator;
    assert_eq!(
        test.does(join(joiner)),
        Reply::Refused(Refusal::NotAMember(NodeId::from_u128(5)))
    );
}

#[test]
fn removing_a_member_takes_its_rows_and_fences_its_id() {
    let mut test = TestState::formed();
    test.does(create(session(1, "n2", &[])));
    let two = NodeId::from_u128(2);
    assert_eq!(
        test.does(Op::MemberRemove(two, RemovalReason::Asked)),
        Reply::Done
    );
    assert!(test.state.member(two).is_none() && test.state.is_fenced(two));
    assert!(test.state.catalog().node("n2").is_none() && !test.has_session(1));
    assert_eq!(test.state.members_index(), test.index);
    for topic in [
        Topic::Members,
        Topic::Nodes,
        Topic::Services,
        Topic::Checks,
        Topic::Sessions,
    ] {
        assert!(test.woke(&topic), "{topic:?}");
    }
    assert_eq!(
        test.does(Op::MemberRemove(two, RemovalReason::Asked)),
        Reply::Done
    );
    assert!(test.changed.is_empty(), "once more changes nothing");
    let unknown = NodeId::from_u128(9);
    assert_eq!(
        test.does(Op::MemberRemove(unknown, RemovalReason::Asked)),
        Reply::Refused(Refusal::NotAMember(unknown))
    );
}

#[test]
fn t8_a_worker_never_gets_a_servers_address() {
    let mut test = TestState::formed();
    test.lease(1, 1, LeaseEvent::Failed);
    let at = |number, role, of: u128| Member {
        role,
        address: member(of, "x", 0).address,
        ..member(number, &format!("n{number}"), 9)
    };
    let text = refused(&test.does(join(at(4, Role::Worker, 1))));
    assert!(text.contains("10.0.0.1 belongs to server n1"), "{text}");
    // A server may take a worker's address, as happens when machines are given each other's addresses.
    assert_eq!(test.does(join(at(4, Role::Worker, 4))), Reply::Done);
    assert_eq!(test.does(join(at(5, Role::Server, 4))), Reply::Done);
}
