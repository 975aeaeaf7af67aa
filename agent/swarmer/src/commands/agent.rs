//! `swarmer agent`: reads the configuration, runs the agent, returns the exit code.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};

use swarmer_cli::text_file;
use swarmer_core::config::{Config, EX_CONFIG};
use swarmer_node::boot::{End, check, run};
use swarmer_node::machine::log;
use swarmer_runtime::task::{self, Chain};

/// The node left its cluster: a restart would join it as a new node.
const EX_LEFT: u8 = 10;

/// The end of `swarmer agent --help`.
pub(crate) fn exit_codes() -> String {
    format!(
        "Exit codes:\n  0   stopped by a signal\n  1   failed; a restart may help\n  {EX_LEFT}  \
         the node left the cluster permanently; a restart would join it as a new node\n  {EX_CONFIG}  \
         invalid configuration; a restart does not help"
    )
}

/// Replaces this process with a new agent, which works with and without systemd.
fn start_again() -> ExitCode {
    let error = match std::env::current_exe() {
        Ok(program) => Command::new(program)
            .args(std::env::args_os().skip(1))
            .exec(),
        Err(error) => error,
    };
    tracing::error!(%error, "cannot restart the agent: start it again");
    ExitCode::FAILURE
}

pub(crate) fn main(path: &Path, only_checks: bool) -> ExitCode {
    let text = match text_file::load(path) {
        Ok(text) => text,
        Err(error) => {
            eprintln!("swarmer: cannot read {}: {error}", path.display());
            return ExitCode::from(EX_CONFIG);
        }
    };
    let config = match Config::parse(&path.display().to_string(), &text) {
        Ok(config) => config,
        Err(errors) => {
            eprintln!("{errors}");
            return ExitCode::from(EX_CONFIG);
        }
    };
    if only_checks {
        let Err(error) = check(&config) else {
            return ExitCode::SUCCESS;
        };
        eprintln!("swarmer: {}: {}", path.display(), Chain(&error));
        return ExitCode::from(EX_CONFIG);
    }
    log::set_up(&config.log);
    crate::memory::release_regularly();
    // Also on one core: then a request that takes long does not keep raft waiting.
    let threads = std::thread::available_parallelism().map_or(2, |cores| cores.get().max(2));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("swarmer: cannot start the agent: {error}");
            return ExitCode::FAILURE;
        }
    };
    let result = task::block_on(&runtime, run(config));
    // Remaining tasks end here, so that the error is the last line of the log.
    drop(runtime);
    match result {
        Ok(End::Stopped) => ExitCode::SUCCESS,
        Ok(End::Left) => ExitCode::from(EX_LEFT),
        Ok(End::Rejoin) => start_again(),
        Err(error) => {
            tracing::error!("{}", Chain(&error));
            if error.is_configuration() {
                ExitCode::from(EX_CONFIG)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}
