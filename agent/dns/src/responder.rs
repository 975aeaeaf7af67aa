//! Handles a query of either transport: from a packet to an answer.

use super::public::{Admission, Public, View};
use crate::StateSource;
use std::net::IpAddr;
use std::sync::Arc;

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::{DNSClass, RecordType};
use ipnet::IpNet;
use swarmer_core::model::REGISTRY_SERVICE;
use swarmer_runtime::task::clock;

use super::answer::{LookupResult, ZoneLookup};
use super::bridges::LocalContainers;
use super::cache::Cache;
use super::name::WireName;
use super::names::{Question, Subject, Zones};
use super::nodes::Nodes;
use super::packet;
use super::record::{Answer, Owner, Record};
use super::recurse::Upstreams;
use super::request::{HEADER, PLAIN_UDP, Request, Unreadable};
use super::stats::{DnsStats, Transport};
use super::view::DnsCatalog;

/// The largest UDP answer for clients in our own networks, in bytes. It is Consul's limit, and enough
/// for what HAProxy and others request on a LAN.
const MAX_UDP_TRUSTED: usize = 65_467;
/// The largest UDP answer for all other clients: no fragments, little use for amplification attacks
/// (DNS flag day 2020).
const MAX_UDP_OTHER: usize = 1232;
/// The largest answer over TCP (RFC 1035 section 4.2.2).
const MAX_TCP: usize = 65_535;

#[derive(Clone)]
pub(super) struct Responder {
    pub(super) zones: Zones,
    pub(super) state: StateSource,
    /// Answers our names where there is no local copy of the state.
    pub(super) nodes: Option<Arc<Nodes>>,
    /// Answers names that are not ours.
    pub(super) upstreams: Arc<Upstreams>,
    /// Replaces `upstreams` for this host's containers, if separate servers are configured for them.
    pub(super) container_upstreams: Option<Arc<Upstreams>>,
    /// Clients in these networks may use the upstreams.
    pub(super) recurse_for: Vec<IpNet>,
    /// These clients may use the upstreams too.
    pub(super) containers: Arc<LocalContainers>,
    /// This node's own address, if it has a registry port.
    pub(super) registry: Option<IpAddr>,
    /// The TTL of answers, in seconds.
    pub(super) ttl: u32,
    pub(super) cache: Arc<Cache>,
    pub(super) public: Arc<Public>,
    /// The listener exists only for the public zone.
    pub(super) is_public: bool,
    pub(super) stats: Arc<DnsStats>,
}

pub(super) enum Response {
    /// The packet gets no answer.
    Ignored,
    /// The answer is in the buffer.
    Answered,
    /// An upstream or another node has to be asked first.
    Pending(PendingQuery),
}

/// A query that waits for an upstream.
pub(super) struct PendingQuery {
    packet: Vec<u8>,
    client: IpAddr,
    transport: Transport,
    limit: usize,
    kind: Kind,
}

enum Kind {
    /// Forward the query to the upstreams.
    Forward,
    /// Forward the query to a node, and return whatever the node answers.
    Nodes,
    /// Forward the query to a node, and then to the upstreams if the node has no records for it.
    NodesFirst,
    /// Add the addresses of the answer's last alias.
    FollowCname(Answer, WireName),
}

impl Responder {
    /// A copy that also forwards queries from these networks.
    pub(super) fn also_for(&self, networks: &[IpNet]) -> Self {
        let mut copy = self.clone();
        copy.recurse_for.extend(networks);
        copy
    }

    /// Answers `packet` from memory into `out`, or returns what is left to do. Never waits.
    pub(super) fn respond(
        &self,
        packet: &[u8],
        client: IpAddr,
        transport: Transport,
        shuffler: &mut fastrand::Rng,
        out: &mut Vec<u8>,
    ) -> Response {
        let view = self.public.view.read().clone();
        let is_stranger = self.is_stranger(view.as_deref(), client);
        let admission = if is_stranger {
            self.public.admit(client, transport, clock::now())
        } else {
            Admission::Answer
        };
        let read = match admission {
            Admission::Drop => Err(Unreadable::Ignored),
            _ => Request::read(packet),
        };
        let request = match read {
            Ok(request) if admission == Admission::Truncate => {
                self.stats.truncated();
                packet::truncated(&request, out);
                return Response::Answered;
            }
            Ok(request) => request,
            Err(Unreadable::Ignored) => {
                self.stats.dropped();
                return Response::Ignored;
            }
            Err(Unreadable::Refused(head, code, question)) => {
                self.stats.asked(transport);
                self.stats.answered(code);
                packet::refuse(&head, code, question, out);
                return Response::Answered;
            }
        };
        self.stats.asked(transport);
        let trusted = !is_stranger && self.may_recurse(client);
        let limit = match transport {
            Transport::Udp if is_stranger => PLAIN_UDP,
            _ => limit(&request, trusted, transport),
        };
        let public = refusal(&request)
            .map(Answer::bare)
            .or_else(|| view?.answer(&request, &self.state, shuffler));
        let public = public.or_else(|| is_stranger.then(|| Answer::bare(ResponseCode::Refused)));
        let kind = match public.map_or_else(|| self.decide(&request, client, trusted, shuffler), Ok)
        {
            Ok(answer) => {
                self.write(&request, &answer, trusted, limit, out);
                return Response::Answered;
            }
            Err(kind) => kind,
        };
        Response::Pending(PendingQuery {
            packet: packet.to_vec(),
            client,
            transport,
            limit,
            kind,
        })
    }

