//! The public DNS zone, for which the servers answer with the addresses whose proxy works (safety.md, Z1 to Z4).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarmer_core::state::Record;

use super::certificates::{DAY, Inventory, covers};
use semver::Version;

pub const ZONE: Record<PublicZone> = Record::new("entry/zone");
pub const INTRODUCED: Version = Version::new(0, 5, 0);
/// The values of the pending DNS-01 challenges. They are deleted with those of HTTP-01.
pub const DNS_CHALLENGES: &str = "entry/challenge/dns/";
/// In seconds.
pub const TTL: u32 = 10;
/// A proxy fails its health path for this many seconds before it closes. The probes need the first of them.
pub const NOTICE: u64 = 26;
const MAX_NAME_SERVERS: usize = 9;
/// For each name server, so that all addresses fit into a small answer.
const MAX_ADDRESSES: usize = 2;
/// So many equal results in a row change the health of an address.
const RESULTS: u8 = 3;
const PRIVATE: [&str; 7] = [
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "100.64.0.0/10",
    "169.254.0.0/16",
    "fc00::/7",
    "fe80::/10",
];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PublicZone {
    pub name: String,
    /// Each with the addresses that it last resolved to.
    pub name_servers: BTreeMap<String, BTreeSet<IpAddr>>,
    /// The name servers that the last check did not find.
    pub unresolved: BTreeSet<String>,
    /// The parent zone's NS records. `None`: it has never had any, as with a zone that a local resolver forwards.
    pub delegation: Option<BTreeSet<String>>,
    /// Whether the leader's resolver finds the zone, and whether it ever has.
    pub resolves: bool,
    pub has_resolved: bool,
}

/// What outside name servers say about a zone.
#[derive(Debug, Default)]
pub struct ZoneLookups {
    /// A name is missing if its lookup has failed.
    pub addresses: BTreeMap<String, BTreeSet<IpAddr>>,
    /// `None`: no server of the parent zone has answered.
    pub delegation: Option<BTreeSet<String>>,
    pub resolves: bool,
}

/// A server's fact about the zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ZoneReport {
    pub zone: PublicZone,
    /// The zone's addresses that this host has itself.
    pub local: BTreeSet<IpAddr>,
    pub without_proxy: BTreeSet<IpAddr>,
    pub without_dns: BTreeSet<IpAddr>,
}

fn domain(text: &str) -> Result<String, String> {
    let name = text.trim().trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..64).contains(&label.len())
            && label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    match name.len() <= 200
        && name.contains('.')
        && name.split('.').all(is_label)
        && name.parse::<IpAddr>().is_err()
    {
        true => Ok(name),
        false => Err(format!(
            "{text:?} is not a domain name such as ns1.example.com"
        )),
    }
}

impl PublicZone {
    /// What is known about the names of `earlier` is kept.
    pub fn new(name: &str, name_servers: &[String], earlier: Option<Self>) -> Result<Self, String> {
        let name = domain(name)?;
        let servers: BTreeSet<String> = name_servers
            .iter()
            .map(|one| domain(one))
            .collect::<Result<_, _>>()?;
        if name.matches('.').count() < 2 {
            return Err(format!(
                "{name} is a whole domain, whose mail and other records would disappear: choose a subdomain such as apps.{name}"
            ));
        }
        if !(2..=MAX_NAME_SERVERS).contains(&servers.len()) {
            return Err(format!(
                "a zone needs 2 to {MAX_NAME_SERVERS} name servers: give each server a name with --ns"
            ));
        }
        if let Some(inside) = servers
            .iter()
            .find(|one| format!(".{one}").ends_with(&format!(".{name}")))
        {
            return Err(format!(
                "the name server {inside} is inside the zone: choose a name outside {name}"
            ));
        }
        if let Some(other) = earlier.as_ref().filter(|one| one.name != name) {
            return Err(format!(
                "the cluster already answers for {}: first run `swarmer proxy zone rm`",
                other.name
            ));
        }
        let mut earlier = earlier.unwrap_or_default();
        let name_servers = servers
            .into_iter()
            .map(|one| {
                let known = earlier.name_servers.remove(&one);
                (one, known.unwrap_or_default())
            })
            .collect();
        Ok(Self {
            name,
            name_servers,
            ..earlier
        })
    }

