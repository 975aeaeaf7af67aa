//! When server, worker and operator tokens were created, when they expire, and which of them are derived from another.

use serde::{Deserialize, Serialize};
use swarmer_core::model::{Change, Role, TokenId, UnixMillis};
use swarmer_core::state::{Record, State};

use super::TokenRefusal;

/// One record per token, named after its ID. A token's own row has only the cluster's time, which is no date.
/// A browser's login has such a record, but no row.
pub const TOKEN_DATES: Record<TokenDate> = Record::new("access/token-dates/");

#[derive(Serialize, Deserialize)]
pub struct TokenDate {
    pub created: UnixMillis,
    /// Only an operator token can expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<UnixMillis>,
}

pub fn expires_at(state: &State, id: TokenId) -> Option<UnixMillis> {
    state
        .find(TOKEN_DATES.named(&id.to_string()))
        .ok()??
        .expires
}

/// Why the token no longer grants anything at `now`.
pub fn ended(state: &State, id: TokenId, now: UnixMillis) -> Option<TokenRefusal> {
    if state.is_revoked(id) {
        return Some(TokenRefusal::Revoked);
    }
    let has_expired = expires_at(state, id).is_some_and(|expires| expires <= now);
    has_expired.then_some(TokenRefusal::Expired)
}

/// The logins of browsers, including those that have ended.
pub fn browser_logins(state: &State) -> impl Iterator<Item = (TokenId, TokenDate)> {
    let dates = TOKEN_DATES
        .entries(state)
        .filter_map(|(id, bytes, _)| Some((id.parse().ok()?, TOKEN_DATES.decode(bytes).ok()?)));
    dates.filter(|(id, date): &(_, TokenDate)| date.expires.is_some() && state.token(*id).is_none())
}

/// The date of a token from an earlier version is known only while its event is kept.
pub fn created_at(state: &State, id: TokenId) -> Option<UnixMillis> {
    let recorded = state.find(TOKEN_DATES.named(&id.to_string())).ok()?;
    let event = || {
        state
            .events()
            .iter()
            .find(|event| matches!(event.change, Change::TokenCreated { token, .. } if token == id))
    };
    recorded
        .map(|date| date.created)
        .or_else(|| Some(event()?.time))
}

fn founding(state: &State, role: Role) -> Option<TokenId> {
    Some(
        state
            .tokens()
            .find(|row| row.role == role && row.is_founding())?
            .id,
    )
}

/// The revoked server token that still logs in, because its derived operator token is valid.
pub fn revoked_with_login(state: &State) -> Option<TokenId> {
    let operator = founding(state, Role::Operator)?;
    founding(state, Role::Server)
        .filter(|server| state.is_revoked(*server) && !state.is_revoked(operator))
}
