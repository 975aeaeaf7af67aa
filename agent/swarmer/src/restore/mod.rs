//! The steps of a restore on the machine that becomes the cluster's first server. Both forms of the command use them.

mod agent;
pub(crate) mod report;
mod site;

use std::path::Path;

use swarmer_cli::failure::Failure;
use swarmer_cli::hosts::protocol::BackupSource;
use swarmer_cli::text_file;
use swarmer_core::config::Config;
use swarmer_node::restore::{
    self, Download, Installed, Machine, OnStep, RestoreError, Source, WorkDirectory,
};
use swarmer_runtime::http_client::AgentClient;
use swarmer_runtime::task::Chain;

pub(crate) use self::agent::VolumeResult;
pub(crate) use self::site::RestoredSite;

const CONTINUE: &str = "Run the same command again to continue the restore.";

pub(crate) fn unchanged(error: RestoreError) -> Failure {
    Failure::new(Chain(&error).to_string(), "Nothing was restored.")
}

pub(crate) fn interrupted(error: RestoreError) -> Failure {
    Failure::new(Chain(&error).to_string(), CONTINUE)
}

pub(crate) fn parse_config(path: &Path, text: &str) -> Result<Config, Failure> {
    Config::parse(&path.display().to_string(), text).map_err(Failure::Config)
}

pub(crate) fn read_config(path: &Path) -> Result<Config, Failure> {
    parse_config(path, &text_file::read_yaml(path)?)
}

pub(crate) async fn begin(
    source: BackupSource,
    work: WorkDirectory,
    on_step: OnStep<'_>,
) -> Result<Download, Failure> {
    let source = Source {
        address: source.url,
        environment: source.environment,
        key: source.key,
        backup: source.backup,
        skips_volume_check: source.skips_volume_check,
        is_rehearsal: source.is_rehearsal,
        replaces_keys: source.replaces_keys,
        token: source.token,
    };
    Download::begin(source, work, on_step)
        .await
        .map_err(unchanged)
}

/// Verifies the rest of the backup, calls `prepare`, and writes the backup to this machine. `config` is the text of
/// the configuration file, if the machine has none.
pub(crate) async fn install(
    mut download: Download,
    machine: &Machine,
    config: Option<String>,
    prepare: impl FnOnce() -> Result<(), Failure>,
    on_step: OnStep<'_>,
) -> Result<Installed, Failure> {
    download.finish(machine, on_step).await.map_err(unchanged)?;
    prepare()?;
    restore::install(&download, machine, config, on_step)
        .await
        .map_err(interrupted)
}

/// Starts the agent, whose configuration is at `path`, and waits for the volumes.
pub(crate) async fn start(
    installed: &Installed,
    client: &AgentClient,
    path: &Path,
    config: &Config,
    on_step: OnStep<'_>,
) -> Result<Vec<VolumeResult>, Failure> {
    agent::start(client, path, on_step).await?;
    installed.activate(config).await.map_err(interrupted)?;
    agent::wait_for_volumes(client, installed, on_step).await
}

pub(crate) fn check_volumes(volumes: &[VolumeResult]) -> Result<(), Failure> {
    if volumes.iter().any(VolumeResult::has_failed) {
        Err(Failure::new(
            "the cluster is running, but not all volumes were restored",
            "The agent repeats their restore every minute. Fix the cause, and run the same command again to see the result.",
        ))
    } else {
        Ok(())
    }
}
