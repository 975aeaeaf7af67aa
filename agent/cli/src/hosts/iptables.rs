//! The rules that a node needs on a host whose firewall is plain iptables. Swarmer only prints them, because it cannot
//! know how the host loads its rules at boot.

use std::net::{IpAddr, Ipv4Addr};

use swarmer_plan::node_checks::{Bridge, Packet, Port, Rules};
use swarmer_plan::volumes::replication::{TUNNEL_INTERFACE, TUNNEL_PORT};

use super::facts::{Facts, HostFirewall};
use super::host_problems::{self, Problem};
use super::protocol::Setup;
use super::{facts, reachability};

const A_CONTAINER: Ipv4Addr = Ipv4Addr::new(172, 18, 0, 2);
const BRIDGES: [Bridge; 3] = [Bridge::Default, Bridge::Gateway, Bridge::UserDefined];

/// Lists all rules at once if the host drops packets from containers or from `nodes`.
pub(crate) fn problem(facts: &Facts, setup: &Setup, nodes: &[IpAddr]) -> Option<Problem> {
    let (IpAddr::V4(destination), HostFirewall::None) = (setup.address, &facts.firewall) else {
        return None;
    };
    let rules = Rules::parse(&facts.iptables);
    let drops = |interface, source, port| {
        rules.drops(&Packet {
            interface,
            source,
            destination,
            port,
        })
    };
    let own = facts
        .addresses
        .iter()
        .find(|address| address.network.addr() == setup.address)?;
    let drops_node = |node: &IpAddr| match *node {
        IpAddr::V4(source) if source != destination => reachability::ports(setup.data_port)
            .into_iter()
            .any(|port| match port {
                facts::Port::Tcp(number) => drops(&own.interface, source, Port::Tcp(number)),
                facts::Port::Udp(number) => drops(&own.interface, source, Port::Udp(number)),
            }),
        _ => false,
    };
    let from = if nodes.iter().any(drops_node) {
        "the other nodes"
    } else if drops(Bridge::Gateway.pattern(), A_CONTAINER, Port::Udp(53)) {
        "its containers"
    } else {
        return None;
    };
    // A running Swarm must not be open to everyone until the agent's firewall protects it.
    let sources: Vec<String> = match (&setup.member_networks[..], facts.swarm()) {
        ([], Some(_)) => nodes.iter().map(ToString::to_string).collect(),
        (networks, _) => networks.iter().map(ToString::to_string).collect(),
    };
    Some(host_problems::error(
        format!("its iptables rules drop packets from {from}"),
        format!(
            "Run these commands there, and add the rules to those that the host loads at boot, such as /etc/iptables/rules.v4:\n    {}",
            commands(&sources, setup.data_port).join("\n    ")
        ),
    ))
}

fn commands(members: &[String], data_port: u16) -> Vec<String> {
    let from = match members {
        [] => String::new(),
        members => format!("-s {} ", members.join(",")),
    };
    let mut rules = vec![
        "-p tcp -m multiport --dports 80,443,2376,5000,8300,8501".to_owned(),
        format!("{from}-p tcp -m multiport --dports 2377,7946,8303"),
        format!("{from}-p udp -m multiport --dports {data_port},7946,{TUNNEL_PORT}"),
        format!("-i {TUNNEL_INTERFACE}"),
        format!("{from}-p 50"),
    ];
    for bridge in BRIDGES.map(Bridge::pattern) {
        rules.push(format!("-i {bridge} -p udp --dport 53"));
        rules.push(format!("-i {bridge} -p tcp -m multiport --dports 53,8500"));
    }
    let command = |rule| format!("iptables -I INPUT {rule} -j ACCEPT");
    rules.into_iter().map(command).collect()
}
