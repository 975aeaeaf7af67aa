//! The command line.
//!
//! Results go to standard output, everything else to standard error. An error says what to do next.
//! Exit codes: 2 for a wrong command line, 78 for a wrong configuration, 1 for any other failure.
//! Secrets are printed only by the commands that exist to print one.

#[cfg(test)]
mod test_manual;
#[cfg(test)]
mod test_released;

mod agent;
mod command_line;
mod discover;
mod effect;
mod help;
mod proxy_process;
mod restore;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use swarmer_cli::client::connect::{Common, Connect, NODE_CONFIG};
use swarmer_cli::commands::{Command, Work};
use swarmer_cli::failure::Failure;
use swarmer_cli::terminal::{self, output, progress};
use swarmer_runtime::task;

use self::effect::Effect;
use crate::systemd::{engine_unit, package_unit};
use crate::{console, demo, host};

/// Run Compose files on a self-healing Docker Swarm cluster with HTTPS, backups and rolling upgrades.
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
    /// Run the agent of this node
    #[command(after_help = agent::exit_codes())]
    Agent {
        /// The node's configuration file.
        #[arg(long, value_name = "FILE", default_value = NODE_CONFIG)]
        config: PathBuf,
    },
    /// Run a demo cluster on this machine, with or without Docker
    Demo(demo::Arguments),
    #[command(flatten)]
    Operator(Command),
    #[command(flatten)]
    Linux(LinuxCommand),
    /// Inspect or change this host for `init`, `members add`, `join` and `uninstall`
    #[command(subcommand, hide = true)]
    Host(host::HostCommand),
    /// Print a shell completion script
    Completions {
        /// The shell to generate the completion script for
        shell: clap_complete::Shell,
    },
}

/// The commands that need the agent's code or a Linux host.
#[derive(Subcommand)]
enum LinuxCommand {
    /// List the machines that the `join` setting discovers
    Discover(discover::Arguments),
    /// Restore a cluster from its off-site backup, on a fresh machine
    Restore(restore::Arguments),
    /// Show the live status screen of this node
    Console(console::Arguments),
    /// Delay Docker's start until the agent confirms that this node's Swarm state is up to date
    #[command(hide = true)]
    EngineStarting(engine_unit::Arguments),
    /// Remove this node's containers from DNS before the Docker Engine stops
    #[command(hide = true)]
    EngineStopping(engine_unit::Arguments),
    /// Wait until this node's agent is healthy
    #[command(hide = true)]
    AgentWhole(package_unit::Arguments),
}

pub(crate) fn main() -> ExitCode {
    let parsed = command_line::parse(std::env::args_os());
    let (Arguments { common, program }, effect) = parsed.unwrap_or_else(|error| error.exit());
    let common = common.with_environment(|name| std::env::var(name).ok());
    terminal::set_up(common.json);
    match program {
        Program::Agent { config } => agent::main(&config),
        Program::Demo(arguments) => demo::main(&arguments, common.json),
        // It serves with all cores.
        Program::Operator(Command::Proxy(ref arguments))
            if let Some(socket) = arguments.serves() =>
        {
            proxy_process::serve(socket)
        }
        Program::Operator(command) => {
            exit(complete(effect, &common, |connect| command.run(connect)))
        }
        Program::Linux(command) => exit(complete(effect, &common, |connect| {
            Box::pin(run(command, connect))
        })),
        Program::Host(command) => exit(host::run(&command)),
        Program::Completions { shell } => {
            let mut script = Vec::new();
            let mut command = command_line::command();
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

fn complete(
    effect: Effect,
    common: &Common,
    start: impl for<'a> FnOnce(&'a Connect<'a>) -> Work<'a>,
) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::file("start", "the runtime", error))?;
    let connect = Connect::new(common);
    if effect.changes_cluster {
        connect.announce_default()?;
    }
    let work = start(&connect);
    let done = match effect.shows_progress {
        true => task::block_on(&runtime, progress::during("Waiting for a response", work)),
        false => task::block_on(&runtime, work),
    };
    done.map_err(|failure| connect.explain(failure))
}

async fn run(command: LinuxCommand, connect: &Connect<'_>) -> Result<(), Failure> {
    match command {
        LinuxCommand::Discover(arguments) => discover::run(&arguments, connect).await,
        LinuxCommand::Restore(arguments) => restore::run(&arguments, connect).await,
        LinuxCommand::Console(arguments) => console::run(&arguments, connect).await,
        LinuxCommand::EngineStarting(arguments) => engine_unit::starting(&arguments, connect).await,
        LinuxCommand::EngineStopping(arguments) => engine_unit::stopping(&arguments, connect).await,
        LinuxCommand::AgentWhole(arguments) => package_unit::run(&arguments, connect).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_are_consistent() {
        command_line::command().debug_assert();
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
