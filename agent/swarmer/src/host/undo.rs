//! Takes back what `apply` changed, and removes the agent. Docker, restic and all data are kept.
//! The steps follow from the host's present state, so a second run finishes an interrupted one.

use std::path::Path;

use swarmer_cli::client::connect::NODE_CONFIG;
use swarmer_cli::failure::Failure;
use swarmer_cli::hosts::changes::{DATA_ROOT_DROP_IN, restart_text};
use swarmer_cli::hosts::facts::Container;
use swarmer_cli::hosts::protocol::Undo;
use swarmer_core::config::Config;
use swarmer_node::firewall::isolation;
use swarmer_node::restore::Installed;
use swarmer_plan::network::docker_rules::canary_removal;
use swarmer_plan::network::encryption::FILTER;
use swarmer_plan::network::firewall::ALL_TABLES;
use swarmer_plan::spec::site_ca;
use swarmer_runtime::task::{self, Chain};
use tokio::runtime::Runtime;

use super::inspect::DATA_DIR;
use super::record::{self, Record};
use super::{apt, docker, files, program, report, resolver, site, ufw};
use crate::units::{AGENT_UNIT, OTHER_UNITS, WANTED_UNITS};

/// Where a configuration file that the user wrote is kept.
const KEPT_CONFIG: &str = "/etc/swarmer/swarmer.yaml.uninstalled";
const CERTS: &str = "/etc/docker/certs.d";
/// The routing table that leads the proxy to its tasks.
const PROXY_ROUTES: &str = "8303";

enum Step {
    RestoreResolver,
    DeleteUfwRules(Vec<String>),
    RemoveAgent,
    RestoreDaemonJson,
    RemoveSite,
    RestartDocker(Vec<Container>),
    RemovePackage,
}

pub(super) fn run(request: &Undo, runtime: &Runtime) -> Result<(), Failure> {
    let _lock = record::lock(request.dry_run)?;
    let mut record = Record::load()?;
    for step in steps(runtime, &record)? {
        report::step(step.text(&record));
        if request.dry_run {
            continue;
        }
        if let Err(failure) = step.take(runtime, &mut record) {
            if docker::is_running() {
                let _ = docker::start_containers(runtime, &mut record);
            }
            return Err(failure);
        }
    }
    if !request.dry_run {
        files::remove(record::PATH)?;
        let _ = std::fs::remove_dir_all(format!("{DATA_DIR}-peers"));
        // This fails if the directory has files of the user.
        let _ = std::fs::remove_dir("/etc/swarmer");
    }
    report::done()
}

fn steps(runtime: &Runtime, record: &Record) -> Result<Vec<Step>, Failure> {
    let has_package = apt::status("swarmer").is_some();
    let mut steps = Vec::new();
    steps.extend(resolver::is_set_up().then_some(Step::RestoreResolver));
    // The rules go before the agent's firewall, which keeps non-members from using them.
    let rules = ufw::own();
    steps.extend((!rules.is_empty()).then_some(Step::DeleteUfwRules(rules)));
    steps.extend((has_package || Path::new(NODE_CONFIG).exists()).then_some(Step::RemoveAgent));
    let has_own_settings = docker::has_own_settings(record)?;
    steps.extend(has_own_settings.then_some(Step::RestoreDaemonJson));
    steps.extend(site::is_set_up().then_some(Step::RemoveSite));
    // An engine that has not yet read the added setting needs no restart to lose it.
    let needs_restart = has_own_settings != docker::is_outdated(record) || site::concerns_docker();
    if docker::is_running() && (needs_restart || !record.stopped_containers.is_empty()) {
        steps.push(Step::RestartDocker(docker::containers(runtime)?));
    }
    steps.extend(has_package.then_some(Step::RemovePackage));
    Ok(steps)
}

impl Step {
    fn text(&self, record: &Record) -> String {
        match self {
            Self::RestoreResolver => "Remove the agent from the host's DNS settings".to_owned(),
            Self::DeleteUfwRules(rules) => format!("Delete Swarmer's {} ufw rules", rules.len()),
            Self::RemoveAgent if record.created_config || !Path::new(NODE_CONFIG).exists() => {
                "Stop the agent, and remove its firewall rules and its configuration".to_owned()
            }
            Self::RemoveAgent => format!(
                "Stop the agent, remove its firewall rules, and move its configuration to {KEPT_CONFIG}"
            ),
            Self::RestoreDaemonJson => {
                "Remove Swarmer's settings from Docker's daemon.json".to_owned()
            }
            Self::RemoveSite => "Remove the site settings".to_owned(),
            Self::RestartDocker(containers) => restart_and_losses_text(containers),
            Self::RemovePackage => format!("Remove the package swarmer, and keep {DATA_DIR}"),
        }
    }

