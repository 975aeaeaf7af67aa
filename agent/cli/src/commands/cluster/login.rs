//! `swarmer login`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::use_cluster;
use crate::client::connect::Connect;
use crate::client::default_cluster::Logins;
use crate::client::operator_files::OperatorFiles;
use crate::failure::Failure;
use crate::terminal::output;
use crate::text_file;
use swarmer_core::config::DEFAULT_RPC_PORT;
use swarmer_core::model::{Name, Role};
use swarmer_node::membership::join_client::JoinChannel;
use swarmer_runtime::http_client::host_and_port;
use swarmer_runtime::pki::{Csr, NodeKey, Token};

/// The name in the certificate request; the server replaces it.
const NAME: &str = "operator";

#[derive(Args)]
pub(crate) struct Arguments {
    /// The address of a server: HOST, or HOST:PORT if its RPC port is not 8300
    address: String,
    /// Read the operator token from this file instead of SWARMER_TOKEN; `-` is standard input
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Store the credentials in this directory instead of ~/.swarmer/STACK/DC
    #[arg(long)]
    dir: Option<PathBuf>,
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let token = token(arguments, connect)?;
    let key = NodeKey::generate()?;
    let csr = Csr::new(&key, NAME)?;
    let mut last = None;
    for address in addresses(&arguments.address).await? {
        match JoinChannel::open(address, &token, &csr, NAME).await {
            Ok(channel) => {
                let login = channel.login().await.map_err(Failure::Join)?;
                return save(&login, &key, arguments, connect);
            }
            Err(error) => last = Some(error),
        }
    }
    Err(last.map_or_else(
        || {
            Failure::usage(
                format!("{:?} does not resolve to an address", arguments.address),
                "",
            )
        },
        Failure::Join,
    ))
}

fn save(
    login: &swarmer_node::membership::join_messages::Login,
    key: &NodeKey,
    arguments: &Arguments,
    connect: &Connect<'_>,
) -> Result<(), Failure> {
    let name = |text: &str| {
        Name::new(text).map_err(|error| {
            Failure::not(
                format!("the server sent an invalid cluster name: {error}"),
                "",
            )
        })
    };
    let (stack, dc) = (name(&login.stack)?, name(&login.dc)?);
    if login.servers.is_empty() {
        return Err(Failure::not(
            format!("{stack}:{dc} is still forming: it has no servers yet"),
            "Try again in a moment.",
        ));
    }
    let files = match &arguments.dir {
        Some(folder) => OperatorFiles::at(folder.clone()),
        None => OperatorFiles::of(&stack, &dc)?,
    };
    files.save(login, key)?;
    let folder = files.folder().display().to_string();
    if connect.json() {
        return output::json(&json!({
            "stack": stack, "dc": dc, "dir": folder, "servers": login.servers,
        }));
    }
    let cluster = match arguments.dir {
        Some(_) if folder.contains('/') => folder.clone(),
        Some(_) => format!("./{folder}"),
        None => format!("{stack}:{dc}"),
    };
    let default = Logins::read().and_then(|logins| logins.default_cluster());
    let next = match default.ok().flatten() {
        _ if use_cluster::overridden(connect).is_some() => {
            format!("Try: swarmer status --cluster {cluster}")
        }
        Some(default) if default == cluster => {
            "This is your default cluster. Try: swarmer status".to_owned()
        }
        _ => format!(
            "Make it the default with `swarmer use {cluster}`, or try: swarmer status --cluster {cluster}"
        ),
    };
    output::line(&format!(
        "Logged in to {stack}:{dc} as an operator. The credentials are in {folder}.\n{next}"
    ))
}

/// The operator token, from the file, the option or the environment.
fn token(arguments: &Arguments, connect: &Connect<'_>) -> Result<Token, Failure> {
    let text = match (&arguments.token_file, connect.token()) {
        (Some(path), _) if path.as_os_str() == "-" => text_file::input("-")?,
        (Some(path), _) => text_file::read(path)?,
        (None, Some(token)) => token.expose().to_owned(),
        (None, None) => {
            return Err(Failure::usage(
                "no operator token was given",
                "Set SWARMER_TOKEN, or use --token-file FILE. `swarmer token derive operator` derives the token from the server token.",
            ));
        }
    };
    let token: Token = text.trim().parse()?;
    match token.role() {
        Role::Operator => Ok(token),
        // The operator token can be derived from the server token.
        Role::Server => Ok(token.derive(Role::Operator)?),
        Role::Worker => Err(Failure::not(
            "this is a worker token, and login needs an operator token",
            "`swarmer token derive operator` derives it from the server token.",
        )),
    }
}

async fn addresses(text: &str) -> Result<Vec<SocketAddr>, Failure> {
    let text = host_and_port(text, DEFAULT_RPC_PORT)?;
    let found = tokio::net::lookup_host(&text)
        .await
        .map_err(|error| Failure::file("resolve", &text, error))?;
    Ok(found.collect())
}
