//! The command line.
//!
//! Results go to standard output, everything else to standard error. An error says what to do next.
//! Exit codes: 2 for a wrong command line, 78 for a wrong configuration, 1 for any other failure.
//! Secrets are printed only by the commands that exist to print one.

#[cfg(test)]
mod test_manual;
#[cfg(test)]
#[cfg(target_os = "linux")]
mod test_released;

#[cfg(target_os = "linux")]
mod agent;
mod command_line;
mod discover;
mod effect;
mod help;
#[cfg(target_os = "linux")]
mod linux;
// On Linux, only tests use this module.
#[cfg(any(test, target_os = "macos"))]
#[cfg_attr(target_os = "linux", allow(dead_code))]
mod macos;
#[cfg(target_os = "linux")]
mod restore;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use swarmer_cli::client::connect::{Common, Connect};
use swarmer_cli::commands::{Command, Work};
use swarmer_cli::failure::Failure;
use swarmer_cli::terminal::{self, output, progress};
use swarmer_runtime::task;

use self::effect::Effect;
#[cfg(target_os = "linux")]
use self::linux as platform;
#[cfg(target_os = "macos")]
use self::macos as platform;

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
    #[command(flatten)]
    Operator(Command),
    /// List the machines that the `join` setting discovers
    Discover(discover::Arguments),
    #[command(flatten)]
    Linux(platform::LinuxCommand),
    /// Print a shell completion script
    Completions {
        /// The shell to generate the completion script for
        shell: clap_complete::Shell,
    },
}

pub(crate) fn main() -> ExitCode {
    let parsed = command_line::parse(std::env::args_os());
    let (Arguments { common, program }, effect) = parsed.unwrap_or_else(|error| error.exit());
    let common = common.with_environment(|name| std::env::var(name).ok());
    terminal::set_up(common.json);
    match program {
        // It serves with all cores.
        Program::Operator(Command::Proxy(ref arguments))
            if let Some(socket) = arguments.serves() =>
        {
            platform::serve_proxy(socket)
        }
        Program::Operator(command) => {
            exit(complete(effect, &common, |connect| command.run(connect)))
        }
        Program::Discover(arguments) => exit(complete(effect, &common, |connect| {
            Box::pin(async move { discover::run(&arguments, connect).await })
        })),
        Program::Linux(command) => platform::run(command, effect, &common),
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
    let done = if effect.shows_progress {
        task::block_on(&runtime, progress::during("Waiting for a response", work))
    } else {
        task::block_on(&runtime, work)
    };
    done.map_err(|failure| connect.explain(failure))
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
            &["swarmer", "kv", "get"],
            &["swarmer", "kv", "delete", "a", "--recurse", "--cas", "1"],
            &["swarmer", "token", "derive", "king"],
            &["swarmer", "status", "--timeout", "3s"],
        ] {
            assert!(Arguments::try_parse_from(words).is_err(), "{words:?}");
        }
    }
}
