//! Which ports of a container can be reached by others, and where.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::spec::container::{Binding, Container, Port};

/// The network through which Swarm routes published ports. Tasks are not reached there directly.
const INGRESS: &str = "ingress";
/// The label that selects the network, if a container has several.
const NETWORK: &str = "SERVICE_NETWORK";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReachablePort {
    pub(super) exposed: Port,
    /// `None` means the node's own address, and `::` the IPv6 addresses of the host.
    pub(super) address: Option<IpAddr>,
    pub(super) port: u16,
}

/// The published ports, each with its first binding on the host. For containers without a network
/// of their own, these are the exposed ports, since Docker maps none.
///
/// Registrator combines the container's own address with the host's port, where nothing listens.
pub(super) fn published(
    container: &Container,
    all: &BTreeMap<String, Container>,
) -> Vec<ReachablePort> {
    let mapped = container.mapped.iter().filter_map(|(exposed, bindings)| {
        let is_ipv6_only = |binding: &&Binding| {
            binding
                .address
                .is_some_and(|address| address.is_unspecified())
        };
        let first = bindings.iter().min_by_key(is_ipv6_only)?;
        Some(ReachablePort {
            exposed: *exposed,
            address: first.address,
            port: first.port,
        })
    });
    let mut ports: Vec<ReachablePort> = mapped.collect();
    let address = match shared_network(container, all) {
        Shared::Host => None,
        Shared::With(other) => match own_address(other) {
            Some(address) => Some(address),
            None => return ports,
        },
        Shared::None => return ports,
    };
    let others = container.exposed.iter();
    let others = others.filter(|port| !container.mapped.contains_key(port));
    ports.extend(others.map(|exposed| ReachablePort {
        exposed: *exposed,
        address,
        port: exposed.number,
    }));
    ports.sort_by_key(|port| port.exposed);
    ports
}

/// All ports that are exposed, published or among `more`, at the container's own address.
pub(super) fn internal(
    container: &Container,
    all: &BTreeMap<String, Container>,
    more: &[Port],
) -> Vec<ReachablePort> {
    let address = match shared_network(container, all) {
        Shared::Host => None,
        Shared::With(other) => own_address(other),
        Shared::None => own_address(container),
    };
    if address.is_none() && container.network_mode != "host" {
        return Vec::new();
    }
    let ports = container.exposed.iter().chain(container.mapped.keys());
    let ports: BTreeSet<Port> = ports.chain(more).copied().collect();
    let reachable = |exposed: Port| ReachablePort {
        exposed,
        address,
        port: exposed.number,
    };
    ports.into_iter().map(reachable).collect()
}

enum Shared<'a> {
    None,
    Host,
    With(&'a Container),
}

fn shared_network<'a>(container: &Container, all: &'a BTreeMap<String, Container>) -> Shared<'a> {
    match container.network_mode.split_once(':') {
        None if container.network_mode == "host" => Shared::Host,
        Some(("container", id)) => all.get(id).map_or(Shared::None, Shared::With),
        _ => Shared::None,
    }
}

/// The address in the network that the label names, else in the default bridge, else in the first
/// network by name except Swarm's ingress.
fn own_address(container: &Container) -> Option<IpAddr> {
    let networks = &container.networks;
    let labelled = container.labels.get(NETWORK);
    let labelled = labelled.and_then(|name| networks.get(name));
    let first = networks.iter().find(|(name, _)| name.as_str() != INGRESS);
    let first = first.map(|(_, address)| address);
    labelled
        .or_else(|| networks.get("bridge"))
        .or(first)
        .copied()
}