    fn take(&self, runtime: &Runtime, record: &mut Record) -> Result<(), Failure> {
        match self {
            Self::RestoreResolver => resolver::remove_registry().and_then(|()| resolver::undo()),
            Self::DeleteUfwRules(rules) => ufw::delete(rules),
            Self::RemoveAgent => remove_agent(runtime, record),
            Self::RestoreDaemonJson => docker::remove_settings(record),
            Self::RemoveSite => site::remove(record),
            Self::RestartDocker(_) => {
                docker::restart(runtime, record)?;
                docker::start_containers(runtime, record)
            }
            Self::RemovePackage => apt::purge("swarmer"),
        }
    }
}

/// The list of interrupted containers is shortened, but each one that is lost is named.
fn restart_and_losses_text(containers: &[Container]) -> String {
    let names: Vec<String> = containers
        .iter()
        .map(|container| container.name.clone())
        .collect();
    let lost = containers.iter().filter(|container| container.auto_remove);
    let lost: Vec<&str> = lost.map(|container| container.name.as_str()).collect();
    let text = restart_text(&names);
    if lost.is_empty() {
        text
    } else {
        format!(
            "{text}. This deletes the containers that were started with --rm, and their anonymous volumes: {}",
            lost.join(", ")
        )
    }
}

fn remove_agent(runtime: &Runtime, record: &Record) -> Result<(), Failure> {
    for unit in WANTED_UNITS
        .into_iter()
        .chain(OTHER_UNITS)
        .chain([AGENT_UNIT])
    {
        if program::property(unit, "LoadState") == "loaded" {
            program::systemctl(&["stop", unit])?;
        }
    }
    docker::remove_runtime()?;
    let text = files::text(NODE_CONFIG)?;
    let config = text
        .as_ref()
        .and_then(|text| Config::parse(NODE_CONFIG, text).ok());
    if let Some(config) = &config {
        remove_registry_credentials(config)?;
    }
    // The proxy's routes outlive the agent. Most hosts have none.
    program::run("ip", &["-4", "rule", "delete", "table", PROXY_ROUTES]);
    program::run("ip", &["-4", "route", "flush", "table", PROXY_ROUTES]);
    let data_dir = config.map_or_else(|| DATA_DIR.into(), |config| config.data_dir);
    if program::find("nft").is_some() {
        task::block_on(runtime, swarmer_node::firewall::remove(&data_dir)).map_err(|error| {
            Failure::new(
                format!(
                    "cannot remove the agent's firewall rules: {}",
                    Chain(&error)
                ),
                "Check `nft list tables` on that host, and run this command again.",
            )
        })?;
        for table in ALL_TABLES {
            // Most hosts do not have these tables.
            program::run("nft", &["delete", "table", "inet", table]);
        }
    }
    for command in canary_removal(&program::output("iptables-save", &[]).unwrap_or_default()) {
        program::run("iptables", &Vec::from_iter(command.split(' ')));
    }
    for interface in if_addrs::get_if_addrs().unwrap_or_default() {
        let words = ["filter", "delete", "dev", &interface.name].into_iter();
        program::run("tc", &Vec::from_iter(words.chain(FILTER.split(' '))));
    }
    Installed::finish(&data_dir).map_err(crate::restore::interrupted)?;
    files::remove(data_dir.join(isolation::FILE))?;
    files::remove(DATA_ROOT_DROP_IN)?;
    if let Some(text) = text
        && !record.created_config
    {
        files::write(KEPT_CONFIG, text.as_bytes(), 0o600)?;
    }
    files::remove(NODE_CONFIG)
}

/// Removes the node's private key and the certificates that the agent has written for Docker.
fn remove_registry_credentials(config: &Config) -> Result<(), Failure> {
    let stack = &config.stack;
    let dc = &config.dc;
    let port = config.listen.registry;
    let zones = [format!("{dc}.{stack}"), stack.to_string(), dc.to_string()];
    let registries =
        zones.map(|zone| Path::new(CERTS).join(format!("registry.service.{zone}:{port}")));
    for directory in registries
        .into_iter()
        .chain([site_ca::HOST_DIRECTORY.into()])
    {
        if directory.exists() {
            let removed = std::fs::remove_dir_all(&directory);
            removed.map_err(|error| Failure::file("remove", directory.display(), error))?;
        }
    }
    Ok(())
}
