//! The checks that each node runs on its own host: whether the host and its containers resolve the cluster's names,
//! and whether the Swarm's ports are open. The results become warnings in [`super::health`].

mod dns;
mod iptables;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarmer_core::model::{Fact, Member, MemberStatus, NodeId, Role, is_public};

pub(crate) use dns::options;
pub use dns::{DnsSource, EngineDns, config_file, registry_names};
pub use iptables::{Packet, Rules};

/// A problem is reported once this many consecutive rounds have found it.
const CONFIRMATIONS: u8 = 3;
/// How many members a node probes besides the servers.
const NEIGHBOURS: usize = 2;

/// The problems that the node has found on its host.
pub const HOST_PROBLEMS: Fact<Vec<Problem>> = Fact {
    decode: |text| Some(Problem::parse_all(text)),
    ..Fact::json("host_problems")
};

/// A problem that a node has found. It has no free text, because the fixes that are made from it are commands that
/// an operator runs as root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Problem {
    /// The host does not resolve the registry's name, although the agent does. The field is unused, but 0.8.0
    /// cannot parse the problem without it.
    HostDns { uses_resolved: bool },
    /// Containers use a DNS server that does not know the cluster's names. They should use `agent`.
    ContainerDns { found: EngineDns, agent: IpAddr },
    /// Containers use a bridge's address for DNS, but the agent does not listen there.
    NotListening { address: IpAddr },
    /// The host's firewall drops the DNS queries of containers.
    DnsBlocked { firewall: Firewall, bridge: Bridge },
    /// The host's firewall drops the connections of containers to the HTTP API.
    ApiBlocked { firewall: Firewall, bridge: Bridge },
    /// The host's firewall drops what another member sends to a port of the Swarm.
    PortBlocked { firewall: Firewall, port: Port },
    /// Connections to a port of the Swarm get no answer from `peer`, although connections to its agent do.
    PeerPort { peer: NodeId, port: u16 },
    /// The engine sends its requests for the cluster's registry to an HTTP proxy.
    RegistryProxied,
}

impl Problem {
    /// Reads a node's report. Problems that only a newer version knows are left out.
    pub fn parse_all(report: &str) -> Vec<Self> {
        let all: Vec<Value> = serde_json::from_str(report).unwrap_or_default();
        let known = all.into_iter().map(serde_json::from_value);
        known.filter_map(Result::ok).collect()
    }
}

/// The program that manages the host's iptables rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Firewall {
    Ufw,
    Iptables,
}

/// A kind of network interface through which containers reach their host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Bridge {
    Default,
    /// The bridge of the Swarm's tasks.
    Gateway,
    /// A bridge that `docker network create` or Compose has made.
    UserDefined,
}

impl Bridge {
    /// Returns `None` for an interface that is not one of Docker's bridges, such as a host's own `br-lan`.
    pub fn of(interface: &str) -> Option<Self> {
        let is_network_id = |id: &str| id.len() == 12 && id.bytes().all(|c| c.is_ascii_hexdigit());
        match interface {
            "docker0" => Some(Self::Default),
            "docker_gwbridge" => Some(Self::Gateway),
            other => (other.strip_prefix("br-"))
                .is_some_and(is_network_id)
                .then_some(Self::UserDefined),
        }
    }

    /// The name that matches these interfaces in a rule of ufw or iptables.
    pub fn pattern(self) -> &'static str {
        match self {
            Self::Default => "docker0",
            Self::Gateway => "docker_gwbridge",
            Self::UserDefined => "br-+",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Port {
    Tcp(u16),
    Udp(u16),
}

impl Port {
    /// Managers accept the Swarm's other nodes on this TCP port.
    pub const MANAGER: u16 = 2377;
    /// All engines exchange the addresses of containers on this TCP and UDP port.
    pub const GOSSIP: u16 = 7946;

    pub fn number(self) -> u16 {
        let (Self::Tcp(number) | Self::Udp(number)) = self;
        number
    }

    pub fn protocol(self) -> &'static str {
        match self {
            Self::Tcp(_) => "tcp",
            Self::Udp(_) => "udp",
        }
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number(), self.protocol())
    }
}

/// A public address of the node whose cluster address is `own`. Docker opens the Swarm's ports on all interfaces. A
/// node on a loopback address shares its host, whose addresses do not count.
pub fn public_address<'a>(
    own: IpAddr,
    interfaces: impl Iterator<Item = (&'a str, IpAddr)>,
) -> Option<IpAddr> {
    let outer = interfaces.filter(|(name, _)| Bridge::of(name).is_none());
    let mut addresses = std::iter::once(own).chain(outer.map(|(_, address)| address));
    addresses.find(|address| !own.is_loopback() && is_public(*address))
}

