//! `swarmer proxy serve`: the process of the reverse proxy.

use std::path::Path;
use std::process::ExitCode;

use swarmer_core::config::{Log, LogFormat, LogLevel};
use swarmer_node::machine::log;
use swarmer_runtime::task::{self, Chain};

/// Runs that process.
pub(crate) fn serve(socket: &Path) -> ExitCode {
    log::set_up(&Log {
        level: LogLevel::Info,
        format: LogFormat::Auto,
    });
    // The proxy starts its own worker threads.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let ended = match runtime {
        Ok(runtime) => task::block_on(&runtime, swarmer_proxy::run(socket)),
        Err(error) => {
            eprintln!("swarmer: cannot start the proxy: {error}");
            return ExitCode::FAILURE;
        }
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{}", Chain(&error));
            ExitCode::FAILURE
        }
    }
}
