//! The probes with which nodes keep checking the path of the overlay networks.
//!
//! Each node sends a few packets that look like VXLAN and ESP to its neighbours. An nftables table behind all other
//! rules records which of them have arrived, and drops them. Both sides report what they have sent and heard, and
//! [`crate::health`] compares the reports. The probes need no container and no network.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarmer_core::model::{Fact, Member, MemberStatus, NodeId};

use super::encryption::{DEFAULT_MTU, mtu_of};
use crate::spec::json::items;
use crate::spec::views::NetworkView;

/// The name of the nftables table, in the family `inet`.
pub const TABLE: &str = "swarmer-probes";
pub const INTERVAL: Duration = Duration::from_secs(20);
/// How long an arrival is remembered. A probe counts as lost only after three rounds.
pub const WINDOW: Duration = Duration::from_secs(65);
/// The size of the probe that any open path carries.
pub const SMALL: u32 = 100;
/// The MTUs that are tried besides the node's own, so that a finding can name one that works.
const USUAL_MTUS: [u32; 2] = [1280, 1400];
/// How many members a node probes on each side of it, in the order of IDs.
const NEIGHBOURS: usize = 2;
/// A report names this many networks for each MTU.
const NAMED_NETWORKS: usize = 5;
/// A VXLAN header with a network ID that Docker never uses, and a mark.
const VXLAN_HEADER: [u8; 12] = *b"\x08\0\0\0\0\0\x0f\0swrp";
/// The mark takes the place of the security parameter index.
const ESP_HEADER: [u8; 4] = *b"swrp";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Probe {
    /// The size includes the IP header.
    Vxlan(u32),
    Esp,
}

impl Probe {
    /// The probes of a node with this MTU.
    pub fn all(mtu: u32, uses_esp: bool) -> BTreeSet<Self> {
        let full = mtu.min(DEFAULT_MTU);
        let sizes = USUAL_MTUS.into_iter().filter(|size| *size < full);
        let vxlan = sizes.chain([SMALL, full]).map(Self::Vxlan);
        vxlan.chain(uses_esp.then_some(Self::Esp)).collect()
    }

    /// What follows the UDP header, or for ESP the IP header.
    pub fn payload(self, to: IpAddr) -> Vec<u8> {
        let ip_header = if to.is_ipv4() { 20 } else { 40 };
        let (mut payload, length) = match self {
            Self::Vxlan(size) => (VXLAN_HEADER.to_vec(), size.saturating_sub(ip_header + 8)),
            Self::Esp => (ESP_HEADER.to_vec(), SMALL - ip_header),
        };
        payload.resize(length as usize, 1);
        payload
    }
}

/// The node's MTU and the results of its overlay probes.
pub const OVERLAY_PROBES: Fact<ProbeReport> = Fact::json("overlay_probes");

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProbeReport {
    /// The MTU of the interface that has the node's address.
    pub mtu: Option<u32>,
    pub data_port: u16,
    /// The version of the Docker Engine, if it is to encrypt traffic.
    pub encrypting_engine: String,
    /// Some names of the engine's overlay networks, by the hosts' MTU that they were created for.
    pub networks: BTreeMap<u32, Vec<String>>,
    pub sent: BTreeSet<Probe>,
    /// The probes that have arrived from each neighbour. A neighbour is listed only when the node has sent to it, and
    /// listened for it, for a whole [`WINDOW`].
    pub heard: BTreeMap<NodeId, BTreeSet<Probe>>,
    /// The percentage of each neighbour's packets that were [lost](super::packet_loss).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub loss: BTreeMap<NodeId, usize>,
}

/// The smallest MTU in these nodes' reports.
pub fn smallest_mtu<'r>(
    reports: impl Iterator<Item = &'r BTreeMap<String, String>>,
) -> Option<u32> {
    reports
        .filter_map(|report| OVERLAY_PROBES.get(report)?.mtu)
        .min()
}

/// [`ProbeReport::networks`] for Docker's list of overlay networks.
pub fn networks_by_mtu(listed: &Value) -> BTreeMap<u32, Vec<String>> {
    let mut grouped: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    for network in items(listed) {
        let names = grouped.entry(mtu_of(network)).or_default();
        names.push(NetworkView(network).name().to_owned());
    }
    for names in grouped.values_mut() {
        names.sort();
        names.truncate(NAMED_NETWORKS);
    }
    grouped
}

