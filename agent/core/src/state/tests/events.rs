//! The cluster events that `swarmer why` shows.

use super::super::test_harness::{TestState, create, join, member, put, session};
use crate::model::{
    Author, BootId, Change, Event, LeaseEvent, NewEvent, NodeId, Op, Operator, RemovalReason,
    Reply, RequestId, Requester, Role, Subject, TokenId, TokenRow, Topic,
};

fn report(subject: Subject, what: &str) -> Op {
    Op::Event(Box::new(NewEvent {
        subject,
        what: what.to_owned(),
        seen: String::new(),
        cause: None,
    }))
}

fn token(number: u8, role: Role, description: &str) -> Op {
    Op::TokenPut(Box::new(TokenRow {
        id: TokenId([number; 8]),
        role,
        description: description.to_owned(),
        created: crate::model::ClusterTime(0),
        sealed_proof_key: Vec::new(),
        wrapped_data_key: None,
    }))
}

/// A request that node 1 received.
fn request(seq: u64) -> Option<RequestId> {
    Some(RequestId {
        node: NodeId::from_u128(1),
        boot: BootId(1),
        seq,
        settled: 0,
    })
}

impl TestState {
    fn events(&self) -> Vec<&Event> {
        self.state.events().iter().map(|event| &**event).collect()
    }

    fn texts_about(&self, about: &str) -> Vec<String> {
        let events = self.state.events().about(about);
        events.iter().map(|event| event.summary().what).collect()
    }
}

#[test]
fn an_outage_is_one_chain_until_the_node_is_back() {
    let mut test = TestState::formed();
    assert!(test.events().is_empty(), "a new cluster has no history");
    test.does(create(session(1, "n3", &["serfHealth"])));
    test.lease(3, 1, LeaseEvent::Lapsed);
    assert!(test.woke(&Topic::Events));
    let first = test.index;
    test.lease(3, 1, LeaseEvent::Lapsed);
    assert!(!test.woke(&Topic::Events), "nothing new happened");
    for event in [LeaseEvent::Silent, LeaseEvent::Silent, LeaseEvent::Failed] {
        test.lease(3, 1, event);
    }
    test.lease(2, 1, LeaseEvent::Lapsed);
    test.lease(3, 2, LeaseEvent::Held);
    let expected = [
        "n3 is unreachable",
        "n3 lost 1 of its sessions",
        "n3 is still unreachable",
        "n3 is back",
    ];
    assert_eq!(test.texts_about("N3"), expected);
    let causes: Vec<_> = test.events().iter().map(|event| event.cause).collect();
    let steps = [None, Some(first), Some(first + 2), None, Some(first + 4)];
    assert_eq!(causes, steps);
    test.lease(3, 3, LeaseEvent::Held);
    let last = test.events().pop().unwrap();
    assert_eq!((&last.change, last.cause), (&Change::Restarted, None));
}

#[test]
fn members_come_and_go_for_a_reason() {
    let mut test = TestState::formed();
    test.does(join(member(4, "n4", 4)));
    test.does(join(member(4, "n4", 4)));
    let mut moved = member(4, "n4", 4);
    moved.address = [10, 0, 0, 44].into();
    test.does(join(moved));
    let mut next = member(5, "n4", 5);
    next.address = [10, 0, 0, 45].into();
    test.does(join(next));
    let why = RemovalReason::MachineTerminated;
    test.does(Op::MemberRemove(NodeId::from_u128(5), why));
    test.does(Op::MemberRemove(NodeId::from_u128(5), why));
    let seen: Vec<_> = test.events().iter().map(|event| event.summary()).collect();
    let seen: Vec<_> = seen.iter().map(|event| event.seen.as_str()).collect();
    let expected = [
        "a server at 10.0.0.4",
        "its previous address was 10.0.0.4",
        "a server at 10.0.0.45, replacing an unreachable node of the same name",
        "the cloud provider reports its machine as terminated",
    ];
    assert_eq!(seen, expected);
}

#[test]
fn an_operator_is_named_by_their_token() {
    let mut test = TestState::formed();
    test.does(token(7, Role::Operator, "anna"));
    test.does(token(8, Role::Operator, ""));
    let mut authors = Vec::new();
    for (seq, operator) in (1..).zip([
        Operator::Root,
        Operator::Token(TokenId([7; 8])),
        Operator::Token(TokenId([8; 8])),
    ]) {
        test.requester = Requester::Operator(operator);
        test.asks(request(seq), Op::SetExpect(5));
        authors.push(test.events().pop().unwrap().summary().by);
    }
    let expected = [
        "root on n1",
        "anna, through n1",
        "operator 0808080808080808, through n1",
    ];
    assert_eq!(authors, expected);
    test.requester = Requester::Agent;
    let refused = test.asks(request(4), Op::TokenRevoke(TokenId([9; 8])));
    assert!(matches!(refused, Reply::Refused(_)));
    test.asks(request(5), put("a", "v"));
    assert_eq!(
        test.events().len(),
        5,
        "neither refusals nor keys are events"
    );
    test.asks(request(6), report(Subject::Cluster, "x"));
    let by = &test.events().pop().unwrap().by;
    assert_eq!(by, &Author::Agent("n1".to_owned()));
}

#[test]
fn events_are_bounded_in_number_and_size_and_none_crowds_out_the_others() {
    let mut test = TestState::formed();
    let about = |number: usize| Subject::Service(format!("s{}", number % 100));
    test.does(report(Subject::Node("n1".to_owned()), "the first"));
    for number in 0..600 {
        test.does(report(Subject::Refused(format!("x{number}")), "refused"));
        test.lease(2, number, LeaseEvent::Held);
    }
    assert_eq!(test.events().len(), 1001);
    assert_eq!(test.texts_about("n1"), ["the first"]);
    for number in 0..6000 {
        test.does(report(about(number), &"ä".repeat(1000)));
    }
    let events = test.events();
    assert_eq!(events.len(), 5000);
    assert!(events.windows(2).all(|two| two[0].index < two[1].index));
    assert_eq!(events.last().unwrap().index, test.state.events().index());
    assert_eq!(events.last().unwrap().summary().what.len(), 384);
    let size = postcard::to_vec(test.state.events()).unwrap().len();
    assert!(size < 5 << 20, "{size} bytes");
}
