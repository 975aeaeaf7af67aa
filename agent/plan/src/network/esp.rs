//! Tests whether ESP (IP protocol 50), which encrypted overlay networks use, passes between hosts.
//!
//! All hosts run an [`Exchange`] at the same time. In each pair one host sends first, and the other only replies.
//! If both sent first, each would open its own stateful firewall for the other, which hides a missing rule.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use swarmer_core::model::list;

/// The security parameter index and the sequence number, which make the packet look like real ESP to routers.
const HEADER: [u8; 8] = *b"swrm\0\0\0\x01";

/// The input of `swarmer host esp`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EspRequest {
    /// This host's address.
    pub address: IpAddr,
    /// The addresses of all hosts. If there is no other host, only the kernel is tested.
    pub hosts: Vec<IpAddr>,
    /// A random number that is the same on all hosts.
    pub nonce: u64,
    /// How long to wait for the other hosts.
    pub seconds: u64,
    /// Whether the installation will open this host's own firewall for ESP, so that it must not fail the test.
    #[serde(default)]
    pub opens_firewall: bool,
}

/// The output of `swarmer host esp`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EspReport {
    pub address: IpAddr,
    /// Why this host cannot use ESP.
    pub failure: Option<String>,
    /// The hosts whose packets have arrived.
    pub heard: Vec<IpAddr>,
}

/// One host's side of the test.
#[derive(Debug)]
pub struct Exchange {
    nonce: u64,
    peers: BTreeSet<IpAddr>,
    /// The peers to which this host sends without waiting for their packets.
    called: BTreeSet<IpAddr>,
    heard: BTreeSet<IpAddr>,
    /// The peers that have confirmed a packet from this host.
    confirmed: BTreeSet<IpAddr>,
}

impl Exchange {
    pub fn new(request: &EspRequest) -> Self {
        let own = request.address;
        let mut peers: BTreeSet<IpAddr> = request.hosts.iter().copied().collect();
        peers.remove(&own);
        // The hosts form a ring, and each calls the half that follows it. With three or more hosts, every host
        // therefore receives a packet that it has not asked for.
        let ring = peers.range(own..).chain(peers.range(..own));
        let count = peers.len() + 1;
        let called = ring.zip(1..).filter(|(peer, distance): &(&IpAddr, usize)| {
            request.opens_firewall || 2 * distance < count || 2 * distance == count && own < **peer
        });
        Self {
            nonce: request.nonce,
            called: called.map(|(peer, _)| *peer).collect(),
            peers,
            heard: BTreeSet::new(),
            confirmed: BTreeSet::new(),
        }
    }

    /// The packets to send now, with their recipients.
    pub fn packets(&self) -> Vec<(IpAddr, Vec<u8>)> {
        let recipients = self.called.union(&self.heard);
        let packets = recipients.map(|peer| (*peer, self.packet(self.heard.contains(peer))));
        packets.collect()
    }

    /// Records a received packet, which may begin with its IP header. Other ESP traffic is ignored.
    pub fn receive(&mut self, from: IpAddr, packet: &[u8]) {
        let confirms = packet.ends_with(&self.packet(true));
        if self.peers.contains(&from) && (confirms || packet.ends_with(&self.packet(false))) {
            self.heard.insert(from);
            self.confirmed.extend(confirms.then_some(from));
        }
    }

    /// Whether packets have passed in both directions between this host and all others.
    pub fn is_complete(&self) -> bool {
        self.confirmed == self.peers
    }

    pub fn heard(&self) -> Vec<IpAddr> {
        self.heard.iter().copied().collect()
    }

    fn packet(&self, confirms: bool) -> Vec<u8> {
        [HEADER, self.nonce.to_be_bytes(), [u8::from(confirms); 8]].concat()
    }
}

