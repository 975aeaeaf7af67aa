//! `swarmer-site-change.service` runs this when the agent has received new site settings. If they fail, the host gets
//! the previous ones back. After a power cut, the change starts again.

use std::thread::sleep;
use std::time::Duration;

use swarmer_api::responses::FailedConnection;
use swarmer_cli::failure::Failure;
use swarmer_core::config::Site;
use swarmer_core::model::Role;
use swarmer_node::site::{FAILURE, WANTED};
use swarmer_runtime::site::{of_this_host, parse_without_files};
use swarmer_runtime::task::clock;
use tokio::runtime::Runtime;

use super::inspect::AGENT_UNIT;
use super::record::{self, Record};
use super::site::{own_config, save_and_apply};
use super::{docker, files, program};

/// How long a restarted agent gets to connect to everything that it reached before.
const RECONNECTS_WITHIN: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_secs(2);

pub(super) fn run(runtime: &Runtime) -> Result<(), Failure> {
    let _lock = record::lock(true)?;
    let previous = of_this_host();
    let failed_before = failed_connections();
    let changed = parse_without_files(&files::lossy(WANTED))
        .map_err(Failure::Config)
        .and_then(|site| switch_to(&site, failed_before.as_deref(), runtime));
    let mut reported = Ok(());
    if let Err(failure) = changed {
        let previous = previous.map_err(Failure::Config);
        let text = match previous.and_then(|site| switch_to(&site, None, runtime)) {
            Ok(()) => format!("the node has its previous site settings again, because {failure}"),
            Err(other) => {
                format!("{failure}. Restoring the previous site settings also failed: {other}")
            }
        };
        reported = files::write(FAILURE, text.as_bytes(), 0o600);
    }
    files::remove(WANTED).and(reported)
}

fn switch_to(
    site: &Site,
    failed_before: Option<&[FailedConnection]>,
    runtime: &Runtime,
) -> Result<(), Failure> {
    let needs_restart = save_and_apply(site, own_config().as_ref())?;
    program::start("restart", AGENT_UNIT)
        .map_err(|why| Failure::not(format!("the agent did not start: {why}"), ""))?;
    if !needs_restart {
        return Ok(());
    }
    failed_before.map_or(Ok(()), check_connections)?;
    docker::restart_with_containers(runtime, &mut Record::load()?)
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
            return Err(Failure::not(why, ""));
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