    fn decide(
        &self,
        request: &Request<'_>,
        client: IpAddr,
        trusted: bool,
        shuffler: &mut fastrand::Rng,
    ) -> Result<Answer, Kind> {
        let recurse = trusted && !self.upstreams_for(client).is_empty();
        if self.nodes.is_some() {
            let srv = request.qtype == RecordType::SRV;
            return match self.zones.read(&request.labels, srv) {
                Question::Ours(..) => Err(Kind::Nodes),
                Question::Pointer(_) if trusted => Err(Kind::NodesFirst),
                Question::Foreign if recurse => Err(Kind::Forward),
                _ => Ok(Answer::bare(ResponseCode::Refused)),
            };
        }
        let state = (self.state)();
        if let Some(mut answer) = self.cache.get(state.catalog(), request.question) {
            shuffler.shuffle(&mut answer.answers);
            return Ok(answer);
        }
        let view = DnsCatalog {
            zones: &self.zones,
            state: &state,
        };
        let mut lookup = ZoneLookup {
            view,
            ttl: self.ttl,
            own_registry: self.own_registry(client),
            shuffler,
        };
        match lookup.find(&request.labels, request.qtype) {
            LookupResult::Answer(answer) => {
                if self.is_same_for_all(request) {
                    self.cache.offer(state.catalog(), request.question, &answer);
                }
                Ok(answer)
            }
            LookupResult::FollowCname(answer, name) if recurse => {
                Err(Kind::FollowCname(answer, name))
            }
            LookupResult::FollowCname(answer, _) => Ok(answer),
            LookupResult::Foreign | LookupResult::UnknownAddress if recurse => Err(Kind::Forward),
            LookupResult::UnknownAddress if trusted => Ok(Answer::bare(ResponseCode::NXDomain)),
            LookupResult::Foreign | LookupResult::UnknownAddress => {
                Ok(Answer::bare(ResponseCode::Refused))
            }
        }
    }

    /// Whether the catalog alone decides the answer. The answer for the registry depends on the client.
    fn is_same_for_all(&self, request: &Request<'_>) -> bool {
        match self.zones.read(&request.labels, false) {
            Question::Ours(_, Subject::Service { name, .. }) => {
                !name.eq_ignore_ascii_case(REGISTRY_SERVICE)
            }
            _ => false,
        }
    }

    /// Completes a pending query; `None`: there is nothing to send.
    pub(super) async fn run(&self, pending: PendingQuery) -> Option<Vec<u8>> {
        let request = Request::read(&pending.packet).ok()?;
        let mut out = Vec::with_capacity(PLAIN_UDP);
        let answer = match pending.kind {
            Kind::Forward | Kind::Nodes | Kind::NodesFirst => {
                match self.forward(&pending, &request).await {
                    Some(answer) if answer.len() <= pending.limit => {
                        return Some(self.forwarded(answer));
                    }
                    Some(_) => {
                        self.stats.answered(ResponseCode::NoError);
                        self.stats.truncated();
                        packet::truncated(&request, &mut out);
                        return Some(out);
                    }
                    None => Answer::bare(ResponseCode::ServFail),
                }
            }
            Kind::FollowCname(mut answer, name) => {
                let alias = answer.answers.len().saturating_sub(1);
                let upstreams = self.upstreams_for(pending.client);
                let addresses = upstreams.addresses(&name, request.qtype).await;
                answer
                    .answers
                    .extend(addresses.into_iter().map(|data| Record {
                        owner: Owner::Target(alias),
                        ttl: self.ttl,
                        data,
                    }));
                answer
            }
        };
        self.write(&request, &answer, true, pending.limit, &mut out);
        Some(out)
    }

