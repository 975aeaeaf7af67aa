//! `swarmer demo kill`, `start` and `stop`, for demos with and without engines.

use std::path::Path;

use serde_json::json;
use swarmer_cli::client::demo::record_file;

use super::arguments::Action;
use super::error::DemoError;
use super::record::Demo;
use super::{directory, docker, guide, processes};

pub(super) async fn run(action: &Action, as_json: bool) -> Result<(), DemoError> {
    let directory = match action {
        Action::Kill(arguments) | Action::Start(arguments) => arguments.location.directory(),
        Action::Stop(location) => location.directory(),
    };
    let has_engines = docker::exists(&directory);
    if has_engines {
        docker::require_root()?;
    }
    let (result, text) = match action {
        Action::Kill(arguments) => {
            let name = &arguments.node;
            let killed = if has_engines {
                docker::kill_node(&directory, name).await?
            } else {
                processes::kill_node(Demo::load(&directory)?.node(name)?).await?
            };
            let text = if killed {
                "was killed"
            } else {
                "is not running"
            };
            (json!({ "killed": killed }), format!("{name} {text}"))
        }
        Action::Start(arguments) => {
            let name = &arguments.node;
            let started = if has_engines {
                docker::start_node(&directory, name).await?
            } else {
                processes::start_node(Demo::load(&directory)?.node(name)?)?
            };
            let text = if started {
                "is starting"
            } else {
                "is already running"
            };
            (json!({ "started": started }), format!("{name} {text}"))
        }
        Action::Stop(_) => {
            let stopped = if has_engines {
                docker::stop(&directory).await?
            } else {
                stop(&directory).await?
            };
            let text = format!(
                "stopped {}, and removed the demo's files",
                guide::counted(stopped, "node")
            );
            (json!({ "stopped": stopped }), text)
        }
    };
    // The action has succeeded even if standard output is closed.
    let _ = guide::write(&format!(
        "{}\n",
        if as_json { result.to_string() } else { text }
    ));
    Ok(())
}

/// Stops a demo without engines, and removes its files. Returns the number of nodes that were running.
async fn stop(directory: &Path) -> Result<usize, DemoError> {
    let demo = Demo::load(directory)?;
    // A `swarmer demo` in the foreground ends when this file is gone.
    directory::remove(&record_file(&demo.dir))?;
    match processes::stop_all(&demo.dir).await {
        Ok(stopped) => demo.remove_files().map(|()| stopped),
        Err(error) => demo.save().and(Err(error)),
    }
}