/// The members with which `own` exchanges probes. The relation is symmetric, and includes all pairs of up to five nodes.
pub fn neighbours<'m>(
    own: NodeId,
    members: impl Iterator<Item = &'m Member>,
) -> BTreeMap<NodeId, IpAddr> {
    let mut ring: Vec<&Member> = members
        .filter(|member| {
            member.id != own && member.status == MemberStatus::Alive && member.ports.docker != 0
        })
        .collect();
    ring.sort_by_key(|member| (member.id < own, member.id));
    let before = ring.iter().rev().take(NEIGHBOURS);
    let chosen = ring.iter().take(NEIGHBOURS).chain(before);
    chosen.map(|member| (member.id, member.address)).collect()
}

/// Returns the table in the syntax of `nft`. It is empty without senders.
pub fn table(senders: &BTreeSet<IpAddr>) -> String {
    let Some(first) = senders.first() else {
        return String::new();
    };
    let ip = if first.is_ipv4() { "ip" } else { "ip6" };
    let same_family = senders
        .iter()
        .filter(|sender| sender.is_ipv4() == first.is_ipv4());
    let senders: Vec<String> = same_family.map(ToString::to_string).collect();
    let senders = senders.join(", ");
    let seconds = WINDOW.as_secs();
    let key = format!("{ip} saddr . meta l4proto . meta length");
    let record = format!("{ip} saddr {{ {senders} }} update @heard {{ {key} }} drop");
    let burst_seconds = super::packet_loss::WINDOW.as_secs();
    let burst_key = format!("{ip} saddr . meta length");
    format!(
        "table inet {TABLE} {{
  set heard {{ typeof {key}; size 256; flags dynamic,timeout; timeout {seconds}s; }}
  set bursts {{ typeof {burst_key}; size 1024; flags dynamic,timeout; timeout {burst_seconds}s; }}
  chain input {{
    type filter hook input priority 500
    meta l4proto 17 @th,96,64 0x00000f0073777270 {record}
    meta l4proto 50 @th,0,32 0x73777270 {record}
    meta l4proto 17 @th,96,64 0x00000f007377726c {ip} saddr {{ {senders} }} update @bursts {{ {burst_key} }} drop
  }}
}}
"
    )
}

/// The probes from `sender` in nft's listing of the table.
pub fn heard(listing: &str, sender: IpAddr) -> BTreeSet<Probe> {
    let words = listing.split([' ', '\t', '\n', ',']);
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    let elements = words.windows(5).filter_map(|element| match *element {
        [address, ".", protocol, ".", size] if address.parse() == Ok(sender) => match protocol {
            "udp" | "17" => Some(Probe::Vxlan(size.parse().ok()?)),
            _ => Some(Probe::Esp),
        },
        _ => None,
    });
    elements.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_fill_the_mtu_and_never_exceed_it() {
        let sizes = |mtu| Vec::from_iter(Probe::all(mtu, false));
        assert_eq!(sizes(9001), [100, 1280, 1400, 1500].map(Probe::Vxlan));
        assert_eq!(sizes(1280), [100, 1280].map(Probe::Vxlan));
        let length = |to: &str| Probe::Vxlan(1450).payload(to.parse().unwrap()).len();
        assert_eq!((length("10.0.0.1"), length("fd00::1")), (1422, 1402));
    }

    #[test]
    fn the_listing_of_the_table_names_what_has_arrived() {
        let listing = "set heard {\n\ttypeof ip saddr . meta l4proto . meta length\n\telements = { \
            10.0.0.1 . udp . 100 expires 1m, 10.0.0.11 . 17 . 1500,\n\t\t10.0.0.1 . esp . 100 }\n}";
        let from = |sender: &str| Vec::from_iter(heard(listing, sender.parse().unwrap()));
        assert_eq!(from("10.0.0.1"), [Probe::Vxlan(100), Probe::Esp]);
        assert_eq!(from("10.0.0.11"), [Probe::Vxlan(1500)]);
        assert_eq!(from("10.0.0.2"), []);
    }
}
