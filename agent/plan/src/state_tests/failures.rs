//! Which services fail, as catalog and events tell (`plan::services::failures`).

use std::collections::BTreeSet;

use swarmer_core::model::{CheckStatus, FailingService, LeaseEvent, Op, UnixMillis};
use swarmer_core::state::test_harness::{
    TestState, check, node, own_node, register, service, update,
};

use crate::services::failures::{failing, news, ongoing};

const MINUTE: u64 = 60_000;

/// `web` on n1, n2 and a node without an agent.
fn shop() -> TestState {
    let mut test = TestState::formed();
    for row in [own_node(1, "n1"), own_node(2, "n2"), node("x", "10.0.0.9")] {
        let up = check("up", "web-1", CheckStatus::Passing);
        test.does(register(row, vec![service("web-1", "web", &[])], vec![up]));
    }
    test
}

fn failing_now(test: &TestState) -> Vec<FailingService> {
    failing(&test.state)
}

/// Adds what is new to the events, as the leader does, and returns it.
fn tells(test: &mut TestState) -> Vec<String> {
    let names = test.state.catalog().service_names();
    let known: BTreeSet<String> = names.map(|(name, _)| name.to_owned()).collect();
    let known = known.iter().map(String::as_str).collect();
    let news = news(
        &failing_now(test),
        &known,
        test.state.events(),
        UnixMillis(test.time),
    );
    let whats = news.iter().map(|event| event.what.clone()).collect();
    for event in news {
        test.does(Op::Event(Box::new(event)));
    }
    whats
}

fn set(test: &mut TestState, node: &str, status: CheckStatus) {
    test.does(update(node, "up", status, "connection refused"));
}

#[test]
fn instances_fail_by_their_own_checks() {
    let mut test = shop();
    assert_eq!(failing_now(&test), []);
    set(&mut test, "n1", CheckStatus::Critical);
    set(&mut test, "x", CheckStatus::Warning);
    let failing = failing_now(&test);
    let [web] = &failing[..] else {
        panic!("{failing:?}")
    };
    assert_eq!((web.name.as_str(), web.passing), ("web", 2));
    assert_eq!(web.failing[0].text(), "n1: connection refused");
    // The loss of a node ends no failure, and maintenance is wanted.
    test.lease(1, 1, LeaseEvent::Lapsed);
    assert_eq!(failing_now(&test), failing);
    set(&mut test, "n1", CheckStatus::Passing);
    assert_eq!(failing_now(&test), []);
    let ill = vec![
        check("_service_maintenance:web-1", "web-1", CheckStatus::Critical),
        check("up", "web-1", CheckStatus::Critical),
    ];
    test.does(register(own_node(2, "n2"), Vec::new(), ill));
    assert_eq!(failing_now(&test), []);
}

#[test]
fn the_events_tell_since_when_a_service_fails_and_after_which_loss() {
    let mut test = shop();
    test.time = 100 * MINUTE;
    set(&mut test, "n1", CheckStatus::Critical);
    assert_eq!(tells(&mut test), ["web fails on some of its nodes"]);
    assert_eq!(tells(&mut test), [""; 0]);
    test.time += MINUTE;
    set(&mut test, "n2", CheckStatus::Critical);
    set(&mut test, "x", CheckStatus::Critical);
    assert_eq!(tells(&mut test), ["web fails on all its nodes"]);
    let begun = ongoing(test.state.events());
    assert_eq!(
        (begun["web"].since, begun["web"].after.as_deref()),
        (UnixMillis(100 * MINUTE), None)
    );
    for node in ["n1", "n2", "x"] {
        set(&mut test, node, CheckStatus::Passing);
    }
    assert_eq!(tells(&mut test), ["web passes again"]);
    assert!(ongoing(test.state.events()).is_empty());

    test.lease(3, 1, LeaseEvent::Lapsed);
    test.time += 14 * MINUTE;
    set(&mut test, "n1", CheckStatus::Critical);
    tells(&mut test);
    let begun = ongoing(test.state.events());
    assert_eq!(begun["web"].after.as_deref(), Some("n3"));
    set(&mut test, "n1", CheckStatus::Passing);
    tells(&mut test);
    test.time += 2 * MINUTE;
    set(&mut test, "n1", CheckStatus::Critical);
    tells(&mut test);
    assert_eq!(ongoing(test.state.events())["web"].after, None);
}

#[test]
fn what_failed_before_a_node_was_lost_has_another_reason() {
    let mut test = shop();
    set(&mut test, "n1", CheckStatus::Critical);
    // Nobody has told it yet.
    test.lease(3, 1, LeaseEvent::Lapsed);
    tells(&mut test);
    assert_eq!(ongoing(test.state.events())["web"].after, None);
}

#[test]
fn a_service_that_flaps_stops_adding_events() {
    let mut test = TestState::formed();
    let mut waits = Vec::new();
    for what in ["fails on all its nodes", "passes again"].repeat(4) {
        let event = swarmer_core::model::NewEvent {
            subject: swarmer_core::model::Subject::Service("web".into()),
            what: format!("web {what}"),
            seen: String::new(),
            cause: None,
        };
        waits.push(crate::services::failures::settling_time(test.state.events(), &event).as_secs());
        test.does(Op::Event(Box::new(event)));
    }
    assert_eq!(waits, [4, 4, 4, 4, 4, 600, 4, 600]);
}

#[test]
fn a_service_fails_with_its_last_node_and_is_not_blamed_on_one_that_is_back() {
    let mut test = TestState::formed();
    let up = check("up", "web-1", CheckStatus::Passing);
    test.does(register(
        own_node(1, "n1"),
        vec![service("web-1", "web", &[])],
        vec![up],
    ));
    test.lease(1, 1, LeaseEvent::Lapsed);
    assert_eq!(tells(&mut test), ["web fails on all its nodes"]);
    assert_eq!(
        ongoing(test.state.events())["web"].after.as_deref(),
        Some("n1")
    );
    test.lease(1, 1, LeaseEvent::Held);
    assert_eq!(tells(&mut test), ["web passes again"]);
    set(&mut test, "n1", CheckStatus::Critical);
    tells(&mut test);
    assert_eq!(ongoing(test.state.events())["web"].after, None);
}