    /// Forwards the query to a node or to an upstream.
    async fn forward(&self, pending: &PendingQuery, request: &Request<'_>) -> Option<Vec<u8>> {
        let end = HEADER + request.question.len();
        let packet = &pending.packet;
        let transport = pending.transport;
        if let (Some(nodes), Kind::Nodes | Kind::NodesFirst) = (&self.nodes, &pending.kind) {
            let answer = nodes.forward(packet, end, transport).await;
            let known = answer.as_ref().is_some_and(|answer| is_known(answer));
            if known || matches!(pending.kind, Kind::Nodes) {
                return answer;
            }
        }
        let upstreams = self.upstreams_for(pending.client);
        upstreams.forward(packet, end, transport).await
    }

    fn upstreams_for(&self, client: IpAddr) -> &Upstreams {
        match &self.container_upstreams {
            Some(upstreams) if self.containers.contains(client.to_canonical()) => upstreams,
            _ => &self.upstreams,
        }
    }

    fn write(
        &self,
        request: &Request<'_>,
        answer: &Answer,
        trusted: bool,
        limit: usize,
        out: &mut Vec<u8>,
    ) {
        let has_upstreams = !self.upstreams.is_empty() || self.container_upstreams.is_some();
        let recursion = trusted && has_upstreams;
        self.stats.answered(answer.code);
        if packet::write(request, answer, recursion, limit, out) {
            self.stats.truncated();
        }
    }

    fn forwarded(&self, mut answer: Vec<u8>) -> Vec<u8> {
        if let Some(flags) = answer.get_mut(3) {
            *flags |= 0x80;
            self.stats.answered(ResponseCode::from_low(*flags & 0x0f));
        }
        answer
    }

    /// Returns this node's registry address if the client is on this host. The local Docker Engine uses that port,
    /// which hides the loss of a server. Containers and other machines do not trust a worker's registry certificate.
    fn own_registry(&self, client: IpAddr) -> Option<IpAddr> {
        let client = client.to_canonical();
        let is_here = |own: &IpAddr| client.is_loopback() || client == *own;
        self.registry.filter(is_here)
    }

    fn is_stranger(&self, view: Option<&View>, client: IpAddr) -> bool {
        let client = client.to_canonical();
        self.is_public
            || view.is_some_and(|view| {
                !view
                    .insiders
                    .iter()
                    .any(|network| network.contains(&client))
                    && !self.containers.contains(client)
            })
    }

    /// Whether the client's TCP connections count against the trusted limit, which untrusted clients cannot exhaust.
    pub(super) fn is_privileged(&self, client: IpAddr) -> bool {
        let view = self.public.view.read().clone();
        !self.is_stranger(view.as_deref(), client) && (view.is_some() || self.may_recurse(client))
    }

    /// Whether `client` may use the upstreams. This does not check whether the client is restricted to the public zone.
    pub(super) fn may_recurse(&self, client: IpAddr) -> bool {
        let client = client.to_canonical();
        self.recurse_for
            .iter()
            .any(|network| network.contains(&client))
            || self.containers.contains(client)
    }
}

/// Whether an answer is authoritative and has records.
fn is_known(answer: &[u8]) -> bool {
    let authoritative = answer.get(2).is_some_and(|flags| flags & 0x04 != 0);
    let records = answer.get(6..8).is_some_and(|count| count != [0, 0]);
    authoritative && records
}

fn refusal(request: &Request<'_>) -> Option<ResponseCode> {
    if request.edns.as_ref().is_some_and(|edns| edns.version > 0) {
        return Some(ResponseCode::BADVERS);
    }
    if !matches!(request.class, DNSClass::IN | DNSClass::ANY) {
        return Some(ResponseCode::Refused);
    }
    match request.qtype {
        RecordType::AXFR | RecordType::IXFR => Some(ResponseCode::NotImp),
        // These are not types of records that can be asked for.
        RecordType::OPT | RecordType::TSIG | RecordType::ZERO => Some(ResponseCode::FormErr),
        _ => None,
    }
}

fn limit(request: &Request<'_>, trusted: bool, transport: Transport) -> usize {
    match transport {
        Transport::Tcp => MAX_TCP,
        Transport::Udp if trusted => request.udp_limit().min(MAX_UDP_TRUSTED),
        Transport::Udp => request.udp_limit().min(MAX_UDP_OTHER),
    }
}
