//! `swarmer demo`: a whole cluster on this machine's loopback addresses, without root or Docker.
//!
//! Each node is this same program with a `swarmer.yaml` of its own, so that people can kill one and
//! start it again by hand. If the start fails, no process stays. A process is killed only if its
//! command line names this demo's folder.

mod arguments;
mod dns_probe;
mod error;
mod files;
mod folder;
mod guide;
mod hold;
mod node;
mod processes;
mod programs;
mod ready;
mod record;
mod services;
mod start;
mod stop;

use std::process::ExitCode;

pub(crate) use arguments::Arguments;
pub(crate) use error::DemoError;
pub(crate) use processes::is_running;

use crate::terminal::progress;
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
    if let Some(folder) = arguments.to_stop() {
        return stop::stop(&folder, json).await;
    }
    // Programs get an empty catalog.
    let (demo, processes) =
        progress::during("Starting the nodes", start::start(arguments, !json)).await?;
    guide::print(&demo, json, arguments.detach)?;
    if arguments.detach {
        return Ok(());
    }
    hold::until_stopped(&demo, processes).await
}
