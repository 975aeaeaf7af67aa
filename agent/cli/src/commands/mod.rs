//! The command line.
//!
//! Results go to standard output, everything else to standard error. An error says what to do next.
//! Exit codes: 2 for a wrong command line, 78 for a wrong configuration, 1 for any other failure.
//! Secrets are printed only by the commands that exist to print one.

mod applications;
mod cluster;
mod command_line;
mod discovery;
mod node;
#[cfg(test)]
mod test_released;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};

use applications::{certificate, deploy, docker, proxy, registry, stack, volume};
use cluster::{ca, cloud_init, leave, limits, login, members, snapshot, status, swarm, token, why};
use discovery::{catalog, dns, event, kv, lock, services, watch};
use node::{agent, config, discover, log_level, trust, version};

use crate::client::connect::{Common, Connect};
use crate::failure::Failure;
use crate::systemd::{engine_unit, package_unit};
use crate::terminal::output;
use crate::{console, demo, upgrade, web_ui};
use swarmer_runtime::task;

/// Docker Swarm clusters with service discovery, DNS, a key-value store and an image registry.
#[derive(Parser)]
#[command(name = "swarmer", version)]
struct Arguments {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    program: Program,
}

#[derive(Subcommand)]
enum Program {
    /// Run this node's agent.
    #[command(after_help = agent::exit_codes())]
    Agent {
        /// The node's configuration file.
        #[arg(long, value_name = "FILE", default_value = "/etc/swarmer/swarmer.yaml")]
        config: PathBuf,
    },
    /// Run a demo cluster on this machine's loopback addresses (no root, no Docker).
    Demo(demo::Arguments),
    #[command(flatten)]
    Ask(Command),
    /// Print shell completions.
    Completions {
        /// bash, zsh, fish, elvish or powershell
        shell: clap_complete::Shell,
    },
}

#[derive(Subcommand)]
enum Command {
    /// Show the cluster's state.
    Status(status::Arguments),
    /// Tell what happened to the cluster, a node or a service, and why.
    Why(why::Arguments),
    /// List or remove members.
    Members(members::Arguments),
    /// Show how much clients store, and how much they may; or change that.
    Limits(limits::Arguments),
    /// Keys and values.
    #[command(subcommand)]
    Kv(kv::KvCommand),
    /// Run a command while no other node runs it: swarmer lock backup ./backup.sh
    Lock(lock::Arguments),
    /// Run a command whenever keys, services, nodes or checks change.
    Watch(watch::Arguments),
    /// List services, or the instances of one with their failing checks; register one.
    Services(services::Arguments),
    /// List names for scripts, as `consul catalog` does.
    #[command(subcommand)]
    Catalog(catalog::CatalogCommand),
    /// Send an event to the cluster's nodes.
    Event(event::Arguments),
    /// Deploy a Compose file on the cluster's Swarm, and say first what changes (operators only).
    Deploy(deploy::Arguments),
    /// The stacks, their last deploys, and the way back to one.
    #[command(subcommand)]
    Stack(stack::StackCommand),
    /// The data of services: where it is; move, copy and restore it (operators only).
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// The images in the cluster's registry.
    #[command(subcommand)]
    Registry(registry::RegistryCommand),
    /// HTTPS from outside: show which names lead to which services, switch it on or off.
    #[command(alias = "entry")]
    Proxy(proxy::Arguments),
    /// Certificates of services: list them, or bring your own.
    #[command(subcommand)]
    Certificate(certificate::CertificateCommand),
    /// Open the web page on this machine, with an operator's rights.
    Ui(web_ui::Arguments),
    /// Run the docker command on a cluster, over TLS: swarmer docker STACK:DC service ls
    Docker(docker::Arguments),
    /// Show which servers `join` finds, and why it leaves out others.
    Discover(discover::Arguments),
    /// Resolve a cluster's DNS names on this machine.
    #[command(subcommand)]
    Dns(dns::DnsCommand),
    /// Create, list and revoke join tokens.
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// The Docker Swarm of the cluster's engines.
    #[command(subcommand)]
    Swarm(swarm::SwarmCommand),
    /// Log in to a cluster as an operator: writes the credentials to ~/.swarmer/STACK/DC.
    Login(login::Arguments),
    /// Replace all machines by those of a new image, one after another, and stop when something is wrong.
    Upgrade(Box<upgrade::Arguments>),
    /// Let a node leave its cluster for good (operators only).
    Leave(leave::Arguments),
    /// Print a machine's cloud-init user-data, or write a seed ISO.
    CloudInit(cloud_init::Arguments),
    /// Check swarmer.yaml and servers.yml, and print their JSON Schemas.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Save, restore and inspect snapshots of the state.
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Show the certificate of the cluster's CA.
    #[command(subcommand)]
    Ca(ca::CaCommand),
    /// Make this machine and its Docker trust a cluster's CA, or undo that.
    Trust(trust::Arguments),
    /// Show or change what the agent logs, without a restart (operators only).
    LogLevel(log_level::Arguments),
    /// Print what the node's screen shows, again whenever it changes.
    Console(console::Arguments),
    /// Wait until the Docker Engine may start with the Swarm state that it has.
    #[command(hide = true)]
    EngineStarting(engine_unit::Arguments),
    /// Take this node's containers out of DNS, since the Docker Engine is about to stop.
    #[command(hide = true)]
    EngineStopping(engine_unit::Arguments),
    /// Wait until this node's agent does its part in the cluster.
    #[command(hide = true)]
    AgentWhole(package_unit::Arguments),
    /// Print the versions of this program and of the agent.
    Version,
}