    #[must_use]
    pub fn addresses(&self) -> BTreeSet<IpAddr> {
        self.name_servers.values().flatten().copied().collect()
    }

    /// A failed or empty lookup removes no address (Z1).
    pub fn learn(&mut self, lookups: ZoneLookups) {
        self.unresolved.clear();
        for (name, addresses) in &mut self.name_servers {
            match lookups
                .addresses
                .get(name)
                .filter(|found| !found.is_empty())
            {
                Some(found) => *addresses = found.iter().copied().take(MAX_ADDRESSES).collect(),
                None => self.unresolved.extend([name.clone()]),
            }
        }
        if let Some(found) = lookups
            .delegation
            .filter(|found| !found.is_empty() || self.delegation.is_some())
        {
            self.delegation = Some(found);
        }
        self.resolves = lookups.resolves;
        self.has_resolved |= lookups.resolves;
    }

    #[must_use]
    pub fn is_delegated(&self) -> bool {
        self.resolves
            && self
                .delegation
                .as_ref()
                .is_none_or(|names| names.iter().eq(self.name_servers.keys()))
    }

    /// Asks for one wildcard certificate in place of those of new names. While the wildcard cannot be had, each name
    /// gets its own.
    pub fn want_wildcard(&self, inventory: &mut Inventory) {
        if !self.has_resolved {
            return;
        }
        let (wildcard, all) = (format!("*.{}", self.name), &inventory.certificates);
        if all.get(&wildcard).is_none_or(|one| {
            one.failures == 0
                || one.is_issued_by(&inventory.ca) && one.is_valid(inventory.now + 7 * DAY)
        }) {
            // The proxy prefers a name's own certificate, which must therefore be renewed.
            inventory.wanted.retain(|host| {
                !covers(&wildcard, host) || all.get(host).is_some_and(super::Certificate::is_there)
            });
        }
        inventory.wanted.insert(wildcard);
    }
}

/// The clients that get more than the zone, besides the host's own containers (Z2).
pub fn insiders(
    members: impl Iterator<Item = IpAddr>,
    allowed: &[IpNet],
    has_firewall: bool,
) -> Vec<IpNet> {
    let fixed = PRIVATE
        .iter()
        .filter(|_| !has_firewall)
        .chain(&["127.0.0.0/8", "::1/128"]);
    let all = fixed
        .filter_map(|network| network.parse().ok())
        .chain(allowed.iter().copied());
    IpNet::aggregate(&all.chain(members.map(IpNet::from)).collect())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    Healthy,
    /// The proxy has answered 503.
    Withdrawn,
    Failed,
}

/// Whether each address is healthy, and how many results in a row have contradicted that.
#[derive(Default)]
pub struct AddressHealth(BTreeMap<IpAddr, (bool, u8)>);

impl AddressHealth {
    /// The first result of an address decides at once.
    pub fn update(&mut self, results: impl IntoIterator<Item = (IpAddr, Probe)>) {
        let next = results.into_iter().map(|(address, probe)| {
            let passed = probe == Probe::Healthy;
            match self.0.get(&address) {
                Some(&(is_healthy, count))
                    if is_healthy != passed && probe != Probe::Withdrawn && count + 1 < RESULTS =>
                {
                    (address, (is_healthy, count + 1))
                }
                _ => (address, (passed, 0)),
            }
        });
        self.0 = next.collect();
    }

    #[must_use]
    pub fn failing(&self) -> BTreeSet<IpAddr> {
        self.0
            .iter()
            .filter(|(_, (is_healthy, _))| !is_healthy)
            .map(|(address, _)| *address)
            .collect()
    }

