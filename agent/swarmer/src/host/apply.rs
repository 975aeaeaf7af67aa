//! Makes the changes that the operator agreed to. Each change can be repeated safely.

use swarmer_cli::client::connect::NODE_CONFIG;
use swarmer_cli::failure::Failure;
use swarmer_cli::hosts::changes::{self, Change, DATA_ROOT_DROP_IN};
use swarmer_cli::hosts::protocol::{Apply, Setup};
use swarmer_core::config::Config;
use swarmer_plan::daemon_json;
use tokio::runtime::Runtime;

use super::record::{self, Record};
use super::{apt, docker, files, program, report, resolver, site, ufw};
use crate::units::{AGENT_UNIT, OTHER_UNITS};

pub(super) fn run(request: &Apply, runtime: &Runtime) -> Result<(), Failure> {
    if request.changes.contains(&Change::StartAgent) {
        Config::parse(NODE_CONFIG, &request.setup.config).map_err(Failure::Config)?;
    }
    let _lock = record::lock(false)?;
    let mut record = Record::load()?;
    // The file tells `swarmer uninstall` that this host has something to take back.
    record.save()?;
    for change in &request.changes {
        report::step(change.to_string());
        if let Err(failure) = make(change, request, runtime, &mut record) {
            // The user's containers must not stay stopped, or without DNS, until the next run.
            let is_restart = |change: &Change| matches!(change, Change::RestartDocker { .. });
            if *change == Change::StartAgent && request.changes.iter().any(is_restart) {
                report::step(
                    "Restore daemon.json and restart Docker, because the agent did not start",
                );
                if let Err(failure) = docker::restore_settings(runtime, &mut record) {
                    report::warning(failure.to_string());
                }
            }
            if docker::is_running() {
                let _ = docker::start_containers(runtime, &mut record);
            }
            return Err(failure);
        }
    }
    report::done()
}
pub(super) fn make(
    change: &Change,
    request: &Apply,
    runtime: &Runtime,
    record: &mut Record,
) -> Result<(), Failure> {
    match change {
        Change::OpenUfw { rules } | Change::OpenUfwForSwarm { rules } => ufw::allow(rules),
        Change::ApplySite => {
            let Setup { site, config, .. } = &request.setup;
            site::set_up(site.as_deref().unwrap_or("{}"), config, runtime, record)
        }
        Change::InstallTools { packages } => {
            // A node works without them, and a host may have no access to a repository.
            if let Err(failure) = apt::install(packages) {
                report::warning(format!(
                    "{failure} Backups need restic, Let's Encrypt needs ca-certificates, and replicated volumes need drbd-utils and wireguard-tools."
                ));
            }
            Ok(())
        }
        Change::ConfigureDocker(additions) => docker::add_settings(*additions, record),
        Change::InstallDocker => apt::install_docker().and_then(|()| docker::start(record)),
        Change::StartDocker => docker::start(record),
        Change::InstallPackage { .. } => apt::install_file(&request.package),
        Change::AddRegistry => {
            let Setup {
                address, stack, dc, ..
            } = &request.setup;
            resolver::add_registry(*address, stack, dc)
        }
        Change::AllowDataRoot { path } => {
            let text = changes::data_root_drop_in(path);
            files::write(DATA_ROOT_DROP_IN, text.as_bytes(), 0o644)?;
            program::systemctl(&["daemon-reload"])?;
            program::systemctl(&["try-restart", AGENT_UNIT])
        }
        Change::RestartDocker { .. } => docker::restart(runtime, record),
        Change::StartAgent => start_agent(&request.setup, record),
        Change::StartContainers => docker::start_containers(runtime, record),
        Change::HostDns(method) => resolver::set_up(*method, &request.setup),
    }
}

fn start_agent(setup: &Setup, record: &mut Record) -> Result<(), Failure> {
    let text = changes::config_text(setup, files::text(daemon_json::PATH)?.as_deref());
    let before = files::text(NODE_CONFIG)?;
    let is_changed = before.as_ref() != Some(&text);
    // Writing the file starts a stopped agent through swarmer.path, so this is checked first.
    let needs_restart = is_changed && program::is_active(AGENT_UNIT);
    if is_changed {
        record.created_config |= before.is_none();
        record.save()?;
        files::write(NODE_CONFIG, text.as_bytes(), 0o600)?;
    }
    let verb = if needs_restart { "restart" } else { "start" };
    program::start(verb, AGENT_UNIT).map_err(|why| {
        Failure::new(
            format!("the agent did not start: {why}"),
            "See `journalctl -u swarmer` on that host, and run this command again.",
        )
    })?;
    // A policy-rc.d keeps the package from starting its units, and an interrupted `undo` stops them.
    program::systemctl(&[&["start"][..], &OTHER_UNITS[..]].concat())
}