pub(crate) fn main() -> ExitCode {
    let parsed = command_line::parse(std::env::args_os());
    let Arguments { common, program } = parsed.unwrap_or_else(|error| error.exit());
    let common = common.with_environment(|name| std::env::var(name).ok());
    match program {
        Program::Agent { config } => agent::main(&config),
        Program::Demo(arguments) => demo::main(&arguments, common.json),
        Program::Ask(command) => match &command {
            // It serves with all cores.
            Command::Proxy(entry) if let Some(socket) = entry.serves() => proxy::serve(socket),
            _ => exit(ask(command, &common)),
        },
        Program::Completions { shell } => {
            let mut script = Vec::new();
            let mut command = Arguments::command();
            clap_complete::generate(shell, &mut command, "swarmer", &mut script);
            exit(output::raw(&script))
        }
    }
}

fn exit(done: Result<(), Failure>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

fn ask(command: Command, common: &Common) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::file("start", "the runtime", error))?;
    task::block_on(&runtime, run(command, &Connect::new(common)))
}

async fn run(command: Command, connect: &Connect<'_>) -> Result<(), Failure> {
    match command {
        Command::Status(arguments) => status::run(&arguments, connect).await,
        Command::Why(arguments) => why::run(&arguments, connect).await,
        Command::Members(arguments) => members::run(&arguments, connect).await,
        Command::Limits(arguments) => limits::run(&arguments, connect).await,
        Command::Kv(command) => kv::run(command, connect).await,
        Command::Lock(arguments) => lock::run(&arguments, connect).await,
        Command::Watch(arguments) => watch::run(&arguments, connect).await,
        Command::Catalog(command) => catalog::run(&command, connect).await,
        Command::Event(arguments) => event::run(&arguments, connect).await,
        Command::Services(arguments) => services::run(&arguments, connect).await,
        Command::Deploy(arguments) => deploy::run(&arguments, connect).await,
        Command::Stack(command) => stack::run(&command, connect).await,
        Command::Volume(command) => volume::run(&command, connect).await,
        Command::Registry(command) => registry::run(&command, connect).await,
        Command::Proxy(arguments) => proxy::run(&arguments, connect).await,
        Command::Certificate(command) => certificate::run(&command, connect).await,
        Command::Ui(arguments) => web_ui::run(&arguments, connect).await,
        Command::Discover(arguments) => discover::run(&arguments, connect).await,
        Command::Dns(command) => dns::run(&command, connect).await,
        Command::Docker(arguments) => docker::run(&arguments, connect).await,
        Command::Token(command) => token::run(&command, connect).await,
        Command::Login(arguments) => login::run(&arguments, connect).await,
        Command::Swarm(command) => swarm::run(&command, connect).await,
        Command::Upgrade(arguments) => upgrade::run(&arguments, connect).await,
        Command::Leave(arguments) => leave::run(&arguments, connect).await,
        Command::CloudInit(arguments) => cloud_init::run(&arguments, connect),
        Command::Config(command) => config::run(&command, connect),
        Command::Snapshot(command) => snapshot::run(&command, connect).await,
        Command::Ca(command) => ca::run(&command, connect).await,
        Command::Trust(arguments) => trust::run(&arguments, connect),
        Command::LogLevel(arguments) => log_level::run(&arguments, connect).await,
        Command::Console(arguments) => console::run(&arguments, connect).await,
        Command::EngineStarting(arguments) => engine_unit::starting(&arguments, connect).await,
        Command::EngineStopping(arguments) => engine_unit::stopping(&arguments, connect).await,
        Command::AgentWhole(arguments) => package_unit::run(&arguments, connect).await,
        Command::Version => version::run(connect).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_are_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn wrong_arguments_are_refused() {
        for words in [
            &["swarmer"][..],
            &["swarmer", "fly"],
            &["swarmer", "demo", "--servers", "0"],
            &["swarmer", "demo", "--servers", "10"],
            &["swarmer", "demo", "--detach", "stop"],
            &["swarmer", "kv", "get"],
            &["swarmer", "kv", "delete", "a", "--recurse", "--cas", "1"],
            &["swarmer", "token", "derive", "king"],
            &["swarmer", "status", "--timeout", "3s"],
        ] {
            assert!(Arguments::try_parse_from(words).is_err(), "{words:?}");
        }
    }
}
