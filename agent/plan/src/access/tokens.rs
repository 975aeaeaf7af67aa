//! The stored restricted tokens, with their expiry and revocation.

use serde::{Deserialize, Serialize};
use swarmer_core::model::grant::Grant;
use swarmer_core::model::{TokenId, UnixMillis};
use swarmer_core::state::{RESTRICTED_TOKEN_PREFIX, Record, State};

/// One record per token, named after its ID.
pub const RESTRICTED_TOKENS: Record<RestrictedTokenRow> = Record::new(RESTRICTED_TOKEN_PREFIX);
const MAX_TOKENS: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestrictedTokenRow {
    pub grant: Grant,
    pub description: String,
    pub created: UnixMillis,
    pub expires: Option<UnixMillis>,
    pub revoked: bool,
    /// A one-way hash of the token's role and secret.
    pub verifier: String,
}

/// Why a restricted token is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenRefusal {
    #[error("the token is truncated or has a typo; copy it again")]
    Malformed,
    #[error(
        "the token does not belong to this cluster, or was deleted after it had ended; ask an operator for a new token"
    )]
    Unknown,
    #[error("the token has expired; ask an operator for a new token")]
    Expired,
    #[error("the token was revoked; ask an operator for a new token")]
    Revoked,
    #[error("only servers accept this token; send the request to a server")]
    NotAServer,
    #[error(
        "this server cannot check the token, because it has no leader; try again, or use another server"
    )]
    NoLeader,
}

impl RestrictedTokenRow {
    /// What the token with this verifier grants at `now`. Only its holder learns why it has ended.
    pub fn check(&self, verifier: &str, now: UnixMillis) -> Result<Grant, TokenRefusal> {
        // The comparison's duration can reveal only the hash, from which no token can be computed.
        if self.verifier != verifier {
            return Err(TokenRefusal::Unknown);
        }
        self.ended(now).map_or_else(|| Ok(self.grant.clone()), Err)
    }

    fn ended(&self, now: UnixMillis) -> Option<TokenRefusal> {
        if self.revoked {
            return Some(TokenRefusal::Revoked);
        }
        let has_expired = self.expires.is_some_and(|expires| expires <= now);
        has_expired.then_some(TokenRefusal::Expired)
    }
}

/// A record that this version cannot read grants nothing.
pub fn restricted_token(state: &State, id: TokenId) -> Option<RestrictedTokenRow> {
    state.find(RESTRICTED_TOKENS.named(&id.to_string())).ok()?
}

/// Whether a token that can deploy is valid at `now`.
pub fn has_deployer_token(state: &State, now: UnixMillis) -> bool {
    let mut rows = restricted_tokens(state).into_iter().map(|(_, row)| row);
    rows.any(|row| row.grant.may_deploy() && row.ended(now).is_none())
}

/// All restricted tokens, the oldest first.
pub fn restricted_tokens(state: &State) -> Vec<(TokenId, RestrictedTokenRow)> {
    let entries = RESTRICTED_TOKENS.entries(state);
    let mut all: Vec<(TokenId, RestrictedTokenRow)> = entries
        .filter_map(|(id, bytes, _)| {
            Some((id.parse().ok()?, RESTRICTED_TOKENS.decode(bytes).ok()?))
        })
        .collect();
    all.sort_by_key(|(_, row)| row.created);
    all
}

/// The oldest ended tokens, which must be deleted to make room for a new one. `all` has the oldest first.
pub fn tokens_to_delete(
    all: &[(TokenId, RestrictedTokenRow)],
    now: UnixMillis,
) -> Result<Vec<TokenId>, String> {
    let surplus = (all.len() + 1).saturating_sub(MAX_TOKENS);
    let ended = all.iter().filter(|(_, row)| row.ended(now).is_some());
    let ended: Vec<TokenId> = ended.map(|(id, _)| *id).take(surplus).collect();
    if ended.len() == surplus {
        Ok(ended)
    } else {
        Err(format!(
            "the cluster already has {MAX_TOKENS} valid viewer, deployer and maintainer tokens; revoke unused ones with `swarmer token revoke`"
        ))
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::grant::RestrictedRole;

    use super::*;

    fn row(expires: Option<u64>, revoked: bool) -> RestrictedTokenRow {
        RestrictedTokenRow {
            grant: Grant::new(RestrictedRole::Deployer, &["shop"]).unwrap(),
            description: "CI".to_owned(),
            created: UnixMillis(1),
            expires: expires.map(UnixMillis),
            revoked,
            verifier: "right".to_owned(),
        }
    }

    #[test]
    fn t10_a_token_is_valid_until_it_expires_or_is_revoked() {
        let grant = Ok(row(None, false).grant);
        for (row, verifier, now, expected) in [
            (row(None, false), "right", u64::MAX, grant.clone()),
            (row(Some(10), false), "right", 9, grant),
            (
                row(Some(10), false),
                "right",
                10,
                Err(TokenRefusal::Expired),
            ),
            (row(None, true), "right", 0, Err(TokenRefusal::Revoked)),
            (row(None, false), "wrong", 0, Err(TokenRefusal::Unknown)),
            (row(None, true), "", 0, Err(TokenRefusal::Unknown)),
        ] {
            assert_eq!(
                row.check(verifier, UnixMillis(now)),
                expected,
                "{row:?} at {now}"
            );
        }
    }

    #[test]
    fn only_ended_tokens_are_deleted_to_make_room() {
        let id = |number: usize| TokenId((number as u64).to_be_bytes());
        let mut all: Vec<_> = (0..MAX_TOKENS).map(|n| (id(n), row(None, false))).collect();
        assert!(tokens_to_delete(&all, UnixMillis(20)).is_err());
        all[5].1 = row(Some(10), false);
        all[7].1 = row(None, true);
        assert_eq!(tokens_to_delete(&all, UnixMillis(20)), Ok(vec![id(5)]));
        assert_eq!(tokens_to_delete(&all[1..], UnixMillis(20)), Ok(Vec::new()));
    }

    #[test]
    fn the_stored_format_is_unchanged() {
        let stored = br#"{"v":1,"grant":{"deployer":"shop"},"description":"CI","created":1,"expires":10,"revoked":false,"verifier":"right"}"#;
        let read = RESTRICTED_TOKENS.decode(stored).unwrap();
        assert_eq!(read, row(Some(10), false));
        assert_eq!(RESTRICTED_TOKENS.key(), "access/tokens/");
    }
}
