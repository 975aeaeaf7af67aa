//! Creates, checks and revokes viewer, deployer and maintainer tokens. Only servers have their records.

use swarmer_core::model::grant::Grant;
use swarmer_core::model::{NewEvent, Operator, Requester, Subject, TokenId, UnixMillis};
use swarmer_core::state::RecordError;
use swarmer_plan::access::{
    RESTRICTED_TOKENS, RestrictedTokenRow, TokenRefusal, restricted_token, restricted_tokens,
    tokens_to_delete,
};
use swarmer_plan::versions::OLDEST_MEMBER;
use swarmer_runtime::pki::RestrictedToken;
use swarmer_runtime::task::clock;

use crate::store::{Store, StoreError};
use crate::upgrade::{self, UpgradeError};

const MAX_DESCRIPTION: usize = 200;

#[derive(Debug, thiserror::Error)]
pub enum RestrictedTokenError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("cannot create the token: {0}")]
    Refused(String),
}

/// Returns a token's grant and ID. A server that has lost its leader uses its local state, so that a viewer can read
/// the status during an outage.
pub fn check(store: &Store, text: &str) -> Result<(Grant, TokenId), TokenRefusal> {
    if !store.is_replica() {
        return Err(TokenRefusal::NotAServer);
    }
    let token = RestrictedToken::parse(text).map_err(|_| TokenRefusal::Malformed)?;
    match restricted_token(&store.state(), token.id()) {
        Some(row) => Ok((
            row.check(&token.verifier(), clock::unix_millis())?,
            token.id(),
        )),
        None if store.contact().leader.is_none() => Err(TokenRefusal::NoLeader),
        None => Err(TokenRefusal::Unknown),
    }
}

/// Creates a token. Its text is returned here, and is stored nowhere.
pub async fn create(
    store: &Store,
    by: Operator,
    grant: Grant,
    description: &str,
    expires: Option<UnixMillis>,
) -> Result<(RestrictedToken, RestrictedTokenRow), RestrictedTokenError> {
    let refused = RestrictedTokenError::Refused;
    if description.len() > MAX_DESCRIPTION || description.contains(char::is_control) {
        return Err(refused(format!(
            "its description must be one line of at most {MAX_DESCRIPTION} bytes"
        )));
    }
    let finished = upgrade::require_finished(store, Requester::Operator(by), &OLDEST_MEMBER).await;
    finished.map_err(|error| match error {
        UpgradeError::Store(error) => error.into(),
        other => refused(other.to_string()),
    })?;
    let state = store.state();
    let now = clock::unix_millis();
    let token = state.ca();
    let token = token.and_then(|ca| RestrictedToken::mint(grant.role(), &ca.cert_pem));
    let token = token.ok_or_else(|| refused("the cluster has no valid CA certificate".into()))?;
    for ended in tokens_to_delete(&restricted_tokens(&state), now).map_err(refused)? {
        put(store, ended, None).await?;
    }
    let row = RestrictedTokenRow {
        grant,
        description: description.to_owned(),
        created: now,
        expires,
        revoked: false,
        verifier: token.verifier(),
    };
    put(store, token.id(), Some(&row)).await?;
    add_event(store, by, token.id(), &row.grant, "created").await;
    Ok((token, row))
}

/// Revokes a token, and returns its record. Returns `None` if no restricted token has this ID.
pub async fn revoke(
    store: &Store,
    by: Operator,
    id: TokenId,
) -> Result<Option<RestrictedTokenRow>, RestrictedTokenError> {
    store.linearize().await?;
    let Some(mut row) = restricted_token(&store.state(), id) else {
        return Ok(None);
    };
    if !row.revoked {
        row.revoked = true;
        put(store, id, Some(&row)).await?;
        add_event(store, by, id, &row.grant, "revoked").await;
    }
    Ok(Some(row))
}

async fn put(
    store: &Store,
    id: TokenId,
    row: Option<&RestrictedTokenRow>,
) -> Result<(), RestrictedTokenError> {
    let op = RESTRICTED_TOKENS.named(&id.to_string()).put(row, None)?;
    store.write(op).await?;
    Ok(())
}

async fn add_event(store: &Store, by: Operator, id: TokenId, grant: &Grant, what: &str) {
    let what = format!("token {id} ({grant}) was {what}");
    let event = NewEvent::new(Subject::Cluster, what, "");
    store.add_event(Requester::Operator(by), event).await;
}
