//! `swarmer demo`: a cluster on this machine. The module `docker` has the demo with Docker Engines. The other modules
//! run nodes on loopback addresses, without root or Docker.
//!
//! Each such node is this program with a `swarmer.yaml` of its own, so that users can kill it and start it again by
//! hand. A failed start leaves no process. A process is killed only if its command line names the demo's directory.

mod arguments;
mod control;
mod directory;
mod docker;
mod error;
mod files;
mod guide;
mod hold;
mod node;
mod processes;
mod programs;
mod ready;
mod record;
mod services;
mod start;

use std::process::ExitCode;

pub(crate) use arguments::Arguments;
pub(crate) use error::DemoError;

use swarmer_cli::terminal::progress;
use swarmer_runtime::task::{self, Chain};

pub(crate) fn main(arguments: &Arguments, json: bool) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let done = match runtime {
        Ok(runtime) => task::block_on(&runtime, run(arguments, json)),
        Err(error) => Err(DemoError::io("start", "the runtime", error)),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("swarmer demo: {}", Chain(&error));
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &Arguments, json: bool) -> Result<(), DemoError> {
    if let Some(action) = &arguments.action {
        return control::run(action, json).await;
    }
    if arguments.docker {
        return docker::run(arguments, json).await;
    }
    // With --json, the catalog stays empty for the calling program.
    let (demo, processes) =
        progress::during("Starting the nodes", start::start(arguments, !json)).await?;
    guide::print(&demo, json, arguments.detach)?;
    if arguments.detach {
        return Ok(());
    }
    hold::until_stopped(&demo, processes).await
}
