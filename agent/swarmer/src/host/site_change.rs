//! `swarmer-site-change.service` runs this when the agent has received new site settings. If they fail, the host gets
//! the previous ones back. After a power cut, the change starts again.

use std::thread::sleep;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use swarmer_api::responses::FailedConnection;
use swarmer_cli::failure::Failure;
use swarmer_core::model::Role;
use swarmer_node::site::{BEFORE, FAILURE, WANTED};
use swarmer_plan::site::missing_in_engine;
use swarmer_runtime::site::{of_this_host, parse_without_files};
use swarmer_runtime::task::clock;
use tokio::runtime::Runtime;

use super::record::{self, Record};
use super::site::{own_config, save_and_apply};
use super::{docker, files, program};
use crate::units::AGENT_UNIT;

/// How long a restarted agent gets to connect to everything that it reached before.
const RECONNECTS_WITHIN: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_secs(2);

/// The host's state before the change, which the settings' files no longer show after a power cut.
#[derive(Serialize, Deserialize)]
struct Before {
    /// `None` if the settings were invalid.
    document: Option<String>,
    failed: Option<Vec<FailedConnection>>,
}

impl Before {
    fn load_or_record() -> Result<Self, Failure> {
        if let Ok(before) = serde_json::from_str(&files::lossy(BEFORE)) {
            return Ok(before);
        }
        let before = Self {
            document: of_this_host().ok().map(|site| site.to_yaml()),
            failed: failed_connections(),
        };
        files::write(BEFORE, json!(before).to_string().as_bytes(), 0o600)?;
        Ok(before)
    }
}

pub(super) fn run(runtime: &Runtime) -> Result<(), Failure> {
    let _lock = record::lock(true)?;
    let reported = match change(runtime) {
        Ok(()) => Ok(()),
        Err(failure) => files::write(FAILURE, failure.to_string().as_bytes(), 0o600),
    };
    files::remove(BEFORE)
        .and(files::remove(WANTED))
        .and(reported)
}

fn change(runtime: &Runtime) -> Result<(), Failure> {
    let before = Before::load_or_record()?;
    let Err(failure) = switch_to(&files::lossy(WANTED), before.failed.as_deref(), runtime) else {
        return Ok(());
    };
    let text = match before
        .document
        .map(|document| switch_to(&document, None, runtime))
    {
        None => return Err(failure),
        Some(Ok(())) => format!("the node has its previous site settings again, because {failure}"),
        Some(Err(other)) => {
            format!("{failure}. Restoring the previous site settings also failed: {other}")
        }
    };
    Err(Failure::new(text, ""))
}

fn switch_to(
    document: &str,
    failed_before: Option<&[FailedConnection]>,
    runtime: &Runtime,
) -> Result<(), Failure> {
    let site = parse_without_files(document).map_err(Failure::Config)?;
    let has_changed = save_and_apply(&site, own_config().as_ref())?;
    program::start("restart", AGENT_UNIT)
        .map_err(|why| Failure::new(format!("the agent did not start: {why}"), ""))?;
    failed_before.map_or(Ok(()), check_connections)?;
    let is_outdated = |info| !missing_in_engine(&site, &info).is_empty();
    if has_changed || docker::is_running() && docker::get(runtime, "/info").is_ok_and(is_outdated) {
        docker::restart_with_containers(runtime, &mut Record::load()?)?;
    }
    Ok(())
}

/// Fails if this server no longer reaches an alert target or the off-site repository.
fn check_connections(failed_before: &[FailedConnection]) -> Result<(), Failure> {
    let began = clock::now();
    let is_new =
        |failed: &FailedConnection| failed_before.iter().all(|known| known.to != failed.to);
    loop {
        let why = match failed_connections().map(|failed| failed.into_iter().find(is_new)) {
            Some(None) => return Ok(()),
            Some(Some(failed)) => format!(
                "it could not reach {} with the new ones: {}",
                failed.to, failed.error
            ),
            None => "its agent did not answer with the new ones".to_owned(),
        };
        if began.elapsed() > RECONNECTS_WITHIN {
            return Err(Failure::new(why, ""));
        }
        sleep(POLL);
    }
}

/// `None` on a worker, and while the agent does not answer.
fn failed_connections() -> Option<Vec<FailedConnection>> {
    own_config().filter(|config| config.role == Role::Server)?;
    serde_json::from_str(&program::output(
        "swarmer",
        &["alert", "test", "--connections"],
    )?)
    .ok()
}
