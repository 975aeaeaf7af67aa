//! Forwards queries for names that are not ours to the configured upstream servers, one after the
//! other. Answers are passed on as bytes. Decision 38 says why this is not hickory's resolver.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use hickory_proto::op::Message;
use hickory_proto::rr::{RData, RecordType};
use swarmer_core::model::any_address_for;
use swarmer_runtime::pki::random;
use swarmer_runtime::task::spawn;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::name::WireName;
use super::record::Data;
use super::request::HEADER;
use super::stats::{DnsStats, Transport};

/// The timeout for each upstream server (Consul's `recursor_timeout`).
const TIMEOUT: Duration = Duration::from_secs(2);
/// After this many unanswered queries in a row, a server counts as dead. A single lost packet must not change the order, because
/// the first server may know names that the others do not.
pub(super) const MAX_UNANSWERED: u32 = 3;
/// The limit on concurrent queries. Each query holds a socket.
const MAX_IN_FLIGHT: usize = 1024;
const MAX_UDP: usize = 65_535;
/// How many addresses are taken when an alias is followed.
const MAX_ADDRESSES: usize = 64;

pub(super) struct Upstreams {
    servers: Vec<Arc<Recursor>>,
    slots: Semaphore,
    stats: Arc<DnsStats>,
}

struct Recursor {
    address: SocketAddr,
    unanswered_in_a_row: AtomicU32,
    /// Allows one probe at a time.
    probe_slot: Semaphore,
    stats: Arc<DnsStats>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum UpstreamError {
    #[error("no answer within {} s", TIMEOUT.as_secs())]
    Timeout,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the DNS server answered with error code {0}")]
    Code(u8),
    #[error("the DNS response does not match the query")]
    Mismatch,
}

impl Upstreams {
    pub(super) fn new(servers: Vec<SocketAddr>, stats: Arc<DnsStats>) -> Self {
        let recursor = |address| Recursor {
            address,
            unanswered_in_a_row: AtomicU32::new(0),
            probe_slot: Semaphore::new(1),
            stats: Arc::clone(&stats),
        };
        Self {
            servers: servers.into_iter().map(recursor).map(Arc::new).collect(),
            slots: Semaphore::new(MAX_IN_FLIGHT),
            stats,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.servers.is_empty()
    }

    /// Forwards `query` over the transport that the client used, and returns the first usable answer
    /// with the client's own id. `question_end`: where the query's question ends. `None`: no upstream
    /// gave an answer, or there are too many concurrent queries. Dead servers are asked last.
    pub(super) async fn forward(
        &self,
        query: &[u8],
        question_end: usize,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let Ok(_slot) = self.slots.try_acquire() else {
            self.stats.crowded();
            return None;
        };
        self.stats.forwarded();
        let (alive, dead): (Vec<_>, Vec<_>) =
            self.servers.iter().partition(|server| server.is_alive());
        if !alive.is_empty() {
            for server in &dead {
                spawn(
                    "dns-probe",
                    Arc::clone(server).probe(query.to_vec(), question_end, transport),
                );
            }
        }
        for server in alive.into_iter().chain(dead) {
            if let Some(mut answer) = server.ask(query, question_end, transport).await {
                put_id(&mut answer, query.get(..2)?);
                return Some(answer);
            }
        }
        None
    }

    /// The addresses behind an alias to a name that is not ours; empty if there are none.
    pub(super) async fn addresses(&self, name: &WireName, qtype: RecordType) -> Vec<Data> {
        let qtype = match qtype {
            RecordType::AAAA => RecordType::AAAA,
            _ => RecordType::A,
        };
        let query = query(name, qtype, true);
        let answer = self.forward(&query, query.len(), Transport::Udp).await;
        let Some(Ok(message)) = answer.map(|bytes| Message::from_vec(&bytes)) else {
            return Vec::new();
        };
        let records = message
            .answers
            .iter()
            .filter_map(|record| match &record.data {
                RData::A(address) => Some(Data::A(address.0)),
                RData::AAAA(address) => Some(Data::Aaaa(address.0)),
                _ => None,
            });
        records.take(MAX_ADDRESSES).collect()
    }
}

impl Recursor {
    fn is_alive(&self) -> bool {
        self.unanswered_in_a_row.load(Ordering::Relaxed) < MAX_UNANSWERED
    }

    /// Sends a copy of a client's query to a dead server, which gets its place back if it answers.
    async fn probe(self: Arc<Self>, query: Vec<u8>, question_end: usize, transport: Transport) {
        if let Ok(_slot) = self.probe_slot.try_acquire() {
            self.ask(&query, question_end, transport).await;
        }
    }