/// Returns why these hosts cannot use encrypted overlay networks. Each report comes with its host's name.
pub fn problems(reports: &[(String, EspReport)]) -> Vec<String> {
    let mut problems = Vec::new();
    let mut capable = Vec::new();
    for (name, report) in reports {
        match &report.failure {
            Some(failure) => problems.push(format!("{name} cannot use ESP: {failure}.")),
            None => capable.push((name, report)),
        }
    }
    for (at, (name, one)) in capable.iter().enumerate() {
        let later = capable.iter().skip(at + 1);
        let blocked = later.filter(|(_, other)| {
            !(one.heard.contains(&other.address) && other.heard.contains(&one.address))
        });
        let blocked: Vec<&str> = blocked.map(|(name, _)| name.as_str()).collect();
        if !blocked.is_empty() {
            problems.push(format!(
                "ESP (IP protocol 50) does not pass between {name} and {}. Allow it in the firewalls of the hosts and of their provider.",
                list(&blocked)
            ));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, number])
    }

    fn request(number: u8, count: u8) -> EspRequest {
        EspRequest {
            address: address(number),
            hosts: (1..=count).map(address).collect(),
            nonce: 7,
            seconds: 1,
            opens_firewall: false,
        }
    }

    /// Runs the test. The host `stateful` accepts packets only from hosts to which it has sent one.
    fn run(requests: &[EspRequest], stateful: Option<u8>) -> Vec<String> {
        let mut hosts: Vec<Exchange> = requests.iter().map(Exchange::new).collect();
        let mut sent = BTreeSet::new();
        for _ in 0..4 {
            for (sender, request) in requests.iter().enumerate() {
                let from = request.address;
                for (to, packet) in hosts[sender].packets() {
                    sent.insert((from, to));
                    if stateful.map(address) != Some(to) || sent.contains(&(to, from)) {
                        let recipient = requests.iter().position(|request| request.address == to);
                        hosts[recipient.unwrap()].receive(from, &packet);
                    }
                }
            }
        }
        let reports = requests.iter().zip(&hosts).zip(1..);
        let reports = reports.map(|((request, host), number)| {
            let report = EspReport {
                address: request.address,
                failure: None,
                heard: host.heard(),
            };
            (format!("host{number}"), report)
        });
        let problems = problems(&reports.collect::<Vec<_>>());
        assert_eq!(hosts.iter().all(Exchange::is_complete), problems.is_empty());
        problems
    }

    fn requests(count: u8) -> Vec<EspRequest> {
        (1..=count).map(|number| request(number, count)).collect()
    }

    #[test]
    fn an_open_network_passes_with_any_number_of_hosts() {
        for count in 1..=6 {
            assert_eq!(run(&requests(count), None), [""; 0], "{count} hosts");
        }
    }

    #[test]
    fn a_stateful_firewall_on_any_host_fails_unless_the_installation_opens_it() {
        for count in 3..=6 {
            for blocked in 1..=count {
                let mut requests = requests(count);
                let problems = run(&requests, Some(blocked)).concat();
                assert!(problems.contains(&format!("host{blocked}")), "{problems}");
                requests[usize::from(blocked) - 1].opens_firewall = true;
                assert_eq!(run(&requests, Some(blocked)), [""; 0]);
            }
        }
    }

    #[test]
    fn packets_of_other_tests_and_of_other_hosts_are_ignored() {
        let mut other_test = request(1, 2);
        other_test.nonce = 8;
        let mut host = Exchange::new(&request(2, 2));
        host.receive(address(1), &Exchange::new(&other_test).packet(true));
        host.receive(address(9), &Exchange::new(&request(1, 2)).packet(true));
        assert!(host.heard().is_empty());
    }

    #[test]
    fn a_kernel_without_esp_is_reported_once() {
        let report = |number, failure: Option<&str>| EspReport {
            address: address(number),
            failure: failure.map(str::to_owned),
            heard: Vec::new(),
        };
        let reports = [
            ("a".to_owned(), report(1, Some("its kernel lacks ESP"))),
            ("b".to_owned(), report(2, None)),
        ];
        assert_eq!(
            problems(&reports),
            ["a cannot use ESP: its kernel lacks ESP."]
        );
    }
}
