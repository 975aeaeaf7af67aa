//! DNS over TCP (RFC 7766): pipelined queries, answered in the order in which the answers are ready.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use swarmer_runtime::task::{Share, Shares, Shutdown, next_connection, spawn};

use super::responder::{Responder, Response};
use super::stats::Transport;

/// The connection limit for all trusted clients together.
const MAX_TRUSTED: usize = 1024;
const MAX_TRUSTED_PER_ADDRESS: usize = 128;
/// The connection limit for all other clients. It is separate, so that these clients cannot block trusted ones.
const MAX_OTHER: usize = 256;
const MAX_OTHER_PER_ADDRESS: usize = 32;
/// A connection is closed after so long without a query (RFC 7766 section 6.2.3 recommends seconds).
const IDLE: Duration = Duration::from_secs(10);
/// How long a client may take to receive one answer.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Queries of one connection that may wait for an upstream at once.
const MAX_PENDING: usize = 16;
/// The maximum size of a query, in bytes.
const MAX_QUERY: usize = 4096;

/// Limits the connections of all listeners together.
#[derive(Clone)]
pub(super) struct ConnectionLimits {
    trusted: Arc<Shares>,
    other: Arc<Shares>,
}

impl ConnectionLimits {
    pub(super) fn new() -> Self {
        Self {
            trusted: Shares::new(MAX_TRUSTED, MAX_TRUSTED_PER_ADDRESS),
            other: Shares::new(MAX_OTHER, MAX_OTHER_PER_ADDRESS),
        }
    }

    fn take(&self, client: IpAddr, trusted: bool) -> Option<Share> {
        let limit = if trusted { &self.trusted } else { &self.other };
        limit.take(client, 1)
    }
}

pub(super) async fn serve(
    listener: TcpListener,
    responder: Arc<Responder>,
    limits: ConnectionLimits,
    shutdown: Shutdown,
) {
    loop {
        let (stream, client) = tokio::select! {
            accepted = next_connection("the DNS server", || listener.accept()) => accepted,
            () = shutdown.begun() => return,
        };
        let trusted = responder.is_privileged(client.ip());
        let Some(share) = limits.take(client.ip(), trusted) else {
            responder.stats.crowded();
            continue;
        };
        let connection = Connection {
            stream,
            client,
            responder: Arc::clone(&responder),
            shuffler: fastrand::Rng::new(),
            input: Vec::with_capacity(512),
            out: Vec::with_capacity(512),
        };
        let shutdown = shutdown.clone();
        spawn("dns-tcp", async move {
            let _share = share;
            let served = tokio::select! {
                served = connection.serve() => served,
                () = shutdown.begun() => Ok(()),
            };
            if let Err(error) = served {
                tracing::debug!(%client, %error, "DNS connection ended");
            }
        });
    }
}

struct Connection {
    stream: TcpStream,
    client: SocketAddr,
    responder: Arc<Responder>,
    shuffler: fastrand::Rng,
    input: Vec<u8>,
    out: Vec<u8>,
}

type Waiting = FuturesUnordered<BoxFuture<'static, Option<Vec<u8>>>>;

impl Connection {
    async fn serve(mut self) -> io::Result<()> {
        // Answers to pipelined queries must not wait for the client's acknowledgements.
        self.stream.set_nodelay(true)?;
        let mut waiting = Waiting::new();
        let mut closing = false;
        loop {
            while waiting.len() < MAX_PENDING
                && let Some(end) = self.frame()?
            {
                self.answer(end, &mut waiting).await?;
            }
            if closing && waiting.is_empty() {
                return Ok(());
            }
            let may_read = !closing && waiting.len() < MAX_PENDING;
            tokio::select! {
                read = timeout(IDLE, self.stream.read_buf(&mut self.input)), if may_read => match read {
                    Ok(read) => closing = read? == 0,
                    Err(_) if waiting.is_empty() => return Ok(()),
                    Err(_) => {}
                },
                Some(answer) = waiting.next() => {
                    if let Some(answer) = answer {
                        write(&mut self.stream, &answer).await?;
                    }
                }
            }
        }
    }

    /// Where the first query in the input ends, once it is complete.
    fn frame(&self) -> io::Result<Option<usize>> {
        let Some(&[high, low]) = self.input.get(..2) else {
            return Ok(None);
        };
        let length = usize::from(u16::from_be_bytes([high, low]));
        if length > MAX_QUERY {
            let why = format!("the DNS query has {length} bytes; the limit is {MAX_QUERY}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        Ok((self.input.len() >= length + 2).then_some(length + 2))
    }

    async fn answer(&mut self, end: usize, waiting: &mut Waiting) -> io::Result<()> {
        let packet = self.input.get(2..end).unwrap_or_default();
        let response = self.responder.respond(
            packet,
            self.client.ip(),
            Transport::Tcp,
            &mut self.shuffler,
            &mut self.out,
        );
        self.input.drain(..end);
        match response {
            Response::Answered => write(&mut self.stream, &self.out).await,
            Response::Pending(pending) => {
                let responder = Arc::clone(&self.responder);
                waiting.push(Box::pin(async move { responder.run(pending).await }));
                Ok(())
            }
            Response::Ignored => {
                let why = "not a DNS query";
                Err(io::Error::new(io::ErrorKind::InvalidData, why))
            }
        }
    }
}

/// Writes the length prefix and the answer in one call (RFC 7766 section 8).
async fn write(stream: &mut TcpStream, answer: &[u8]) -> io::Result<()> {
    let length = u16::try_from(answer.len()).map_err(io::Error::other)?;
    let framed = [&length.to_be_bytes(), answer].concat();
    timeout(WRITE_TIMEOUT, stream.write_all(&framed))
        .await
        .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
}
