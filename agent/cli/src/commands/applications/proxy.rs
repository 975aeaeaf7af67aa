//! `swarmer entry`: the way in from outside.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use ipnet::IpNet;
use serde_json::{Value, json};

use super::certificate;
use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::output;
use crate::terminal::table::Table;
use swarmer_core::config::{Log, LogFormat, LogLevel};
use swarmer_core::plan::proxy::{Setting, network};
use swarmer_node::machine::log;
use swarmer_runtime::http_client::Request;
use swarmer_runtime::task::{self, Chain};

const ENTRY: &str = "/v1/swarmer/entry";

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    act: Option<Act>,
}

#[derive(Subcommand)]
enum Act {
    /// Serve HTTPS for every service with the label swarmer.host, on all servers (operators only).
    On {
        /// Who signs the certificates: letsencrypt, letsencrypt-staging, the https:// address of another
        /// ACME directory, or cluster. Naming one accepts its terms.
        #[arg(long)]
        ca: String,
        /// Workers that serve the web, too
        #[arg(long, value_delimiter = ',', value_name = "NAMES")]
        nodes: Vec<String>,
        /// Load balancers that are believed when they name the client: addresses or networks
        #[arg(long, value_delimiter = ',', value_name = "NETWORKS", value_parser = network)]
        trusted: Vec<IpNet>,
        /// Only make certificates, for a Traefik that serves the web: it finds them in
        /// /run/swarmer/traefik/swarmer.yml on each of these nodes
        #[arg(long, conflicts_with = "trusted")]
        certificates_only: bool,
    },
    /// Close it. Certificates are kept (operators only).
    Off,
    /// Serve the requests: what swarmer-entry.service runs.
    #[command(hide = true)]
    Serve {
        /// Where the agent finds it
        #[arg(long, default_value = swarmer_proxy::SOCKET)]
        socket: PathBuf,
    },
}

impl Arguments {
    /// The socket, if this is the process that serves the requests.
    pub(crate) fn serves(&self) -> Option<&Path> {
        match &self.act {
            Some(Act::Serve { socket }) => Some(socket),
            _ => None,
        }
    }
}

/// Runs that process.
pub(crate) fn serve(socket: &Path) -> ExitCode {
    log::set_up(&Log {
        level: LogLevel::Info,
        format: LogFormat::Auto,
    });
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let ended = match runtime {
        Ok(runtime) => task::block_on(&runtime, swarmer_proxy::run(socket)),
        Err(error) => {
            eprintln!("swarmer: can't start: {error}");
            return ExitCode::FAILURE;
        }
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{}", Chain(&error));
            ExitCode::FAILURE
        }
    }
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let operator = connect.operator()?;
    match &arguments.act {
        None => {}
        Some(Act::On {
            ca,
            nodes,
            trusted,
            certificates_only,
        }) => {
            let setting = Setting {
                ca: ca.clone(),
                nodes: nodes.clone(),
                trusted: trusted.clone(),
                certificates_only: *certificates_only,
                ..Setting::default()
            };
            let body = json!(setting).to_string();
            connect::ask(&operator, Request::put(ENTRY, body)).await?;
        }
        Some(Act::Off) => drop(connect::ask(&operator, Request::delete(ENTRY)).await?),
        // `main` has taken care of it.
        Some(Act::Serve { .. }) => return Ok(()),
    }
    let answer = connect::ask(&operator, Request::get(ENTRY)).await?;
    let found: Value = connect::parse(&answer)?;
    match connect.json() {
        true => output::json(&found),
        false => output::raw(text(&found).as_bytes()),
    }
}

fn words(list: &Value) -> String {
    let words = list.as_array().into_iter().flatten();
    let words: Vec<&str> = words.filter_map(Value::as_str).collect();
    words.join(" ")
}

fn text(found: &Value) -> String {
    let Some(ca) = found["Setting"]["ca"].as_str() else {
        return "closed: `swarmer entry on --ca letsencrypt` opens it\n".to_owned();
    };
    let list = |key: &str| found[key].as_array().cloned().unwrap_or_default();
    let (sites, problems) = (list("Sites"), list("Problems"));
    let only = found["Setting"]["certificates_only"] == true;
    let mut text = match only {
        true => format!(
            "certificates from {ca}, for Traefik: each node that serves the web has them in /run/swarmer/traefik/swarmer.yml\n"
        ),
        false => format!("open, with certificates from {ca}\n"),
    };
    for name in list("Gone").iter().filter_map(Value::as_str) {
        text += &format!(
            "{name} has left the cluster: if another worker has its name, `swarmer entry on` must name it again\n"
        );
    }
    if sites.is_empty() && problems.is_empty() {
        text += match only {
            true => "no service has a name yet, in the label swarmer.host or in Traefik's labels\n",
            false => "no service has the label swarmer.host yet\n",
        };
        return text;
    }
    let mut table = Table::new(&["SERVICE", "NAMES", "STATE"]);
    for site in &sites {
        let state = match (site["Closed"] == true, site["Stopped"] == true) {
            (true, _) => "closed",
            _ if only => "Traefik's",
            (_, true) => "no replicas",
            _ => "open",
        };
        let service = site["Service"].as_str().unwrap_or_default().to_owned();
        table.row([service, words(&site["Places"]), state.to_owned()]);
    }
    text += &format!("\n{}", table.render());
    let certificates = certificate::table("CERTIFICATE", &list("Certificates"));
    text += &format!("\n{certificates}");
    for problem in problems {
        let part = |key: &str| problem[key].as_str().unwrap_or_default();
        text += &format!("\n{}: {}\n", part("Service"), part("What"));
    }
    text
}
