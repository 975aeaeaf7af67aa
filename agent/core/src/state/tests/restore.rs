//! Restoring a snapshot, with one command and in parts.

use bytes::Bytes;

use super::super::test_harness::{
    TestState, acquire, check, create, node, put, register, service, session,
};
use crate::model::{
    Change, CheckStatus, ClusterTime, Command, KvOp, Op, Reply, Saved, SessionId, Topic,
};
use crate::state::State;

const ACCEPTED: Reply = Reply::Bool(true);
const REFUSED: Reply = Reply::Bool(false);

/// A cluster with keys, a lock and an external service, which all have this name.
fn cluster(name: &str) -> TestState {
    let mut test = TestState::formed();
    for number in 0..9 {
        test.does(put(&format!("{name}/{number}"), &"v".repeat(number * 9)));
    }
    test.does(create(session(1, "n1", &[])));
    assert_eq!(test.does(acquire(name, 1)), ACCEPTED);
    let services = vec![service(name, name, &[])];
    let checks = vec![check("up", name, CheckStatus::Passing)];
    test.does(register(node(name, "192.0.2.1"), services, checks));
    test
}

/// The commands that stage a snapshot, and the command that finishes the restore.
fn commands(id: u64, saved: &Saved, size: usize) -> (Vec<Op>, Op) {
    let encoded = postcard::to_vec(saved).unwrap();
    let parts = Saved::split(&encoded, size).unwrap();
    let stage = |(number, part): (u64, &[u8])| {
        let bytes = Bytes::copy_from_slice(part);
        Op::RestorePart { id, number, bytes }
    };
    let staging: Vec<Op> = (0..).zip(parts).map(stage).collect();
    let parts = staging.len() as u64;
    (staging, Op::RestoreFinish { id, parts })
}

#[test]
fn a_restore_leaves_the_same_keys_as_a_deletion_and_single_writes() {
    let saved = cluster("saved").state.saved();
    for mut test in [cluster("present"), TestState::formed()] {
        let mut expected = test.state.clone();
        test.does(Op::Restore(Box::new(saved.clone())));
        let prefix = String::new();
        let puts = saved.entries.iter().map(|entry| KvOp::Put {
            key: entry.key.clone(),
            value: entry.value.clone(),
            flags: entry.flags,
            cas: None,
        });
        for op in std::iter::once(KvOp::DeletePrefix { prefix }).chain(puts) {
            let command = Command::new(ClusterTime(0), Op::Kv(op));
            expected.apply(test.index, &command, &mut Vec::new());
        }
        assert_eq!(test.state.kv(), expected.kv());
        assert_eq!(test.state.locks_of(&SessionId::from_u128(1)).count(), 0);
        assert!(test.woke(&Topic::Prefix(String::new())));
    }
}

#[test]
fn r14_a_staged_restore_takes_effect_once_and_only_with_its_last_command() {
    let saved = cluster("saved").state.saved();
    for size in [1, 50, 100_000] {
        let mut test = cluster("present");
        let before = test.state.saved();
        let (staging, finish) = commands(7, &saved, size);
        for op in staging {
            assert_eq!(test.does(op.clone()), ACCEPTED);
            assert_eq!(test.does(op), ACCEPTED, "a retry");
            assert_eq!(test.state.saved(), before);
            // A server restarts from a Raft snapshot.
            test.state = State::decode(&postcard::to_vec(&test.state).unwrap()).unwrap();
        }
        let mut at_once = test.clone();
        at_once.does(Op::Restore(Box::new(saved.clone())));
        assert_eq!(test.does(finish.clone()), ACCEPTED);
        assert_eq!(test.state.saved(), at_once.state.saved());
        assert_eq!(test.state.staged_restore(), None);
        let event = test.state.events().iter().next_back().unwrap();
        assert_eq!(event.change, Change::Restored { keys: 10 });

        test.does(put("later", "v"));
        assert_eq!(test.does(finish), ACCEPTED, "a retry");
        assert!(test.state.kv().get("later").is_some());
    }
}

#[test]
fn r14_a_second_restore_cancels_the_first() {
    let mut test = cluster("present");
    let (first, finish_first) = commands(1, &cluster("first").state.saved(), 50);
    let (second, finish_second) = commands(2, &cluster("second").state.saved(), 50);
    test.does(first[0].clone());
    for op in second {
        assert_eq!(test.does(op), ACCEPTED);
        assert_eq!(test.does(first[1].clone()), REFUSED);
        assert_eq!(test.does(finish_first.clone()), REFUSED);
    }
    assert_eq!(test.does(finish_second), ACCEPTED);
    assert!(test.state.kv().get("second").is_some());
    assert_eq!(test.state.staged_restore(), None);
}

#[test]
fn r14_an_abandoned_restore_is_discarded_and_changes_nothing() {
    let mut test = cluster("present");
    let before = test.state.saved();
    let (staging, finish) = commands(1, &cluster("saved").state.saved(), 50);
    test.does(staging[0].clone());
    let index = test.index;
    test.does(staging[1].clone());
    assert_eq!(test.does(Op::RestoreDiscard { index }), REFUSED);
    assert_eq!(test.clone().does(finish.clone()), REFUSED);

    let index = test.state.staged_restore().unwrap();
    assert_eq!(test.does(Op::RestoreDiscard { index }), ACCEPTED);
    assert_eq!(test.state.staged_restore(), None);
    assert_eq!(test.does(staging[2].clone()), REFUSED);
    assert_eq!(test.does(finish), REFUSED);
    assert_eq!(test.state.saved(), before);
}

#[test]
fn a_truncated_snapshot_is_not_split() {
    let encoded = postcard::to_vec(&cluster("saved").state.saved()).unwrap();
    for length in 0..encoded.len() {
        assert!(Saved::split(&encoded[..length], 50).is_err(), "{length}");
    }
}
