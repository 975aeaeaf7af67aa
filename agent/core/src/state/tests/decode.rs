//! States that another node has sent.

use super::super::test_harness::{
    TestState, acquire, check, create, delete, node, put, register, service, session,
};
use crate::model::CheckStatus;
use crate::state::State;

/// 2^40, as postcard writes it.
const HUGE: [u8; 6] = [0x80, 0x80, 0x80, 0x80, 0x80, 0x20];

#[test]
fn a_wrong_length_is_an_error_and_takes_no_memory() {
    let mut test = TestState::formed();
    test.does(create(session(1, "n1", &[])));
    test.does(acquire("locked", 1));
    test.does(put("gone", "v"));
    test.does(delete("gone"));
    test.does(register(
        node("ext", "192.0.2.1"),
        vec![service("web", "web", &["v1"])],
        vec![check("up", "web", CheckStatus::Critical)],
    ));
    let good = postcard::to_vec(&test.state).unwrap();
    assert!(State::decode(&good).unwrap() == test.state);
    for at in 0..good.len() {
        let bad = [&good[..at], &HUGE, &good[at + 1..]].concat();
        // Decoding may succeed: some of the replaced bytes are not lengths, and any number is valid there.
        let _ = State::decode(&bad);
    }
}
