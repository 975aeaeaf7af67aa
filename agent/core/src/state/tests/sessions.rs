//! What invalidates sessions, and what happens to their locks.

use std::time::Duration;

use super::super::test_harness::{
    TestState, acquire, check, create, deregister, node, put, register, service, session, update,
};
use crate::model::{
    CheckStatus, ClusterTime, Op, Refusal, Reply, Session, SessionBehavior, SessionId, Topic,
};

/// `ext` with the service `web` (check `web-up`) and the node check `disk`, all passing.
fn with_checks() -> TestState {
    let mut test = TestState::formed();
    test.does(register(
        node("Ext", "192.0.2.1"),
        vec![service("web", "web", &[])],
        vec![
            check("disk", "", CheckStatus::Passing),
            check("web-up", "web", CheckStatus::Passing),
        ],
    ));
    test
}

#[test]
fn a_session_is_refused_with_consuls_messages() {
    let mut test = with_checks();
    test.does(update("ext", "disk", CheckStatus::Critical, "full"));
    for (node, check, wrong) in [
        ("nowhere", "disk", "Missing node registration"),
        ("ext", "nothing", "Missing check 'nothing' registration"),
        ("ext", "disk", "Check 'disk' is in critical state"),
    ] {
        match test.does(create(session(1, node, &[check]))) {
            Reply::Refused(refusal) => assert_eq!(refusal.to_string(), wrong),
            other => panic!("{other:?} for {node} {check}"),
        }
        assert!(!test.has_session(1) && test.changed.is_empty());
    }
}

#[test]
fn a_session_is_created_once_and_shows_its_node_as_the_catalog_does() {
    let mut test = with_checks();
    assert_eq!(test.does(create(session(1, "EXT", &["DISK"]))), Reply::Done);
    assert_eq!(test.changed, [Topic::Sessions]);
    let first = test
        .state
        .sessions()
        .get(&SessionId::from_u128(1))
        .cloned()
        .unwrap();
    assert_eq!(
        (first.node.as_str(), first.create_index),
        ("Ext", test.index)
    );
    assert_eq!(test.does(create(session(1, "ext", &[]))), Reply::Done);
    assert!(test.changed.is_empty(), "the same id again changes nothing");
    assert_eq!(test.state.sessions().of_node("eXt").count(), 1);
}

#[test]
fn a_session_is_destroyed_with_its_node_and_when_a_check_fails() {
    let on_service = || Session {
        service_checks: vec!["web-up".to_owned()],
        ..session(2, "ext", &[])
    };
    for (what, op, ends) in [
        (
            "warns",
            update("ext", "disk", CheckStatus::Warning, ""),
            [false, false, false],
        ),
        (
            "node check",
            update("ext", "DISK", CheckStatus::Critical, ""),
            [true, false, false],
        ),
        (
            "service check",
            update("ext", "web-up", CheckStatus::Critical, ""),
            [false, true, false],
        ),
        (
            "check removed",
            deregister("ext", None, Some("disk")),
            [true, false, false],
        ),
        (
            "service removed",
            deregister("ext", Some("web"), None),
            [false, true, false],
        ),
        (
            "node removed",
            deregister("ext", None, None),
            [true, true, true],
        ),
    ] {
        let mut test = with_checks();
        test.does(create(session(1, "ext", &["disk"])));
        test.does(create(on_service()));
        test.does(create(session(3, "ext", &[])));
        test.does(op);
        let left = [1, 2, 3].map(|number| !test.has_session(number));
        assert_eq!(left, ends, "{what}");
        assert_eq!(test.woke(&Topic::Sessions), ends.contains(&true), "{what}");
    }
}

#[test]
fn registering_a_check_as_critical_destroys_sessions_too() {
    let mut test = with_checks();
    test.does(create(session(1, "ext", &["disk"])));
    let critical = check("disk", "", CheckStatus::Critical);
    test.does(register(node("ext", "192.0.2.1"), vec![], vec![critical]));
    assert!(!test.has_session(1));
}

#[test]
fn destroying_a_session_releases_or_deletes_its_keys_and_starts_the_lock_delay() {
    for behavior in [SessionBehavior::Release, SessionBehavior::Delete] {
        let mut test = with_checks();
        test.does(create(Session {
            behavior,
            ..session(1, "ext", &["disk"])
        }));
        test.does(create(session(2, "n1", &[])));
        test.does(acquire("lock", 1));
        test.does(put("other", "v"));
        test.time = 10_000;
        test.does(update("ext", "disk", CheckStatus::Critical, "full"));
        assert!(test.woke(&Topic::Key("lock".to_owned())));
        match (behavior, test.state.kv().get("lock")) {
            (SessionBehavior::Delete, None) => {}
            (SessionBehavior::Release, Some(entry)) => {
                assert_eq!((entry.session, entry.lock_index, entry.flags), (None, 1, 7));
                assert_eq!(
                    (entry.value.as_ref(), entry.modify_index),
                    (&b"held"[..], test.index)
                );
            }
            (_, entry) => panic!("{behavior:?} left {entry:?}"),
        }
        assert_eq!(test.state.kv().prefix_index("lo"), test.index);
        assert_eq!(test.state.lock_delay("lock"), Some(ClusterTime(25_000)));
        test.time = 24_999;
        assert_eq!(test.does(acquire("lock", 2)), Reply::Bool(false));
        assert_eq!(
            test.does(put("lock", "plain writes go on")),
            Reply::Bool(true)
        );
        test.time = 25_000;
        assert_eq!(test.does(acquire("lock", 2)), Reply::Bool(true));
    }
}

#[test]
fn a_lock_delay_is_at_most_a_minute_and_can_be_zero() {
    for (asked, until) in [(0, None), (60, Some(60_000)), (3_600, Some(60_000))] {
        let mut test = TestState::formed();
        test.does(create(Session {
            lock_delay: Duration::from_secs(asked),
            ..session(1, "n1", &[])
        }));
        test.does(acquire("lock", 1));
        assert_eq!(
            test.does(Op::SessionDestroy(SessionId::from_u128(1))),
            Reply::Bool(true)
        );
        assert_eq!(
            test.state.lock_delay("lock"),
            until.map(ClusterTime),
            "{asked} s"
        );
    }
}

#[test]
fn destroying_an_unknown_session_succeeds_and_changes_nothing() {
    let mut test = TestState::formed();
    let unknown = SessionId::from_u128(9);
    assert_eq!(test.does(Op::SessionDestroy(unknown)), Reply::Bool(true));
    assert_eq!(test.does(Op::SessionsExpire(vec![unknown])), Reply::Done);
    assert!(test.changed.is_empty());
    assert_eq!(
        test.does(acquire("k", 9)),
        Reply::Refused(Refusal::InvalidSession(unknown))
    );
}
