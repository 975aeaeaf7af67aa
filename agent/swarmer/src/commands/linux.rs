//! The commands that need the agent's code or a Linux host. The module `macos` has their counterparts.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Subcommand;
use swarmer_cli::client::connect::{Common, NODE_CONFIG};
use swarmer_node::volumes::PausedLists;

use super::effect::Effect;
use super::{agent, complete, exit, restore};
use crate::systemd::{engine_unit, package_unit, task_starting};
use crate::{console, demo, host, replication, service};

#[derive(Subcommand)]
pub(super) enum LinuxCommand {
    /// Run the agent of this node
    #[command(after_help = agent::exit_codes())]
    Agent {
        /// The node's configuration file.
        #[arg(long, value_name = "FILE", default_value = NODE_CONFIG)]
        config: PathBuf,
        /// Only check that the agent would accept this configuration on this node.
        #[arg(long, hide = true)]
        check: bool,
    },
    /// Run a demo cluster on this machine, with or without Docker
    Demo(demo::Arguments),
    /// Restore a cluster from its off-site backup
    Restore(Box<restore::Arguments>),
    /// Show the live status screen of this node
    Console(console::Arguments),
    /// Delay Docker's start until the agent confirms that this node's Swarm state is up to date
    #[command(hide = true)]
    EngineStarting(engine_unit::Arguments),
    /// Remove this node's containers from DNS before the Docker Engine stops
    #[command(hide = true)]
    EngineStopping(engine_unit::Arguments),
    /// Delay the start of a task's container until its predecessor has stopped
    #[command(hide = true)]
    TaskStarting(task_starting::Arguments),
    /// Wait until this node's agent is healthy
    #[command(hide = true)]
    AgentWhole(package_unit::Arguments),
    /// Resume the containers that the agent has left paused
    #[command(hide = true)]
    AgentStopped,
    /// Run the privileged service that manages this node's replicas of volumes
    #[command(hide = true)]
    Replication(replication::Arguments),
    /// Hold the floating IP address while this server's proxy is healthy
    #[command(hide = true)]
    FloatingIp,
    /// Inspect or change this host for `init`, `members add`, `join`, `restore` and `uninstall`
    #[command(subcommand, hide = true)]
    Host(host::HostCommand),
}

pub(super) fn run(command: LinuxCommand, effect: Effect, common: &Common) -> ExitCode {
    exit(match command {
        LinuxCommand::Agent { config, check } => return agent::main(&config, check),
        LinuxCommand::Demo(arguments) => return demo::main(&arguments, common.json),
        LinuxCommand::Restore(arguments) => complete(effect, common, |connect| {
            Box::pin(async move { restore::run(&arguments, connect).await })
        }),
        LinuxCommand::Console(arguments) => complete(effect, common, |connect| {
            Box::pin(async move { console::run(&arguments, connect).await })
        }),
        LinuxCommand::EngineStarting(arguments) => complete(effect, common, |connect| {
            Box::pin(async move { engine_unit::starting(&arguments, connect).await })
        }),
        LinuxCommand::EngineStopping(arguments) => complete(effect, common, |connect| {
            Box::pin(async move { engine_unit::stopping(&arguments, connect).await })
        }),
        LinuxCommand::TaskStarting(arguments) => return task_starting::main(&arguments),
        LinuxCommand::AgentWhole(arguments) => complete(effect, common, |connect| {
            Box::pin(async move { package_unit::run(&arguments, connect).await })
        }),
        LinuxCommand::AgentStopped => {
            return service::run(async { Ok(PausedLists::from_environment().resume_all().await?) });
        }
        LinuxCommand::Replication(arguments) => return replication::main(&arguments),
        LinuxCommand::FloatingIp => return crate::floating_ip::main(),
        LinuxCommand::Host(command) => host::run(&command),
    })
}

/// `swarmer proxy serve`. The proxy starts its own worker threads.
pub(super) fn serve_proxy(socket: &Path) -> ExitCode {
    crate::memory::release_regularly();
    service::run(async { Ok(swarmer_proxy::run(socket).await?) })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use clap::{Command, Parser as _};

    use super::super::{Arguments, macos};
    use super::*;

    /// The names of the commands, and whether each is hidden.
    fn names<T: Subcommand>() -> BTreeMap<String, bool> {
        let root = T::augment_subcommands(Command::new("swarmer"));
        let commands = root.get_subcommands();
        commands
            .map(|command| (command.get_name().to_owned(), command.is_hide_set()))
            .collect()
    }

    #[test]
    fn macos_knows_every_linux_command() {
        assert_eq!(names::<macos::LinuxCommand>(), names::<LinuxCommand>());
    }

    #[test]
    fn wrong_arguments_of_the_demo_are_refused() {
        for words in [
            ["--servers", "0"],
            ["--servers", "10"],
            ["--detach", "stop"],
        ] {
            let line = ["swarmer", "demo"].into_iter().chain(words);
            assert!(Arguments::try_parse_from(line).is_err(), "{words:?}");
        }
    }
}
