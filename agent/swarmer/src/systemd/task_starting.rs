//! `swarmer task-starting`: Docker's runtime wrapper runs it before it starts a task's container.

use std::os::unix::process::parent_id;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use swarmer_node::volumes::{Admission, Bundles, StartGuard};

use crate::service;

/// The exit code with which the guard asks the wrapper for another run.
const RUN_AGAIN: u8 = 75;

/// The wrapper sets the options in the environment. The one that 0.6.0 has left on a host sets none, and needs the
/// defaults until the agent has replaced it.
#[derive(Args)]
pub(crate) struct Arguments {
    /// The Docker Engine's socket
    docker_socket: PathBuf,
    /// The agent's socket
    agent_socket: PathBuf,
    /// The ID of the container
    container: String,
    /// Docker's data directory
    #[arg(long, env = "SWARMER_DOCKER_ROOT", default_value = "/var/lib/docker")]
    docker_root: PathBuf,
    /// The process ID of the runtime wrapper; by default that of the parent process
    #[arg(long, env = "SWARMER_WRAPPER_PID")]
    wrapper_pid: Option<u32>,
    /// How often the wrapper has run this command for the container, including this run
    #[arg(long, env = "SWARMER_GUARD_RUN", default_value_t = 1)]
    run: u32,
}

/// The container starts unless the whole output is `cancel`. That word is printed as soon as another writer is found,
/// so that a crash of the waiting guard does not start the container.
pub(crate) fn main(arguments: &Arguments) -> ExitCode {
    let mut runs_again = false;
    let code = service::run(async {
        let bundles = Bundles {
            // The working directory is the container's bundle.
            directory: "..".into(),
            docker_root: arguments.docker_root.clone(),
            wrapper_pid: arguments.wrapper_pid.unwrap_or_else(parent_id),
        };
        let guard = StartGuard::new(bundles, &arguments.docker_socket, &arguments.agent_socket);
        let mut has_conflict = false;
        let decision = guard.decide(&arguments.container, arguments.run, || {
            has_conflict = true;
            println!("cancel");
        });
        match decision.await? {
            Admission::Start if has_conflict => println!("start"),
            Admission::Cancel if !has_conflict => println!("cancel"),
            admission => runs_again = admission == Admission::RunAgain,
        }
        Ok(())
    });
    if runs_again {
        ExitCode::from(RUN_AGAIN)
    } else {
        code
    }
}
