//! Storage limits: which commands a full state refuses, and which it always accepts.

use bytes::Bytes;
use proptest::prelude::*;

use super::super::test_harness::{
    TestState, acquire, check, create, delete, deregister, node, own_node, put, register, service,
    session, update,
};
use super::random_ops::{quiet, script};
use crate::model::{Amount, Amounts, CheckStatus, KvOp, Op, Refusal, Reply, Resource, SessionId};
use crate::state::State;
use crate::state::limits::{of_check, of_entry, of_node, of_service, of_session};

fn limit(resource: Resource, number: u64, bytes: u64) -> Op {
    Op::SetLimit(resource, Amount { number, bytes })
}

fn is_full(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(Refusal::Full { .. }))
}

/// Two keys, one locked; a session; an external node with a service and a check.
fn filled() -> TestState {
    let mut test = TestState::formed();
    test.does(create(session(1, "n1", &[])));
    test.does(put("a", "value"));
    test.does(acquire("locked", 1));
    let web = service("web", "web", &[]);
    let up = check("up", "web", CheckStatus::Passing);
    test.does(register(node("ext", "192.0.2.1"), vec![web], vec![up]));
    test
}

#[test]
fn a_full_state_takes_nothing_more_and_lets_everything_go() {
    let mut test = filled();
    for resource in Resource::ALL {
        test.does(limit(resource, 1, 1));
    }
    let long = "x".repeat(100);
    for (what, op) in [
        ("a key", put("b", "")),
        ("a longer value", put("a", &long)),
        ("a lock on a new key", acquire("c", 1)),
        ("a session", create(session(2, "n1", &[]))),
        ("a node", register(node("new", "192.0.2.2"), vec![], vec![])),
        (
            "a service",
            register(
                node("ext", "192.0.2.1"),
                vec![service("db", "db", &[])],
                vec![],
            ),
        ),
        (
            "a check",
            register(
                node("ext", "192.0.2.1"),
                vec![],
                vec![check("more", "", CheckStatus::Passing)],
            ),
        ),
    ] {
        let before = test.state.stored();
        let reply = test.does(op);
        assert!(is_full(&reply), "{what}: {reply:?}");
        assert_eq!(test.state.stored(), before, "{what}");
    }
    let unlock = Op::Kv(KvOp::Release {
        key: "locked".to_owned(),
        value: Bytes::from_static(b"free"),
        flags: 0,
        session: SessionId::from_u128(1),
    });
    let own = register(
        own_node(1, "n1"),
        vec![service("own", "own", &[&long])],
        vec![check("own", "own", CheckStatus::Passing)],
    );
    for (what, op) in [
        ("an equal value", put("a", "value")),
        ("a shorter value", put("a", "v")),
        ("an unlock", unlock),
        ("an agent's own rows", own),
        (
            "a check's result",
            update("n1", "own", CheckStatus::Critical, &long),
        ),
        ("a deletion", delete("a")),
        (
            "the end of a session",
            Op::SessionDestroy(SessionId::from_u128(1)),
        ),
        ("a deregistration", deregister("ext", None, None)),
    ] {
        let reply = test.does(op);
        assert!(!matches!(reply, Reply::Refused(_)), "{what}: {reply:?}");
    }
    assert!(test.state.kv().get("locked").unwrap().session.is_none());
}

#[test]
fn a_limit_can_be_raised_and_a_snapshot_restored_over_it() {
    let mut test = filled();
    test.does(limit(Resource::Keys, 2, 1 << 20));
    assert!(is_full(&test.does(put("b", "v"))));
    test.does(limit(Resource::Keys, 3, 1 << 20));
    assert_eq!(test.does(put("b", "v")), Reply::Bool(true));
    let saved = test.state.saved();
    test.does(limit(Resource::Keys, 0, 0));
    assert_eq!(test.does(Op::Restore(Box::new(saved))), Reply::Done);
    assert_eq!(test.state.kv().len(), 3, "an operator restores them");
}

#[test]
fn a_deleted_key_counts_while_nobody_may_lock_it() {
    let mut test = filled();
    test.does(limit(Resource::Keys, 2, 1 << 20));
    test.does(Op::SessionDestroy(SessionId::from_u128(1)));
    test.does(delete("locked"));
    assert!(is_full(&test.does(put("b", "v"))), "its lock-delay runs");
    test.time += 60_000;
    assert_eq!(test.does(put("b", "v")), Reply::Bool(true));
}

/// Computes the equivalent of [`State::stored`] by adding up the rows.
fn counted(state: &State) -> Amounts {
    let sum =
        |amounts: &mut dyn Iterator<Item = Amount>| amounts.fold(Amount::default(), Amount::plus);
    let catalog = state.catalog();
    let services = catalog
        .nodes()
        .flat_map(|node| catalog.services_of(&node.name));
    let nodes = catalog.nodes().map(|row| of_node(row));
    let checks = catalog.all_checks().map(|row| of_check(row));
    let entries = state.kv().range("");
    Amounts {
        keys: sum(&mut entries.map(|entry| of_entry(&entry.key, &entry.value))),
        sessions: sum(&mut state.sessions().iter().map(|row| of_session(row))),
        services: sum(&mut services
            .map(|row| of_service(row))
            .chain(nodes)
            .chain(checks)),
    }
}

proptest! {
    #![proptest_config(quiet(100))]
    #[test]
    fn what_is_stored_is_counted_right(ops in script(80)) {
        let mut test = TestState::formed();
        for op in ops {
            test.does(op.clone());
            // Let the lock-delays expire, because `counted` does not include them.
            let mut later = test.clone();
            later.time += 60_000;
            later.does(Op::Tick);
            prop_assert_eq!(later.state.stored(), counted(&later.state), "{:?}", op);
        }
    }
}