    async fn ask(
        &self,
        query: &[u8],
        question_end: usize,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let answer = ask(self.address, query, question_end, transport).await;
        if let Ok(_) | Err(UpstreamError::Code(_)) = answer {
            self.unanswered_in_a_row.store(0, Ordering::Relaxed);
        } else {
            self.unanswered_in_a_row.fetch_add(1, Ordering::Relaxed);
        }
        if let Err(error) = &answer {
            self.stats.upstream_failed();
            tracing::debug!(server = %self.address, %error, "a query to an upstream DNS server failed");
        }
        answer.ok()
    }
}

pub(super) fn query(name: &WireName, qtype: RecordType, is_recursive: bool) -> Vec<u8> {
    let header = [0, 0, u8::from(is_recursive), 0, 0, 1, 0, 0, 0, 0, 0, 0];
    [
        &header,
        name.as_bytes(),
        &u16::from(qtype).to_be_bytes(),
        &[0, 1],
    ]
    .concat()
}

/// Queries one server under a new, unpredictable id (RFC 5452 section 4.3). The returned answer has that id, not the client's.
pub(super) async fn ask(
    server: SocketAddr,
    query: &[u8],
    question_end: usize,
    transport: Transport,
) -> Result<Vec<u8>, UpstreamError> {
    let id = random::bytes::<2>();
    let mut query = query.to_vec();
    put_id(&mut query, &id);
    let exchange = async {
        match transport {
            Transport::Udp => over_udp(server, &query, question_end).await,
            Transport::Tcp => over_tcp(server, &query, question_end).await,
        }
    };
    let answer = timeout(TIMEOUT, exchange)
        .await
        .map_err(|_| UpstreamError::Timeout)??;
    // NOERROR and NXDOMAIN are answers; any other code may be a fault of this upstream alone.
    match answer.get(3).map(|flags| flags & 0x0f) {
        Some(0 | 3) => Ok(answer),
        code => Err(UpstreamError::Code(code.unwrap_or_default())),
    }
}

/// Every query has a socket of its own: the kernel chooses an unpredictable port, and a connected
/// socket receives packets from the upstream only (RFC 5452 section 9.2).
async fn over_udp(
    server: SocketAddr,
    query: &[u8],
    question_end: usize,
) -> Result<Vec<u8>, UpstreamError> {
    let socket = UdpSocket::bind(any_address_for(server)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut answer = Vec::with_capacity(1500);
    loop {
        answer.clear();
        answer.reserve(MAX_UDP);
        socket.recv_buf(&mut answer).await?;
        // A forged answer must not end the wait for the true one.
        if answers(query, question_end, &answer) {
            return Ok(answer);
        }
    }
}

async fn over_tcp(
    server: SocketAddr,
    query: &[u8],
    question_end: usize,
) -> Result<Vec<u8>, UpstreamError> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(query.len()).map_err(|_| UpstreamError::Mismatch)?;
    let framed = [&length.to_be_bytes(), query].concat();
    stream.write_all(&framed).await?;
    let length = stream.read_u16().await?;
    let mut answer = vec![0; usize::from(length)];
    stream.read_exact(&mut answer).await?;
    if answers(query, question_end, &answer) {
        Ok(answer)
    } else {
        Err(UpstreamError::Mismatch)
    }
}

/// Whether `answer` is a response to `query`: it has the same id, and the same question but for the
/// case of letters.
fn answers(query: &[u8], question_end: usize, answer: &[u8]) -> bool {
    let is_response = answer.get(2).is_some_and(|flags| flags & 0x80 != 0);
    let same_id = answer.get(..2) == query.get(..2);
    let one_question = answer.get(4..6) == Some(&[0, 1]);
    let asked = query.get(HEADER..question_end);
    let answered = answer.get(HEADER..question_end);
    let same_question = match (asked, answered) {
        (Some(asked), Some(answered)) => asked.eq_ignore_ascii_case(answered),
        _ => false,
    };
    is_response && same_id && one_question && same_question
}

pub(super) fn put_id(message: &mut [u8], id: &[u8]) {
    message
        .iter_mut()
        .zip(id)
        .for_each(|(to, byte)| *to = *byte);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_to_the_question_counts() {
        let question = b"\x02go\x03dev\x00\x00\x01\x00\x01";
        let query = [b"\x12\x34\x01\x00\x00\x01\0\0\0\0\0\0".as_slice(), question].concat();
        let end = query.len();
        let mut good = query.clone();
        good[2] = 0x81;
        assert!(answers(&query, end, &good));
        let cased = [&good[..HEADER], b"\x02GO\x03dev\x00\x00\x01\x00\x01"].concat();
        assert!(answers(&query, end, &cased), "the case of letters is free");
        let with = |at: usize, byte: u8| {
            let mut bad = good.clone();
            bad[at] = byte;
            bad
        };
        for (bad, why) in [
            (with(0, 0), "another id"),
            (with(2, 0x01), "not a response"),
            (with(5, 0), "no question"),
            (with(13, b'n'), "another name"),
            (with(end - 3, 28), "another type"),
            (good[..end - 1].to_vec(), "cut short"),
        ] {
            assert!(!answers(&query, end, &bad), "{why}");
        }
    }
}
