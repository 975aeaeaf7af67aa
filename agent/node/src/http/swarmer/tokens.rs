//! `/v1/swarmer/tokens`: join tokens. A token itself is only shown when it is made.

use crate::http::base::{Api, Object, Outcome, Problem, Reply, Request};
use crate::http::responses::{CreatedToken, TokenSummary};
use crate::membership::authority::AuthorityError;
use swarmer_core::model::{Role, TokenId, TokenRow};
use swarmer_core::state::State;
use swarmer_runtime::pki::Token;

impl From<AuthorityError> for Problem {
    fn from(error: AuthorityError) -> Self {
        match error {
            AuthorityError::Store(error) => Self::Store(error),
            other => Self::Failed(other.to_string()),
        }
    }
}

fn view(row: &TokenRow, state: &State) -> TokenSummary {
    TokenSummary {
        id: row.id.to_string(),
        role: row.role,
        description: row.description.clone(),
        created: row.created.0,
        revoked: state.is_revoked(row.id),
    }
}

fn view_of(api: &Api, id: TokenId) -> Option<TokenSummary> {
    let state = api.store().state();
    state.token(id).map(|row| view(row, &state))
}

pub(crate) async fn list(api: Api, request: Request) -> Outcome {
    api.parts().authority()?;
    api.store().linearize().await?;
    let state = api.store().state();
    let views: Vec<TokenSummary> = state.tokens().map(|row| view(row, &state)).collect();
    Ok(Reply::json(request.pretty(), &views))
}

fn role(input: &Object) -> Result<Role, Problem> {
    input.text("Role")?.parse().map_err(Problem::Bad)
}

async fn make(api: &Api, request: &Request, role: Role, description: &str) -> Outcome {
    let authority = api.parts().authority()?;
    let by = request.caller.operator();
    let token = authority.create_token(by, role, description).await?;
    let missing = "the token was created, but has not been replicated to this node yet";
    let created = CreatedToken {
        summary: view_of(api, token.id()).ok_or(Problem::Failed(missing.into()))?,
        token: Token::expose(&token),
    };
    Ok(Reply::json(request.pretty(), &created))
}

pub(crate) async fn create(api: Api, request: Request) -> Outcome {
    let input = Object::parse(&request.body)?;
    let (role, description) = (role(&input)?, input.text("Description")?);
    make(&api, &request, role, &description).await
}

/// Makes a token, and revokes all others of its role.
pub(crate) async fn rotate(api: Api, request: Request) -> Outcome {
    let role = role(&Object::parse(&request.body)?)?;
    let state = api.store().state();
    let old = state.tokens().filter(|row| row.role == role);
    let old = old.filter(|row| !state.is_revoked(row.id));
    let old: Vec<TokenId> = old.map(|row| row.id).collect();
    let made = make(&api, &request, role, "").await?;
    let (authority, by) = (api.parts().authority()?, request.caller.operator());
    for id in old {
        authority.revoke_token(by, id).await?;
    }
    Ok(made)
}

pub(crate) async fn revoke(api: Api, request: Request) -> Outcome {
    let id = request.argument("Missing token id")?;
    let id: TokenId = id.parse().map_err(Problem::Bad)?;
    let missing = || {
        Problem::Missing(format!(
            "there is no token {id}; `swarmer token list` shows them"
        ))
    };
    view_of(&api, id).ok_or_else(missing)?;
    let by = request.caller.operator();
    api.parts().authority()?.revoke_token(by, id).await?;
    let view = view_of(&api, id).ok_or_else(missing)?;
    Ok(Reply::json(request.pretty(), &view))
}
