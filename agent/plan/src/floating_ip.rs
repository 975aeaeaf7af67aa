//! The floating IP address: which addresses are usable, keepalived's configuration, and what the servers report.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarmer_core::config::FLOATING_LABEL;
use swarmer_core::model::{Fact, MemberSummary};

/// The file in the agent's data directory that asks this server to give the address to another one. Each new content
/// is a new request.
pub const RELEASE_FILE: &str = "floating-ip-release";
/// The files of keepalived, which differ from those of one that the administrator runs.
pub const RUN_DIRECTORY: &str = "/run/swarmer-floating-ip";
/// The nftables table that delays new connections while the address moves.
pub const HANDOVER_TABLE: &str = "swarmer-handover";

/// Reported by servers that have the setting: their state for the floating IP.
pub const FLOATING_IP: Fact<FloatingReport> = Fact::sorted_json("floating_ip");

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FloatingReport {
    pub address: Ipv4Addr,
    /// Whether the host has the address, from Swarmer or from anybody else.
    pub is_held: bool,
    /// Whether keepalived has run recently, so that the server could take the address.
    pub is_candidate: bool,
    /// Whether a healthy proxy has answered at the address within the time that a failover takes.
    pub answers: bool,
    pub is_proxy_on: bool,
}

/// Why a host with these `own` addresses cannot work with the floating `address`.
pub fn refusal(address: Ipv4Addr, own: &[IpNet], is_server: bool) -> Option<String> {
    let wanted = IpAddr::V4(address);
    let why = match own.iter().find(|network| network.contains(&wanted)) {
        _ if own.iter().any(|network| network.addr() == wanted) => "is this host's own address",
        Some(network) if [network.network(), network.broadcast()].contains(&wanted) => {
            "is the network or broadcast address of this host's network"
        }
        None if is_server => "is outside this server's networks",
        _ => return None,
    };
    Some(format!("the floating IP address {address} {why}"))
}

/// Refuses the address of a member, which may be off, and so answer no ARP request.
pub fn member_refusal(address: Ipv4Addr, members: &[MemberSummary]) -> Option<String> {
    let owner = members
        .iter()
        .find(|member| member.address.parse() == Ok(address))?;
    Some(format!(
        "the floating IP address {address} is the own address of {}",
        owner.name
    ))
}

pub fn in_use(address: Ipv4Addr) -> String {
    format!("another machine already uses the floating IP address {address}")
}

/// The multicast group and the router ID of the address's VRRP messages.
///
/// Routers use the group 224.0.0.18, so they never get ours. Switches forward all of 224.0.0.0/24 without IGMP, and
/// 151 to 250 are unassigned. Two addresses in a network of up to /18 never share both values.
pub fn channel(address: Ipv4Addr) -> (Ipv4Addr, u32) {
    let number = address.to_bits();
    let group = Ipv4Addr::new(224, 0, 0, 151).to_bits() + number / 255 % 100;
    (Ipv4Addr::from_bits(group), number % 255 + 1)
}

/// The configuration for a server with the address `own` on `interface`. A server that `is_reluctant` takes the address
/// only if no other one does.
///
/// No server takes the address from a living holder. With the prefix /32, the kernel never chooses it as a source.
pub fn keepalived_configuration(
    address: Ipv4Addr,
    interface: &str,
    own: Ipv4Addr,
    is_reluctant: bool,
) -> String {
    let (group, id) = channel(address);
    // The priority decides who waits longest for an unreachable holder, so neighbouring addresses get distant priorities.
    let rank = u32::from(own.octets()[3]) * 37 % 100;
    let priority = rank + if is_reluctant { 1 } else { 150 };
    format!(
        "global_defs {{
    vrrp_version 3
    vrrp_mcast_group4 {group}
    vrrp_priority -20
    vrrp_garp_master_refresh 10
    vrrp_higher_prio_send_advert true
}}
vrrp_instance swarmer {{
    state BACKUP
    nopreempt
    interface {interface}
    mcast_src_ip {own}
    virtual_router_id {id}
    priority {priority}
    advert_int 0.5
    virtual_ipaddress {{
        {address}/32 label {FLOATING_LABEL}
    }}
}}
"
    )
}

/// Drops the first packet of new connections, which their clients repeat after a second. The entry expires, so a table
/// that is left behind does no harm.
pub fn handover_table(address: Ipv4Addr) -> String {
    format!(
        "table inet {HANDOVER_TABLE} {{
    set moving {{ type ipv4_addr; flags timeout; elements = {{ {address} timeout 2s }}; }}
    chain prerouting {{
        type filter hook prerouting priority raw;
        ip daddr @moving tcp flags & (syn | ack) == syn drop
    }}
}}
"
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn only_a_host_address_in_the_servers_network_is_usable() {
        let own = ["203.0.113.2/32", "10.0.0.5/24"].map(|text| text.parse().unwrap());
        for (address, is_server, expected) in [
            ("10.0.0.50", true, ""),
            ("10.0.0.5", true, "own address"),
            ("10.0.0.5", false, "own address"),
            ("10.0.0.255", true, "broadcast"),
            ("10.0.1.50", true, "outside"),
            ("203.0.113.3", true, "outside"),
            ("10.0.1.50", false, ""),
        ] {
            let why = refusal(address.parse().unwrap(), &own, is_server).unwrap_or_default();
            assert!(why.contains(expected), "{address}: {why}");
            assert_eq!(why.is_empty(), expected.is_empty(), "{address}: {why}");
        }
    }

    #[test]
    fn the_address_of_an_unreachable_member_is_refused() {
        let members = [MemberSummary {
            name: "w1".to_owned(),
            address: "10.0.0.14".to_owned(),
            status: "failed".into(),
            ..MemberSummary::default()
        }];
        let refusal = |last| member_refusal(Ipv4Addr::new(10, 0, 0, last), &members);
        assert!(refusal(14).unwrap().ends_with("own address of w1"));
        assert_eq!(refusal(1), None);
    }

    #[test]
    fn clusters_in_one_network_have_channels_of_their_own() {
        let network: ipnet::Ipv4Net = "10.20.64.0/18".parse().unwrap();
        let channels: BTreeSet<_> = network.hosts().map(channel).collect();
        assert_eq!(channels.len(), network.hosts().count());
        for (group, id) in channels {
            assert!(matches!(group.octets(), [224, 0, 0, 151..=250]), "{group}");
            assert!((1..=255).contains(&id));
        }
    }

    #[test]
    fn a_reluctant_server_ranks_below_every_other_one() {
        let priorities = |is_reluctant| -> BTreeSet<u32> {
            let priority = |last| {
                let [address, own] = [50, last].map(|last| Ipv4Addr::new(10, 0, 0, last));
                let text = keepalived_configuration(address, "eth0", own, is_reluctant);
                let mut lines = text.lines();
                let found = lines.find_map(|line| line.trim().strip_prefix("priority "));
                found.unwrap().parse().unwrap()
            };
            (0..=255).map(priority).collect()
        };
        // VRRP reserves 0 and 255.
        assert!(priorities(true).iter().all(|low| (1..150).contains(low)));
        assert!(
            priorities(false)
                .iter()
                .all(|high| (150..255).contains(high))
        );
    }
}
