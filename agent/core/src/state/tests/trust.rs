//! Tokens, the CA and internal entries, which Debug must not print.

use bytes::Bytes;

use super::super::test_harness::{TestState, create, put, session};
use crate::model::{ClusterTime, Op, Refusal, Reply, Role, TokenId, TokenRow, Topic};

fn token() -> TokenRow {
    TokenRow {
        id: TokenId([7; 8]),
        role: Role::Worker,
        description: String::new(),
        created: ClusterTime(0),
        sealed_proof_key: b"sealed-proof".to_vec(),
        wrapped_data_key: None,
    }
}

fn put_internal(value: Option<&'static str>, expect: Option<u64>) -> Op {
    Op::InternalPut {
        key: "swarm/tokens".to_owned(),
        value: value.map(|text| Bytes::from_static(text.as_bytes())),
        expect,
    }
}

#[test]
fn a_revoked_token_stays_revoked() {
    let mut test = TestState::formed();
    let id = TokenId([7; 8]);
    assert_eq!(
        test.does(Op::TokenRevoke(id)),
        Reply::Refused(Refusal::UnknownToken(id))
    );
    test.does(Op::TokenPut(Box::new(token())));
    assert_eq!(test.changed, [Topic::Trust, Topic::Events]);
    assert_eq!(test.does(Op::TokenRevoke(id)), Reply::Done);
    assert_eq!(test.changed, [Topic::Trust, Topic::Events]);
    test.does(Op::TokenPut(Box::new(token())));
    assert!(
        test.state.is_revoked(id),
        "putting it again does not restore it"
    );
    assert!(test.changed.is_empty());
    assert_eq!(test.does(Op::TokenRevoke(id)), Reply::Done);
    assert_eq!(test.state.tokens().count(), 1);
}

#[test]
fn an_internal_entry_is_set_only_at_the_expected_index() {
    let mut test = TestState::formed();
    for (value, expect, took) in [
        (Some("a"), Some(9), false),
        (Some("a"), Some(0), true),
        (Some("b"), Some(0), false),
        (Some("b"), Some(6), true),
        (Some("b"), None, true),
        (None, Some(6), false),
        (None, Some(8), true),
        (None, None, true),
    ] {
        let reply = test.does(put_internal(value, expect));
        assert_eq!(reply, Reply::Bool(took), "{value:?} at {expect:?}");
    }
    assert_eq!(test.state.internal("swarm/tokens"), None);
    test.does(put_internal(Some("c"), None));
    assert_eq!(test.changed, [Topic::Internal]);
    let under: Vec<_> = test.state.internal_under("swarm/").collect();
    assert_eq!(
        under,
        [("swarm/tokens", &Bytes::from_static(b"c"), test.index)]
    );
    assert_eq!(test.state.kv().len(), 0, "the KV store does not show it");
}

#[test]
fn debug_prints_no_secret() {
    let mut test = TestState::formed();
    test.does(put("database/password", "hunter2"));
    test.does(put_internal(Some("SWMTKN-1-secret"), None));
    test.does(Op::TokenPut(Box::new(token())));
    test.does(create(session(1, "n1", &[])));
    let printed = format!("{:?}", test.state);
    let bytes = |text: &str| format!("{:?}", text.as_bytes());
    for secret in ["hunter2", "SWMTKN", "sealed"] {
        assert!(!printed.contains(secret), "{secret} in {printed}");
    }
    for secret in ["sealed-proof", "sealed-ca-key"] {
        assert!(!printed.contains(&bytes(secret)), "{secret} in {printed}");
    }
    assert!(printed.contains("n1"), "it prints names: {printed}");
}
