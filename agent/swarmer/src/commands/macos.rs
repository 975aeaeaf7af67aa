//! The counterparts of the commands in the module `linux`. They accept any arguments, and say that they need Linux.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use swarmer_cli::client::connect::Common;
use swarmer_cli::failure::Failure;

use super::effect::Effect;
use super::{complete, exit};

const ON_A_NODE: &str = "Run it on a node. To create a cluster on Linux hosts from this machine, run `swarmer init root@HOST`.";

#[derive(Subcommand)]
pub(super) enum LinuxCommand {
    /// Run the agent of a node (needs Linux)
    Agent(Ignored),
    /// Run a demo cluster on this machine (needs Linux)
    Demo(Ignored),
    /// Restore a cluster from its off-site backup
    Restore(Box<swarmer_cli::restore::Arguments>),
    /// Show the live status screen of a node (needs Linux)
    Console(Ignored),
    #[command(hide = true)]
    EngineStarting(Ignored),
    #[command(hide = true)]
    EngineStopping(Ignored),
    #[command(hide = true)]
    TaskStarting(Ignored),
    #[command(hide = true)]
    AgentWhole(Ignored),
    #[command(hide = true)]
    AgentStopped(Ignored),
    #[command(hide = true)]
    Replication(Ignored),
    #[command(hide = true)]
    FloatingIp(Ignored),
    #[command(hide = true)]
    Host(Ignored),
}

#[derive(Args)]
pub(super) struct Ignored {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    _arguments: Vec<OsString>,
}

impl LinuxCommand {
    fn into_refusal(self) -> Failure {
        let (name, next) = match self {
            Self::Agent(_) => ("agent", ON_A_NODE),
            Self::Demo(_) => ("demo", "Run it in a Linux virtual machine."),
            Self::Restore(_) => (
                "restore",
                "Name blank Linux hosts after the URL, such as root@HOST.",
            ),
            Self::Console(_) => (
                "console",
                "Run it on a node, or run `swarmer status --watch` here.",
            ),
            Self::EngineStarting(_) => ("engine-starting", ON_A_NODE),
            Self::EngineStopping(_) => ("engine-stopping", ON_A_NODE),
            Self::TaskStarting(_) => ("task-starting", ON_A_NODE),
            Self::AgentWhole(_) => ("agent-whole", ON_A_NODE),
            Self::AgentStopped(_) => ("agent-stopped", ON_A_NODE),
            Self::Replication(_) => ("replication", ON_A_NODE),
            Self::FloatingIp(_) => ("floating-ip", ON_A_NODE),
            Self::Host(_) => ("host", ON_A_NODE),
        };
        needs_linux(name, next)
    }
}

fn needs_linux(name: &str, next: &str) -> Failure {
    Failure::new(
        format!("`swarmer {name}` needs Linux, but this machine runs macOS"),
        next,
    )
}

pub(super) fn run(command: LinuxCommand, effect: Effect, common: &Common) -> ExitCode {
    match command {
        LinuxCommand::Restore(arguments) if arguments.has_hosts() => {
            exit(complete(effect, common, |connect| {
                Box::pin(async move { arguments.over_ssh(connect.json()).await })
            }))
        }
        other => other.into_refusal().report(),
    }
}

pub(super) fn serve_proxy(_socket: &Path) -> ExitCode {
    let next = "Run `swarmer proxy on` to start the proxy on the cluster's nodes.";
    needs_linux("proxy serve", next).report()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(subcommand)]
        command: LinuxCommand,
    }

    #[test]
    fn a_linux_command_is_refused_by_name_whatever_its_arguments() {
        for line in [
            "agent --config swarmer.yaml",
            "demo",
            "demo --docker --servers 3",
            "demo kill server-3",
            "restore s3:host/bucket --yes",
            "console --once",
            "engine-starting",
            "engine-stopping",
            "agent-whole --timeout 1m",
            "host inspect",
        ] {
            let words = ["swarmer"].into_iter().chain(line.split(' '));
            let refusal = Line::try_parse_from(words).unwrap().command.into_refusal();
            let name = line.split(' ').next().unwrap();
            let expected = format!("`swarmer {name}` needs Linux, but this machine runs macOS");
            assert_eq!(refusal.to_string(), expected);
        }
    }
}
