//! `swarmer token`.

use std::io::IsTerminal as _;

use clap::Subcommand;
use serde_json::{Value, json};

use crate::client::connect::{self, Connect, TOKEN};
use crate::failure::Failure;
use crate::terminal::consent::Yes;
use crate::terminal::output;
use crate::terminal::table::Table;
use crate::text_file;
use swarmer_core::model::Role;
use swarmer_node::http::responses::{CreatedToken, TokenSummary};
use swarmer_runtime::http_client::{Request, escape_path};
use swarmer_runtime::pki::Token;

/// Create, list and revoke join tokens.
#[derive(Subcommand)]
pub(crate) enum TokenCommand {
    /// Generate the server token for a new cluster.
    New,
    /// Derive the worker or operator token from a server token.
    ///
    /// The server token is read from SWARMER_TOKEN, or from standard input if that is not set.
    Derive {
        /// Role of the token to derive: worker or operator
        role: Role,
    },
    /// Create an additional token for a role.
    ///
    /// The token is printed only once. Requires operator access.
    Create {
        /// Role of the new token: server, worker or operator
        role: Role,
        /// Description to show in `swarmer token list`
        #[arg(long, default_value = "")]
        description: String,
    },
    /// Create a new token for a role, and revoke the role's other tokens.
    ///
    /// Running nodes are not affected. Requires operator access.
    Rotate {
        /// Role of the new token: server, worker or operator
        role: Role,
        #[command(flatten)]
        yes: Yes,
    },
    /// Revoke a token.
    ///
    /// Nodes can no longer join with the token, and operators who logged in with it are logged out.
    /// Requires operator access.
    Revoke {
        /// ID of the token, as shown by `swarmer token list`
        id: String,
        #[command(flatten)]
        yes: Yes,
    },
    /// List the cluster's tokens, without their secrets.
    ///
    /// Requires operator access.
    List,
}

pub(crate) async fn run(command: &TokenCommand, connect: &Connect<'_>) -> Result<(), Failure> {
    const TOKENS: &str = "/v1/swarmer/tokens";
    match command {
        TokenCommand::New => show(&Token::generate_server(), connect),
        TokenCommand::Derive { role } => show(&server_token()?.derive(*role)?, connect),
        TokenCommand::Create { role, description } => {
            let body = json!({"Role": role, "Description": description});
            make(&format!("{TOKENS}/create"), &body, connect).await
        }
        TokenCommand::Rotate { role, yes } => {
            let costs = [revoked(*role, "All other tokens of this role will be")];
            yes.to(&format!("Create a new {role} token"), &costs)?;
            make(&format!("{TOKENS}/rotate"), &json!({"Role": role}), connect).await
        }
        TokenCommand::Revoke { id, yes } => {
            if yes.is_needed() {
                let rows: Vec<TokenSummary> = connect::read(&connect.operator()?, TOKENS).await?;
                if let Some(row) = rows.iter().find(|row| row.id == *id && !row.revoked) {
                    let costs = [revoked(row.role, "The token will be")];
                    yes.to(&format!("Revoke the {} token {id}", row.role), &costs)?;
                }
            }
            let path = format!("{TOKENS}/revoke/{}", escape_path(id));
            let answer = connect::ask(&connect.operator()?, Request::put(&path, "")).await?;
            match connect.json() {
                true => output::json(&connect::parse::<Value>(&answer)?),
                false => output::line(&format!(
                    "{id} is revoked: no node can join with it, and no operator is logged in with it"
                )),
            }
        }
        TokenCommand::List => {
            let answer = connect::ask(&connect.operator()?, Request::get(TOKENS)).await?;
            if connect.json() {
                return output::json(&connect::parse::<Value>(&answer)?);
            }
            let rows: Vec<TokenSummary> = connect::parse(&answer)?;
            let mut table = Table::new(&["ID", "ROLE", "STATE", "DESCRIPTION"]);
            for row in rows {
                let state = if row.revoked { "revoked" } else { "valid" };
                table.row([
                    row.id,
                    row.role.to_string(),
                    state.to_owned(),
                    row.description,
                ]);
            }
            output::raw(table.render().as_bytes())
        }
    }
}

/// What that costs; running nodes have certificates.
fn revoked(role: Role, which: &str) -> String {
    let lost = match role {
        Role::Operator => "operators who logged in with a revoked token are logged out",
        Role::Server | Role::Worker => "new machines cannot join with a revoked token",
    };
    format!("{which} revoked permanently: {lost}. Running nodes are not affected.")
}

fn show(token: &Token, connect: &Connect<'_>) -> Result<(), Failure> {
    match connect.json() {
        true => output::json(&json!({
            "token": token.expose(), "role": token.role(), "id": token.id().to_string(),
        })),
        false => output::line(&token.expose()),
    }
}

async fn make(path: &str, body: &Value, connect: &Connect<'_>) -> Result<(), Failure> {
    let request = Request::put(path, body.to_string());
    let answer = connect::ask(&connect.operator()?, request).await?;
    if connect.json() {
        return output::json(&connect::parse::<Value>(&answer)?);
    }
    output::line(&connect::parse::<CreatedToken>(&answer)?.token)
}

fn server_token() -> Result<Token, Failure> {
    let text = match std::env::var(TOKEN) {
        Ok(text) => text,
        Err(_) => {
            if std::io::stdin().is_terminal() {
                eprintln!("swarmer: paste the server token, then press Ctrl-D");
            }
            text_file::input("-")?
        }
    };
    if text.trim().is_empty() {
        return Err(Failure::usage(
            "no server token was given in SWARMER_TOKEN or on standard input",
            "pass the cluster's server token; for a new cluster, generate one with `swarmer token new`",
        ));
    }
    Ok(text.trim().parse()?)
}