/// The TCP ports on which the engine of a node with this role listens.
pub fn swarm_tcp_ports(role: Role) -> &'static [u16] {
    match role {
        Role::Server => &[Port::MANAGER, Port::GOSSIP],
        _ => &[Port::GOSSIP],
    }
}

/// The members that the node `own` probes: the servers, and the workers that follow it in the order of IDs. So every
/// node is probed, and the number of probes grows only linearly with the cluster.
pub fn peers<'a>(own: NodeId, members: impl Iterator<Item = &'a Member>) -> Vec<&'a Member> {
    let others = members.filter(|member| {
        member.id != own && member.status == MemberStatus::Alive && member.ports.docker != 0
    });
    let (mut chosen, mut workers): (Vec<_>, Vec<_>) =
        others.partition(|member| member.role == Role::Server);
    workers.sort_by_key(|worker| (worker.id < own, worker.id));
    chosen.extend(workers.into_iter().take(NEIGHBOURS));
    chosen
}

/// Counts the consecutive rounds that have found each problem, so that a restart or a lost packet is not reported.
#[derive(Debug, Default)]
pub struct Confirmations(BTreeMap<Problem, u8>);

impl Confirmations {
    /// Records a round's result, and returns the problems to report.
    pub fn confirm(&mut self, found: &BTreeSet<Problem>) -> Vec<Problem> {
        self.0.retain(|problem, _| found.contains(problem));
        for problem in found {
            let rounds = self.0.entry(*problem).or_default();
            *rounds = rounds.saturating_add(1);
        }
        let confirmed = self
            .0
            .iter()
            .filter(|(_, rounds)| **rounds >= CONFIRMATIONS);
        confirmed.map(|(problem, _)| *problem).collect()
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::{ClusterTime, KeyFingerprint, Name, Ports};

    use super::*;

    fn member(number: u128) -> Member {
        Member {
            id: NodeId::from_u128(number),
            name: Name::new(&format!("n{number}")).unwrap(),
            role: if number <= 3 {
                Role::Server
            } else {
                Role::Worker
            },
            address: [10, 0, 0, 1].into(),
            ports: Ports {
                docker: 2376,
                ..Ports::default()
            },
            key: KeyFingerprint([0; 32]),
            boot: None,
            status: MemberStatus::Alive,
            since: ClusterTime::default(),
            version: String::new(),
        }
    }

    #[test]
    fn a_node_probes_the_live_servers_and_two_workers() {
        let mut members: Vec<Member> = (1..=500).map(member).collect();
        members[1].status = MemberStatus::Lapsed;
        members[10].ports.docker = 0;
        for (own, expected) in [
            (1, "n3 n4 n5"),
            (10, "n1 n3 n12 n13"),
            (499, "n1 n3 n500 n4"),
        ] {
            let chosen = peers(NodeId::from_u128(own), members.iter());
            let names: Vec<String> = chosen.iter().map(|peer| peer.name.to_string()).collect();
            assert_eq!(names.join(" "), expected);
        }
    }

    #[test]
    fn a_problem_is_reported_after_three_consecutive_rounds_and_ends_at_once() {
        let problem = Problem::HostDns {
            uses_resolved: true,
        };
        let mut confirmations = Confirmations::default();
        let reported = "xx-xxxx-x".chars().map(|round| {
            let found = (round == 'x').then_some(problem).into_iter().collect();
            confirmations.confirm(&found).len().to_string()
        });
        assert_eq!(reported.collect::<String>(), "000001100");
    }

    #[test]
    fn unknown_problems_in_a_report_do_not_hide_the_known_ones() {
        let report = r#"[{"from_the_future":{}},{"host_dns":{"uses_resolved":false}}]"#;
        let known = Problem::HostDns {
            uses_resolved: false,
        };
        assert_eq!(Problem::parse_all(report), [known]);
        assert_eq!(Problem::parse_all(""), []);
    }

    #[test]
    fn a_public_address_counts_on_any_interface_but_dockers() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        for (own, interface, address, expected) in [
            ("203.0.113.2", "eth1", "10.0.0.2", Some("203.0.113.2")),
            ("10.0.0.2", "eth0", "2001:db8::2", Some("2001:db8::2")),
            ("10.0.0.2", "eth0", "192.168.1.2", None),
            ("10.0.0.2", "docker0", "198.18.0.1", None),
            ("127.0.0.2", "eth0", "203.0.113.2", None),
        ] {
            let found = public_address(ip(own), [(interface, ip(address))].into_iter());
            assert_eq!(found, expected.map(ip), "{own} {address}");
        }
    }

    #[test]
    fn only_dockers_bridges_are_recognised() {
        assert_eq!(Bridge::of("br-0123456789ab"), Some(Bridge::UserDefined));
        for other in ["br-lan", "br0", "eth0", "br-external-net"] {
            assert_eq!(Bridge::of(other), None, "{other}");
        }
    }
}
