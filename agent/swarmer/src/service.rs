//! Runs the services that have a process of their own beside the agent: the proxy and the replication service.

use std::error::Error;
use std::process::ExitCode;

use swarmer_core::config::{Log, LogFormat, LogLevel};
use swarmer_node::machine::log;
use swarmer_runtime::task::{self, Chain};

/// Sets up the log, and runs `service` on this thread until it ends.
pub(crate) fn run(
    service: impl Future<Output = Result<(), Box<dyn Error + Send + Sync>>>,
) -> ExitCode {
    log::set_up(&Log {
        level: LogLevel::Info,
        format: LogFormat::Auto,
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    match runtime
        .map_err(Into::into)
        .and_then(|runtime| task::block_on(&runtime, service))
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{}", Chain(&*error));
            ExitCode::FAILURE
        }
    }
}
