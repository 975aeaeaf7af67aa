//! `swarmer task-starting`: Docker's runtime wrapper runs it before it starts a task's container.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use swarmer_node::volumes::StartGuard;

use crate::service;

#[derive(Args)]
pub(crate) struct Arguments {
    /// The Docker Engine's socket
    docker_socket: PathBuf,
    /// The agent's socket
    agent_socket: PathBuf,
    /// The ID of the container
    container: String,
}

/// Prints `cancel` if the container must not start. After any other result, including a crash, it starts.
pub(crate) fn main(arguments: &Arguments) -> ExitCode {
    service::run(async {
        let guard = StartGuard::new(&arguments.docker_socket, &arguments.agent_socket);
        if !Box::pin(guard.admits(&arguments.container)).await {
            println!("cancel");
        }
        Ok(())
    })
}
