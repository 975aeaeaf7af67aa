//! The addresses of Docker's bridges, at which containers reach the agent's DNS and HTTP API.
//!
//! The agent starts before the Docker Engine, so the bridges do not exist yet after a reboot. It therefore remembers
//! their addresses, and listens there in advance.

use std::net::IpAddr;

use swarmer_cluster::local_node::LocalNode;
use swarmer_core::config::Config;
use swarmer_core::model::JsonVersion;
use swarmer_plan::node_checks::Bridge;
use swarmer_runtime::disk::DataDir;

use super::address::host_addresses;

const FILE: &str = "bridges.json";
const VERSION: JsonVersion = JsonVersion::FIRST;

/// The name of an interface, and one of its addresses.
type Interface = (String, IpAddr);

pub(super) fn addresses(config: &Config, node: &LocalNode, disk: &DataDir) -> Vec<IpAddr> {
    if !config.docker.enabled || node.address.is_loopback() {
        return Vec::new();
    }
    // The file is only a cache, so the agent also starts if it is damaged or the disk is full.
    let remembered: Vec<Interface> = disk
        .read_versioned(FILE, VERSION)
        .ok()
        .flatten()
        .unwrap_or_default();
    let bridges = expected(&host_addresses(), &remembered);
    if bridges != remembered
        && let Err(error) = disk.write_versioned(FILE, VERSION, &bridges)
    {
        tracing::warn!(%error, "cannot save the addresses of Docker's bridges, so containers may not reach the agent there after a reboot");
    }
    bridges.into_iter().map(|(_, address)| address).collect()
}

/// The bridges that the host has, and the remembered ones that are missing. An address that now belongs to another
/// interface is forgotten, because the HTTP API has no password.
fn expected(host: &[Interface], remembered: &[Interface]) -> Vec<Interface> {
    let present = host.iter().filter(|(name, address)| {
        address.is_ipv4() && matches!(Bridge::of(name), Some(Bridge::Default | Bridge::Gateway))
    });
    let missing = remembered.iter().filter(|(bridge, old)| {
        host.iter()
            .all(|(name, address)| name != bridge && address != old)
    });
    let mut bridges: Vec<Interface> = present.chain(missing).cloned().collect();
    bridges.sort();
    bridges
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interfaces(text: &str) -> Vec<Interface> {
        let pairs = text
            .split_whitespace()
            .filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(name, address)| (name.to_owned(), address.parse().unwrap()))
            .collect()
    }

    #[test]
    fn a_bridge_that_docker_has_not_created_yet_is_expected_at_its_last_address() {
        let remembered = interfaces("docker0=172.17.0.1");
        for (host, bridges) in [
            ("eth0=10.0.0.1", "docker0=172.17.0.1"),
            ("docker0=172.20.0.1 docker0=fd00::1", "docker0=172.20.0.1"),
            (
                "docker_gwbridge=172.18.0.1",
                "docker0=172.17.0.1 docker_gwbridge=172.18.0.1",
            ),
            ("eth1=172.17.0.1", ""),
        ] {
            assert_eq!(
                expected(&interfaces(host), &remembered),
                interfaces(bridges),
                "{host}"
            );
        }
    }
}
