//! `swarmer config`.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::json;

use crate::client::connect::Connect;
use crate::commands::cluster::cloud_init;
use crate::failure::Failure;
use crate::terminal::output;
use crate::text_file;
use swarmer_core::config::{Config, Servers, schema, servers_schema};

const CONFIG: &str = "/etc/swarmer/swarmer.yaml";
const SERVERS: &str = "servers.yml";

/// Check swarmer.yaml and servers.yml, and print their JSON Schemas.
#[derive(Subcommand)]
pub enum ConfigCommand {
    /// Validate a configuration file, and exit with code 78 if it has errors.
    Check {
        /// File to validate (default: /etc/swarmer/swarmer.yaml, or servers.yml with --servers)
        file: Option<PathBuf>,
        /// Validate servers.yml, the list of a cluster's machines, instead of a node's configuration. With --json, print the list with its defaults filled in
        #[arg(long)]
        servers: bool,
    },
    /// Print the JSON Schema of swarmer.yaml or servers.yml.
    Schema {
        /// Print the schema of servers.yml instead of swarmer.yaml
        #[arg(long)]
        servers: bool,
    },
}

pub(crate) fn run(command: &ConfigCommand, connect: &Connect<'_>) -> Result<(), Failure> {
    match command {
        ConfigCommand::Schema { servers: false } => output::json(&schema()),
        ConfigCommand::Schema { servers: true } => output::json(&servers_schema()),
        ConfigCommand::Check { file, servers } => {
            let default = if *servers { SERVERS } else { CONFIG };
            let file = file.as_deref().unwrap_or(Path::new(default));
            if *servers {
                check_servers(file, connect)
            } else {
                check(file, connect)
            }
        }
    }
}

fn check(file: &Path, connect: &Connect<'_>) -> Result<(), Failure> {
    let path = file.display().to_string();
    let text = text_file::read(file)?;
    let config = Config::parse(&path, &text).map_err(Failure::Config)?;
    for warning in config.warnings() {
        eprintln!("swarmer: {warning}");
    }
    if let Some(note) = config.swarm_networks() {
        eprintln!("swarmer: {note}");
    }
    if connect.json() {
        output::json(&json!({"file": path, "warnings": config.warnings().len()}))
    } else {
        output::line(&format!(
            "{path} is valid: it configures a {} of {}:{}",
            config.role, config.stack, config.dc
        ))
    }
}

fn check_servers(file: &Path, connect: &Connect<'_>) -> Result<(), Failure> {
    let servers = cloud_init::read(file)?;
    if connect.json() {
        output::json(&as_json(&servers))
    } else {
        output::line(&format!(
            "{} is valid: it describes the cluster {}:{} (servers: {}, workers: {})",
            file.display(),
            servers.stack,
            servers.dc,
            servers.voters().count(),
            servers.servers.len() - servers.voters().count(),
        ))
    }
}

fn as_json(servers: &Servers) -> serde_json::Value {
    let machines = servers.servers.iter().map(|machine| {
        json!({
            "name": machine.name, "ip": machine.ip, "role": machine.role,
            "memory": machine.memory, "cpus": machine.cpus, "disk": machine.disk,
        })
    });
    json!({
        "stack": servers.stack, "dc": servers.dc, "admin_network": servers.admin_network,
        "servers": machines.collect::<Vec<_>>(),
    })
}
