//! Completes an ordinary host whose `swarmer.yaml` comes from cloud-init, where no `swarmer init` configures Docker.

use std::net::IpAddr;

use swarmer_cli::client::connect::NODE_CONFIG;
use swarmer_cli::failure::Failure;
use swarmer_cli::hosts::cloud_init::docker_additions;
use swarmer_core::config::Config;
use swarmer_plan::daemon_json::{self, DaemonJson};

use super::program::{self, systemctl};
use super::record::Record;
use super::{docker, files};
use crate::units::AGENT_UNIT;

/// All cloud-config of this machine, as cloud-init has merged it.
const CLOUD_CONFIG: &str = "/var/lib/cloud/instance/cloud-config.txt";
const DOCKER_UNIT: &str = "docker.service";

/// At a boot, this runs before Docker and the agent start. It takes no lock, because `swarmer init` holds that lock
/// while it waits for the agent's start.
pub(super) fn complete_host(config: &Config, address: Option<IpAddr>) -> Result<(), Failure> {
    if !files::lossy(CLOUD_CONFIG).contains(NODE_CONFIG) {
        return Ok(());
    }
    // systemd has loaded its units before cloud-init wrote any drop-ins.
    let is_outdated = |unit| program::property(unit, "NeedDaemonReload") == "yes";
    if is_outdated(DOCKER_UNIT) || is_outdated(AGENT_UNIT) {
        systemctl(&["daemon-reload"])?;
    }
    let mut record = Record::load()?;
    let file = DaemonJson::parse(files::text(daemon_json::PATH)?.as_deref());
    let (Ok(file), Some(address), false) = (file, address, record.created_config) else {
        return Ok(());
    };
    let earlier = record
        .daemon_json
        .as_ref()
        .and_then(|edit| edit.additions.server);
    let Some(additions) = docker_additions(config, address, &file, earlier, docker::has_flag)
    else {
        return Ok(());
    };
    docker::add_settings(additions, &mut record)?;
    // Docker is already running if the user data has just installed it.
    if docker::is_outdated(&record) {
        docker::restart_if_idle(&super::runtime()?)?;
    }
    Ok(())
}
