//! Answers for the cluster's public zone. Untrusted clients ("strangers") get no other answers (safety.md, Z2 and Z3).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use ipnet::IpNet;
use parking_lot::{Mutex, RwLock};
use swarmer_plan::proxy::zone::{DNS_CHALLENGES, PublicZone, TTL};

use super::StateSource;
use super::answer::{address_data, positive};
use super::name::WireName;
use super::record::{Answer, Data, Owner, Record};
use super::request::Request;
use super::stats::Transport;

/// The TTL of records that do not depend on health, and of their negative answers, in seconds.
const LONG_TTL: u32 = 300;
/// The expiry in the SOA record, in seconds. RFC 1912 asks for at least a week.
const EXPIRE: u32 = 7 * 86_400;
/// The rate limit for all untrusted clients together, in queries per second and transport.
const MAX_RATE: u32 = 5000;
/// The same limit for one client network.
const MAX_RATE_PER_NETWORK: u32 = 200;
/// One in this many queries over the limit gets a truncated answer, which makes the client retry over TCP. Forged
/// queries therefore cannot lock a resolver out.
const SLIP: u32 = 3;

#[derive(Default)]
pub(super) struct Public {
    /// With `None`, no client is restricted to the public zone.
    pub(super) view: RwLock<Option<Arc<View>>>,
    windows: [Mutex<Window>; 2],
}

pub(super) struct View {
    pub(super) insiders: Vec<IpNet>,
    pub(super) apex: Option<WireName>,
    name_servers: Vec<WireName>,
    addresses: Vec<IpAddr>,
    /// The addresses of the name servers, including those that are withdrawn now.
    known: BTreeSet<IpAddr>,
}

#[derive(Default)]
struct Window {
    begun: Option<Instant>,
    by_network: BTreeMap<IpAddr, u32>,
    answered: u32,
    refused: u32,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Answer,
    Truncate,
    Drop,
}

impl Public {
    /// Applies the rate limits to a query from an untrusted client.
    pub(super) fn admit(&self, client: IpAddr, transport: Transport, now: Instant) -> Admission {
        let is_tcp = matches!(transport, Transport::Tcp);
        let mut window = self.windows[usize::from(is_tcp)].lock();
        if window
            .begun
            .is_none_or(|begun| now.saturating_duration_since(begun) >= Duration::from_secs(1))
        {
            *window = Window {
                begun: Some(now),
                ..Window::default()
            };
        }
        if window.answered < MAX_RATE {
            let network = IpNet::new(client, if client.is_ipv4() { 24 } else { 56 });
            let count = window
                .by_network
                .entry(network.map_or(client, |network| network.network()))
                .or_default();
            if *count < MAX_RATE_PER_NETWORK {
                *count += 1;
                window.answered += 1;
                return Admission::Answer;
            }
        }
        window.refused = window.refused.wrapping_add(1);
        if !is_tcp && window.refused.is_multiple_of(SLIP) {
            Admission::Truncate
        } else {
            Admission::Drop
        }
    }
}

impl View {
    pub(super) fn new(
        zone: Option<&PublicZone>,
        addresses: Vec<IpAddr>,
        insiders: Vec<IpNet>,
    ) -> Self {
        let names = zone.iter().flat_map(|zone| zone.name_servers.keys());
        Self {
            insiders,
            apex: zone.and_then(|zone| WireName::parse(&zone.name)),
            name_servers: names.filter_map(|name| WireName::parse(name)).collect(),
            addresses,
            known: zone.map_or_default(PublicZone::addresses),
        }
    }

    /// Answers a query for the public zone. Returns `None` if the name is outside the zone.
    pub(super) fn answer(
        &self,
        request: &Request<'_>,
        state: &StateSource,
        shuffler: &mut fastrand::Rng,
    ) -> Option<Answer> {
        let apex = self.apex.as_ref()?;
        let depth = apex.labels().count();
        let (below, tail) = request
            .labels
            .split_at_checked(request.labels.len().checked_sub(depth)?)?;
        apex.same(tail).then_some(())?;
        let Some(first) = self.addresses.first() else {
            return Some(Answer::bare(ResponseCode::Refused));
        };
        let soa = Data::Soa {
            master: self.name_servers.first()?.clone(),
            mailbox: WireName::under("hostmaster", apex)?,
            serial: 1,
            expire: EXPIRE,
            negative_ttl: LONG_TTL,
        };
        let addresses = |qtype| {
            Vec::from_iter(
                self.addresses
                    .iter()
                    .filter_map(|address| address_data(*address, qtype)),
            )
        };
        let (ttl, mut found) = match (request.qtype, below) {
            (RecordType::SOA, []) => (LONG_TTL, vec![soa.clone()]),
            (RecordType::NS, []) => (
                LONG_TTL,
                self.name_servers.iter().cloned().map(Data::Ns).collect(),
            ),
            (RecordType::TXT, [label, ..]) if label.eq_ignore_ascii_case(b"_acme-challenge") => {
                let state = state();
                let pending = state
                    .internal_under(DNS_CHALLENGES)
                    .map(|(_, value, _)| Data::Txt(value.to_vec()));
                match Vec::from_iter(pending) {
                    // This server's state may be outdated. SERVFAIL makes the resolver ask another server.
                    none if none.is_empty() => return Some(Answer::bare(ResponseCode::ServFail)),
                    pending => (0, pending),
                }
            }
            (RecordType::ANY, _) if first.is_ipv4() => (TTL, addresses(RecordType::A)),
            (qtype, _) => (TTL, addresses(qtype)),
        };
        shuffler.shuffle(&mut found);
        // Resolvers must not remember for long that an IP version has no healthy address.
        let mut known = self.known.iter();
        let may_return = known.any(|address| address_data(*address, request.qtype).is_some());
        Some(Answer {
            authority: Vec::from_iter(found.is_empty().then_some(Record {
                owner: Owner::Tail(depth),
                ttl: if may_return { TTL } else { LONG_TTL },
                data: soa,
            })),
            answers: found
                .into_iter()
                .map(|data| Record {
                    owner: Owner::Asked,
                    ttl,
                    data,
                })
                .collect(),
            ..positive()
        })
    }
}
