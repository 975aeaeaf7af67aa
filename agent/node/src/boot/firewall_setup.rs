//! Starts the members-only firewall, or removes it if the configuration has turned it off.

use std::sync::Arc;

use swarmer_core::config::Config;
use swarmer_plan::facts;
use swarmer_plan::network::firewall::Rules;
use swarmer_plan::node_checks::public_address;
use swarmer_runtime::task::Chain;

use super::agent::Agent;
use crate::firewall::{self, Firewall};

/// Runs before the agent listens on any port, and before it waits for its address.
pub(super) async fn prepare(config: &Config) {
    let prepared = if config.firewall.enabled {
        firewall::load_saved(&config.data_dir).await
    } else if firewall::was_enabled(&config.data_dir) {
        firewall::remove(&config.data_dir).await
    } else {
        Ok(())
    };
    if let Err(error) = prepared {
        tracing::warn!("firewall: {}", Chain(&error));
    }
}

pub(super) fn start(agent: &Agent) {
    let config = &agent.config;
    if config.docker.enabled {
        agent.tasks.spawn(
            "dead nodes",
            firewall::dead_nodes::run(Arc::clone(&agent.store), agent.tasks.shutdown().clone()),
        );
    }
    let _ = agent.api.parts().firewall.set(config.firewall.clone());
    if !config.firewall.enabled {
        report_unprotected_address(agent);
        return;
    }
    let rules = Rules {
        allow: config.firewall.allow.clone(),
        configured_data_port: config.docker.data_port,
        address: Some(agent.node.address),
        bridges: agent.bridges.iter().copied().collect(),
        dns_port: agent.node.ports.dns,
        http_port: agent.node.ports.http,
        ..Rules::default()
    };
    let firewall = Firewall {
        rules,
        store: Arc::clone(&agent.store),
        engine: Arc::clone(&agent.engine),
        disk: agent.disk.clone(),
        public_dns: agent.public_dns.clone(),
        report: Arc::clone(&agent.report),
    };
    let running = firewall.run(agent.tasks.shutdown());
    agent.tasks.critical("firewall", running);
}

fn report_unprotected_address(agent: &Agent) {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let addresses = interfaces
        .iter()
        .map(|interface| (interface.name.as_str(), interface.ip()));
    if !agent.config.firewall.is_declined
        && let Some(address) = public_address(agent.node.address, addresses)
    {
        (agent.report).set(facts::UNPROTECTED_ADDRESS, address.to_string());
    }
}
