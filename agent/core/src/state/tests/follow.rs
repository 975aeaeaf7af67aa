//! A worker that applies differences ends up with the public part of the state, after any sequence of commands.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::super::test_harness::{
    TestState, acquire, create, node, put, register, service, session,
};
use super::random_ops::{NODES, SERVICES, TOKEN, quiet, script};
use crate::model::Topic;
use crate::state::State;
use crate::state::follow::Row;

/// Applies the differences between `old` and `new` to a worker's copy of `old`, after a round trip through postcard.
fn followed(old: &State, new: &State) -> (State, Vec<Topic>) {
    let rows = State::delta(old, new);
    let wire = postcard::to_vec(&rows).unwrap();
    let rows: Vec<Row> = postcard::from_bytes(&wire).unwrap();
    let mut copy = old.public();
    let mut changed = Vec::new();
    copy.follow(rows, &mut changed);
    (copy, changed)
}

/// What a reader of the public part can see under each topic.
fn seen(state: &State) -> Vec<(Topic, String)> {
    let catalog = state.catalog();
    let nodes: Vec<_> = catalog.nodes().collect();
    let members: Vec<_> = state.members().collect();
    let checks: Vec<_> = catalog.all_checks().collect();
    let mut seen = vec![
        (Topic::Nodes, format!("{nodes:?}{}", catalog.nodes_index())),
        (
            Topic::Members,
            format!("{members:?}{}", state.members_index()),
        ),
        (
            Topic::Checks,
            format!("{checks:?}{}", catalog.checks_index()),
        ),
        (Topic::Services, catalog.services_index().to_string()),
        (Topic::Trust, state.is_revoked(TOKEN).to_string()),
    ];
    for name in NODES.map(str::to_lowercase) {
        let services: Vec<_> = catalog.services_of(&name).collect();
        let checks: Vec<_> = catalog.checks_of(&name).collect();
        let text = format!("{:?}{services:?}{checks:?}", catalog.node(&name));
        seen.push((Topic::Node(name), text));
    }
    for name in SERVICES.map(str::to_lowercase) {
        let text = format!("{:?}", catalog.instances(&name));
        seen.push((Topic::Service(name), text));
    }
    seen
}

proptest! {
    #![proptest_config(quiet(200))]
    #[test]
    fn followed_differences_lead_to_the_public_state(ops in script(60), at in 0..60_usize) {
        let mut test = TestState::formed();
        let mut old = State::default();
        for (step, op) in ops.into_iter().enumerate() {
            if step == at {
                old = test.state.clone();
            }
            test.time += 10;
            let before = test.state.public();
            test.does(op);
            let (copy, _) = followed(&before, &test.state);
            prop_assert_eq!(copy, test.state.public(), "step by step");
        }
        let (copy, changed) = followed(&old, &test.state);
        prop_assert_eq!(&copy, &test.state.public(), "all at once");
        let woken: BTreeSet<&Topic> = changed.iter().collect();
        prop_assert_eq!(woken.len(), changed.len(), "a topic came twice");
        for ((topic, was), (_, is)) in seen(&old).into_iter().zip(seen(&test.state)) {
            prop_assert!(was == is || woken.contains(&topic), "{topic:?} slept");
        }
        // After an older snapshot was installed, workers must roll back too.
        prop_assert_eq!(followed(&test.state, &old).0, old.public());
        prop_assert!(State::delta(&copy, &test.state).is_empty());
    }

    #[test]
    fn a_snapshot_holds_everything(ops in script(60)) {
        let mut test = TestState::formed();
        for op in ops {
            test.does(op);
        }
        let bytes = postcard::to_vec(&test.state).unwrap();
        let back = State::decode(&bytes).unwrap();
        prop_assert_eq!(&back, &test.state);
        prop_assert_eq!(postcard::to_vec(&back).unwrap(), bytes);
    }
}

#[test]
fn followers_receive_no_secret() {
    let mut test = TestState::formed();
    test.does(put("k", "hunter2"));
    test.does(crate::model::Op::InternalPut {
        key: "swarm/tokens".to_owned(),
        value: Some("hush".into()),
        expect: None,
    });
    test.does(create(session(1, "n1", &[])));
    test.does(acquire("lock", 1));
    let blank = State::default();
    let wire = postcard::to_vec(&State::delta(&blank, &test.state)).unwrap();
    for secret in [&b"hunter2"[..], b"sealed-ca-key", b"hush", b"lock"] {
        let is_sent = wire.windows(secret.len()).any(|window| window == secret);
        assert!(!is_sent, "{:?}", String::from_utf8_lossy(secret));
    }
    let public = test.state.public();
    assert!(public.kv().is_empty() && public.ca().is_none());
    assert_eq!(public.sessions().iter().count(), 0);
    assert_eq!(public.members().count(), 3);
    assert_eq!(public.cluster(), test.state.cluster());
}

#[test]
fn a_small_change_is_a_small_delta() {
    let mut test = TestState::formed();
    for number in 0..200 {
        let name = format!("ext-{number}");
        let rows = vec![service("web", "web", &[])];
        test.does(register(node(&name, "192.0.2.1"), rows, vec![]));
    }
    let before = test.state.clone();
    test.does(put("k", "v"));
    assert_eq!(
        State::delta(&before, &test.state).len(),
        1,
        "only index and time"
    );
    let before = test.state.clone();
    let rows = vec![service("web", "web", &["new"])];
    test.does(register(node("ext-7", "192.0.2.1"), rows, vec![]));
    let rows = State::delta(&before, &test.state);
    assert!(rows.len() <= 5, "{rows:?}");
}
