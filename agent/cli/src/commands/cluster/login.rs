//! `swarmer login`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use crate::client::connect::Connect;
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
    /// A server of the cluster: HOST or HOST:PORT, the port being its RPC port (8300).
    address: String,
    /// A file with the operator token, instead of SWARMER_TOKEN; `-` is standard input
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Where to put the files, instead of ~/.swarmer/STACK/DC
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
        || Failure::usage(format!("{:?} has no address", arguments.address), ""),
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
        Name::new(text)
            .map_err(|error| Failure::not(format!("the server sent a wrong name: {error}"), ""))
    };
    let (stack, dc) = (name(&login.stack)?, name(&login.dc)?);
    if login.servers.is_empty() {
        return Err(Failure::not(
            format!("{stack}:{dc} is still forming: it has no servers yet"),
            "try again in a moment",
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
    output::line(&format!(
        "you are an operator of {stack}:{dc}; the files are in {folder}\ntry: swarmer status --cluster {cluster}"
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
                "put it into SWARMER_TOKEN, or into a file and use --token-file FILE; `swarmer token derive operator` makes it from the server token",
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
            "`swarmer token derive operator` makes it from the server token",
        )),
    }
}

async fn addresses(text: &str) -> Result<Vec<SocketAddr>, Failure> {
    let text = host_and_port(text, DEFAULT_RPC_PORT)?;
    let found = tokio::net::lookup_host(&text)
        .await
        .map_err(|error| Failure::file("find", &text, error))?;
    Ok(found.collect())
}