    /// The healthy addresses, or all of an IP version that has no healthy one (Z1).
    #[must_use]
    pub fn answers(&self) -> Vec<IpAddr> {
        let has_healthy = |is_ipv4| {
            self.0
                .iter()
                .any(|(one, (is_healthy, _))| *is_healthy && one.is_ipv4() == is_ipv4)
        };
        let chosen = self
            .0
            .iter()
            .filter(|(one, (is_healthy, _))| *is_healthy || !has_healthy(one.is_ipv4()));
        chosen.map(|(address, _)| *address).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::certificates::fixtures::{LE, inventory, issued, paused};
    use super::Probe::{Failed, Healthy, Withdrawn};
    use super::*;

    fn zone(name: &str, servers: &str) -> Result<PublicZone, String> {
        PublicZone::new(
            name,
            &Vec::from_iter(servers.split(' ').map(str::to_owned)),
            None,
        )
    }

    #[test]
    fn z1_the_answer_follows_the_probes_and_is_never_empty() {
        let (mut health, [a, b]) = (
            AddressHealth::default(),
            [1, 2].map(|last| IpAddr::from([192, 0, 2, last])),
        );
        let mut after = |first, second, times| {
            for _ in 0..times {
                health.update([(a, first), (b, second)]);
            }
            health.answers()
        };
        assert_eq!(after(Healthy, Healthy, 1), [a, b]);
        assert_eq!(after(Failed, Healthy, 2), [a, b]);
        assert_eq!(after(Failed, Healthy, 1), [b]);
        assert_eq!(after(Healthy, Healthy, 2), [b]);
        assert_eq!(after(Healthy, Withdrawn, 1), [a]);
        assert_eq!(after(Failed, Failed, 3), [a, b]);
    }

    #[test]
    fn z1_a_failed_lookup_keeps_the_addresses_and_a_removed_delegation_is_noticed() {
        let mut zone = zone("Apps.a.com.", "n1.a.com n2.a.com").unwrap();
        let found = |addresses: BTreeSet<IpAddr>, delegation| ZoneLookups {
            addresses: [("n1.a.com".to_owned(), addresses)].into(),
            delegation: Some(delegation),
            resolves: true,
        };
        zone.learn(found(
            [IpAddr::from([192, 0, 2, 1])].into(),
            zone.name_servers.keys().cloned().collect(),
        ));
        assert!(zone.is_delegated());
        zone.learn(ZoneLookups::default());
        zone.learn(found(BTreeSet::new(), BTreeSet::new()));
        assert!(zone.addresses().len() == 1 && !zone.is_delegated());
    }

    #[test]
    fn a_zone_that_cannot_work_is_refused() {
        for (name, servers, why) in [
            ("a.com", "n1.b.com n2.b.com", "whole domain"),
            ("x.a.com", "n1.a.com N1.a.com.", "needs 2"),
            ("x.a.com", "n1.a.com n.x.a.com", "inside the zone"),
            ("x.a.com", "192.0.2.1 n.a.com", "not a domain"),
            ("*.x.a.com", "", "not a domain"),
        ] {
            assert!(zone(name, servers).unwrap_err().contains(why), "{why}");
        }
    }

    #[test]
    fn new_names_share_the_wildcard_unless_it_fails() {
        let zone = PublicZone {
            name: "z.a.com".to_owned(),
            has_resolved: true,
            ..PublicZone::default()
        };
        for (wildcard, expected) in [
            (issued(LE, 0, 500), "*.z.a.com old.z.a.com x.y.z.a.com"),
            (
                paused(issued(LE, 0, 500), 9),
                "*.z.a.com new.z.a.com old.z.a.com x.y.z.a.com",
            ),
        ] {
            let mut all = inventory(
                "new.z.a.com old.z.a.com x.y.z.a.com",
                &[("*.z.a.com", wildcard), ("old.z.a.com", issued(LE, 0, 500))],
                1,
            );
            zone.want_wildcard(&mut all);
            assert_eq!(Vec::from_iter(all.wanted).join(" "), expected);
        }
    }
}
