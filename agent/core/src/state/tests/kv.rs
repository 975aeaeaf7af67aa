//! Keys and locks: what clients of Consul rely on.

use bytes::Bytes;

use super::super::test_harness::{TestState, acquire, create, delete, put, put_if, session};
use crate::model::{KvOp, Op, Refusal, Reply, SessionId, Topic};

#[test]
fn an_equal_put_changes_no_index_and_wakes_no_watcher() {
    let mut test = TestState::formed();
    test.does(put("k", "v"));
    let first = test.state.kv().key_index("k");
    assert_eq!(test.does(put("k", "v")), Reply::Bool(true));
    assert_eq!(test.state.kv().key_index("k"), first);
    assert!(test.changed.is_empty(), "{:?}", test.changed);
}

#[test]
fn check_and_set_table() {
    for (present, cas, took) in [
        (false, 0, true),
        (false, 7, false),
        (true, 0, false),
        (true, 5, true),
        (true, 4, false),
    ] {
        let mut test = TestState::formed();
        if present {
            test.does(put("k", "old"));
            assert_eq!(test.index, 5, "the index that the table speaks of");
        }
        assert_eq!(test.does(put_if("k", "new", cas)), Reply::Bool(took));
        let new = test
            .state
            .kv()
            .get("k")
            .is_some_and(|entry| entry.value == "new");
        assert_eq!(new, took, "present {present}, cas {cas}");
    }
}

#[test]
fn deleting_with_check_and_set_counts_an_absent_key_as_deleted() {
    let mut test = TestState::formed();
    let delete_if = |cas| {
        Op::Kv(KvOp::Delete {
            key: "k".to_owned(),
            cas: Some(cas),
        })
    };
    assert_eq!(test.does(delete_if(9)), Reply::Bool(true));
    assert!(test.changed.is_empty());
    test.does(put("k", "v"));
    assert_eq!(test.does(delete_if(1)), Reply::Bool(false));
    let index = test.state.kv().key_index("k");
    assert_eq!(test.does(delete_if(index)), Reply::Bool(true));
    assert!(test.state.kv().is_empty());
    assert_eq!(
        test.state.kv().key_index("k"),
        test.index,
        "a blocking query sees the deletion"
    );
}

#[test]
fn lock_indexes_are_those_of_consul() {
    let mut test = TestState::formed();
    for number in [1, 2] {
        test.does(create(session(number, "n1", &[])));
    }
    let entry = |test: &TestState| test.state.kv().get("k").unwrap();
    assert_eq!(test.does(acquire("k", 1)), Reply::Bool(true));
    let first = entry(&test);
    assert_eq!(
        (first.lock_index, first.create_index, first.modify_index),
        (1, 7, 7)
    );
    assert_eq!(test.does(acquire("k", 1)), Reply::Bool(true));
    assert_eq!(entry(&test), first, "taking it again changes nothing");
    assert!(test.changed.is_empty());
    assert_eq!(test.does(acquire("k", 2)), Reply::Bool(false));
    test.does(put("k", "by the way"));
    let written = entry(&test);
    assert_eq!(
        (written.lock_index, written.session),
        (1, first.session),
        "locks are advisory"
    );
    let release = Op::Kv(KvOp::Release {
        key: "k".to_owned(),
        value: Bytes::from_static(b"bye"),
        flags: 0,
        session: SessionId::from_u128(1),
    });
    assert_eq!(test.does(release.clone()), Reply::Bool(true));
    let free = entry(&test);
    assert_eq!(
        (free.session, free.lock_index, free.create_index),
        (None, 1, 7)
    );
    assert_eq!(free.value, "bye");
    assert_eq!(free.modify_index, test.index);
    assert_eq!(test.does(release), Reply::Bool(false), "it is nobody's");
    assert_eq!(
        test.state.lock_delay("k"),
        None,
        "a release starts no lock-delay"
    );
    assert_eq!(test.does(acquire("k", 2)), Reply::Bool(true));
    assert_eq!(entry(&test).lock_index, 2);
}

#[test]
fn a_lock_for_an_unknown_session_is_refused_with_consuls_message() {
    let mut test = TestState::formed();
    let reply = test.does(acquire("k", 9));
    let id = SessionId::from_u128(9);
    assert_eq!(reply, Reply::Refused(Refusal::InvalidSession(id)));
    assert!(test.state.kv().is_empty());
}

#[test]
fn a_read_of_a_deleted_prefix_has_a_larger_index() {
    let mut test = TestState::formed();
    for key in ["a/b/c", "a/b/d", "x"] {
        test.does(put(key, "v"));
    }
    let before = test.state.kv().prefix_index("a/b/");
    test.does(Op::Kv(KvOp::DeletePrefix {
        prefix: "a/".to_owned(),
    }));
    assert_eq!(test.changed, [Topic::Prefix("a/".to_owned())]);
    let kv = test.state.kv();
    assert!(kv.prefix_index("a/b/") > before && kv.prefix_index("a/b/") == test.index);
    assert_eq!(kv.prefix_index("x"), 7, "nothing happened there");
    test.does(Op::Kv(KvOp::DeletePrefix {
        prefix: "a/".to_owned(),
    }));
    assert!(test.changed.is_empty(), "nothing was left to delete");
}

#[test]
fn no_index_decreases_when_old_tombstones_are_dropped() {
    let mut test = TestState::formed();
    test.does(put("alive", "v"));
    test.does(put("gone", "v"));
    test.does(delete("gone"));
    test.does(put("pair/alive", "v"));
    test.does(put("pair/gone", "v"));
    test.does(delete("pair/gone"));
    let prefixes = ["alive", "gone", "never", "many/", "pair/"];
    let mut before = prefixes.map(|_| 0);
    for number in 0..9_000 {
        let key = format!("many/{number}");
        test.does(put(&key, "v"));
        test.does(delete(&key));
        let now = prefixes.map(|prefix| test.state.kv().prefix_index(prefix));
        let back = now.iter().zip(before).any(|(now, before)| *now < before);
        assert!(!back, "{now:?} after {before:?}");
        before = now;
    }
    test.does(put("never", "v"));
    assert_eq!(test.state.kv().prefix_index("never"), test.index);
}

#[test]
fn no_index_is_ever_zero() {
    let test = TestState::default();
    let state = &test.state;
    let catalog = state.catalog();
    for index in [
        state.kv().key_index("k"),
        state.kv().prefix_index(""),
        state.kv().prefix_index("p"),
        state.sessions().index(),
        state.members_index(),
        catalog.nodes_index(),
        catalog.services_index(),
        catalog.checks_index(),
        catalog.service_index("web"),
        catalog.node_index("n1"),
    ] {
        assert_eq!(index, 1);
    }
}

#[test]
fn deleting_a_locked_key_releases_the_lock() {
    let mut test = TestState::formed();
    test.does(create(session(1, "n1", &[])));
    test.does(acquire("k", 1));
    test.does(delete("k"));
    assert_eq!(test.state.locks_of(&SessionId::from_u128(1)).count(), 0);
    test.does(put("k", "someone else's"));
    test.does(Op::SessionDestroy(SessionId::from_u128(1)));
    let entry = test.state.kv().get("k").unwrap();
    assert_eq!(
        entry.modify_index,
        test.index - 1,
        "destroying it does not change the new key"
    );
}
