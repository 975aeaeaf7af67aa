//! What else a revocation concerns: the login that is derived from a server token, and the tokens that stay valid.

use super::TOKENS;
use crate::client::connect::{self, Connect};
use crate::client::login;
use crate::failure::Failure;
use crate::terminal::consent::Consent;
use crate::terminal::output;
use crate::terminal::table::clean;
use serde_json::{Value, json};
use swarmer_api::responses::{CreatedToken, Identity, TokenRole, TokenSummary};
use swarmer_core::model::Role;
use swarmer_runtime::http_client::escape_path;
use swarmer_runtime::task::clock;

const OPERATOR: TokenRole = TokenRole::Join(Role::Operator);

pub(super) struct Revocation<'r> {
    named: Vec<&'r TokenSummary>,
    /// The other valid tokens.
    others: Vec<&'r TokenSummary>,
}

pub(super) async fn revoke(id: &str, connect: &Connect<'_>) -> Result<Value, Failure> {
    let path = format!("{TOKENS}/revoke/{}", escape_path(id));
    connect::parse(&connect::put(&connect.operator()?, &path, "").await?)
}

impl<'r> Revocation<'r> {
    pub(super) fn of(rows: &'r [TokenSummary], is_named: impl Fn(&TokenSummary) -> bool) -> Self {
        let (named, mut others): (Vec<_>, Vec<_>) = rows.iter().partition(|row| is_named(row));
        others
            .retain(|row| !row.revoked && row.expires.is_none_or(|end| end > clock::unix_millis()));
        Self { named, others }
    }

    /// The role of the named tokens, unless nothing is left to revoke.
    pub(super) fn role(&self) -> Option<TokenRole> {
        Some(
            self.named
                .iter()
                .find(|row| !row.revoked || self.derived(Role::Operator).is_some())?
                .role,
        )
    }

    /// The valid token of this role that is derived from a named one.
    fn derived(&self, role: Role) -> Option<&TokenSummary> {
        let founding = |rows: &[&'r TokenSummary], role| {
            rows.iter()
                .copied()
                .find(|row| row.role == TokenRole::Join(role) && row.is_founding())
        };
        founding(&self.named, Role::Server).and(founding(&self.others, role))
    }

    pub(super) fn confirm(&self, yes: Consent, act: &str, cost: String) -> Result<(), Failure> {
        if let Some(login) = self.derived(Role::Operator) {
            output::note(&format!(
                "The operator token {} is derived from the server token, and ends with it. Every colleague, CI job or script that has logged in with either token then needs one from `swarmer token create operator`.",
                login.id
            ));
        }
        yes.confirm_if_interactive(act, &[cost])
    }

    /// Revokes the derived operator token, unless that would lock this operator out.
    pub(super) async fn end_login(&self, connect: &Connect<'_>) -> Result<(), Failure> {
        let Some(login) = self.derived(Role::Operator) else {
            return Ok(());
        };
        match replace_own_login(&login.id, connect).await {
            Ok(()) => drop(revoke(&login.id, connect).await?),
            Err(why) => output::note(&format!(
                "Warning: the server token can still log in, because your own login was not replaced: {why}\nLog in with an operator token of your own, and run `swarmer token revoke {}`.",
                login.id
            )),
        }
        Ok(())
    }

    /// Names the valid tokens that the holder of a revoked one may have.
    pub(super) fn report_remaining(&self) {
        if let Some(worker) = self.derived(Role::Worker) {
            output::note(&format!(
                "The worker token {0} is derived from the server token, and stays valid. Once your workers' configuration has another one, run `swarmer token revoke {0}`.",
                worker.id
            ));
        }
        let operators = self
            .named
            .iter()
            .copied()
            .filter(|row| row.role == OPERATOR && !row.revoked)
            .chain(self.derived(Role::Operator));
        let later = self.others.iter().filter(|row| {
            operators
                .clone()
                .any(|operator| may_be_later(row, operator))
        });
        let lines = Vec::from_iter(
            later.map(|row| format!("  {}  {}  {}", row.id, row.role, clean(&row.description))),
        );
        if !lines.is_empty() {
            output::note(&format!(
                "These tokens stay valid, and the revoked operator may have created them:\n{}",
                lines.join("\n")
            ));
        }
    }
}

fn may_be_later(token: &TokenSummary, operator: &TokenSummary) -> bool {
    match token.role {
        TokenRole::Join(_) => !token.is_founding() && token.created >= operator.created,
        TokenRole::Restricted(_) => token.created_at >= operator.created_at,
    }
}

async fn own_token(connect: &Connect<'_>) -> Result<Option<String>, Failure> {
    let identity: Identity = connect::read(&connect.operator()?, "/v1/swarmer/whoami").await?;
    Ok(identity.token)
}

/// If this command is logged in with the token `ending`, stores a new operator token and verifies it.
async fn replace_own_login(ending: &str, connect: &Connect<'_>) -> Result<(), Failure> {
    if own_token(connect).await?.as_deref() != Some(ending) {
        return Ok(());
    }
    let files = connect
        .files()?
        .ok_or_else(|| Failure::new("this command has no stored login", ""))?;
    let body = json!({ "Role": Role::Operator, "Description": "replaces the founding login" });
    let path = format!("{TOKENS}/create");
    let created: CreatedToken =
        connect::parse(&connect::put(&connect.operator()?, &path, body.to_string()).await?)?;
    login::change_token(&files, &created.token.expose().parse()?).await?;
    if own_token(connect).await?.as_ref() != Some(&created.summary.id) {
        return Err(Failure::new(
            "the cluster does not accept the new login",
            "",
        ));
    }
    output::note(&format!(
        "Your login now uses the operator token {}, which is stored in {}.",
        created.summary.id,
        files.directory().display()
    ));
    Ok(())
}
