//! The load: many clients in one thread, each with its own open connection.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::cluster::Product;
use crate::grpc::{self, Grpc};
use crate::http::header;

/// In bytes.
const VALUE: usize = 256;
/// Per client.
const KEYS: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Put,
    /// In the product's default mode: linearizable, or close to it.
    Get,
    /// From the server's own copy.
    StaleGet,
}

#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Of each success, the shortest first.
    pub(crate) times: Vec<Duration>,
    pub(crate) failed: usize,
    pub(crate) length: Duration,
}

impl Outcome {
    pub(crate) fn percentile(&self, part: usize) -> Duration {
        let time = self.times.get(self.times.len() * part / 100);
        time.copied().unwrap_or_default()
    }
}

/// Runs `clients` clients for `length`, spread over `addresses`, and adds to `outcome`.
pub(crate) fn run(
    product: Product,
    work: Work,
    clients: usize,
    addresses: &[SocketAddr],
    length: Duration,
    outcome: &mut Outcome,
) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut ready = Vec::new();
        for (number, address) in (0..clients).zip(addresses.iter().cycle()) {
            let mut client = Client::connect(product, work, number, *address).await?;
            client.once(0).await.context("the first request")?;
            ready.push(client);
        }
        let start = Instant::now();
        let end = start + length;
        let tasks: Vec<_> = ready
            .into_iter()
            .map(|client| tokio::spawn(client.work(end)))
            .collect();
        for task in tasks {
            let (times, failed) = task.await?;
            outcome.times.extend(times);
            outcome.failed += failed;
        }
        outcome.length += start.elapsed();
        outcome.times.sort_unstable();
        Ok(())
    })
}

/// Writes the keys that as many clients will read.
pub(crate) fn fill(product: Product, clients: usize, addresses: &[SocketAddr]) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut tasks = Vec::new();
        for (number, address) in (0..clients).zip(addresses.iter().cycle()) {
            let mut client = Client::connect(product, Work::Put, number, *address).await?;
            tasks.push(tokio::spawn(async move {
                for key in 0..KEYS {
                    client.once(key).await?;
                }
                Ok::<_, anyhow::Error>(())
            }));
        }
        for task in tasks {
            task.await?.context("write what will be read")?;
        }
        Ok(())
    })
}

enum Client {
    Http {
        stream: TcpStream,
        requests: Vec<Vec<u8>>,
        buffer: Vec<u8>,
    },
    Grpc {
        grpc: Box<Grpc>,
        head: Vec<u8>,
        messages: Vec<Vec<u8>>,
    },
}

impl Client {
    async fn connect(
        product: Product,
        work: Work,
        number: usize,
        address: SocketAddr,
    ) -> Result<Self> {
        let keys = (0..KEYS).map(|key| format!("bench/{number}/{key}"));
        if product == Product::Etcd {
            let method = if work == Work::Put { "Put" } else { "Range" };
            return Ok(Self::Grpc {
                grpc: Box::new(Grpc::connect(address).await?),
                head: grpc::head(&format!("/etcdserverpb.KV/{method}"), &address.to_string()),
                messages: keys.map(|key| etcd_message(work, &key)).collect(),
            });
        }
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self::Http {
            stream,
            requests: keys.map(|key| http_request(work, &key, address)).collect(),
            buffer: Vec::with_capacity(4096),
        })
    }

    /// Sends requests until `end`. Returns the duration of each success, and the number of failures.
    async fn work(mut self, end: Instant) -> (Vec<Duration>, usize) {
        let mut times = Vec::new();
        let mut failed = 0;
        for round in 0.. {
            let begin = Instant::now();
            if begin >= end {
                break;
            }
            match self.once(round).await {
                Ok(()) => times.push(begin.elapsed()),
                Err(_) if failed >= 100 => break,
                Err(_) => failed += 1,
            }
        }
        (times, failed)
    }

    async fn once(&mut self, round: usize) -> Result<()> {
        match self {
            Self::Grpc {
                grpc,
                head,
                messages,
            } => grpc.call(head, &messages[round % KEYS]).await,
            Self::Http {
                stream,
                requests,
                buffer,
            } => {
                stream.write_all(&requests[round % KEYS]).await?;
                answer(stream, buffer).await
            }
        }
    }
}

async fn answer(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> Result<()> {
    buffer.clear();
    loop {
        if stream.read_buf(buffer).await? == 0 {
            bail!("closed");
        }
        let Some(end) = buffer.windows(4).position(|four| four == b"\r\n\r\n") else {
            continue;
        };
        let head = std::str::from_utf8(&buffer[..end])?;
        let length: usize = header(head, "content-length")
            .context("no length")?
            .parse()?;
        if buffer.len() >= end + 4 + length {
            // A refused put answers `false`.
            if !head.starts_with("HTTP/1.1 200") || buffer.ends_with(b"false") {
                bail!("{head}");
            }
            return Ok(());
        }
    }
}

fn http_request(work: Work, key: &str, address: SocketAddr) -> Vec<u8> {
    let (method, query, body) = match work {
        Work::Put => ("PUT", "", VALUE),
        Work::Get => ("GET", "", 0),
        Work::StaleGet => ("GET", "?stale", 0),
    };
    let mut request = format!("{method} /v1/kv/{key}{query} HTTP/1.1\r\nHost: {address}\r\n");
    if body > 0 {
        request.push_str(&format!("Content-Length: {body}\r\n"));
    }
    request.push_str("\r\n");
    request.extend(std::iter::repeat_n('v', body));
    request.into_bytes()
}

fn etcd_message(work: Work, key: &str) -> Vec<u8> {
    let mut message = Vec::new();
    grpc::bytes_field(&mut message, 1, key.as_bytes());
    match work {
        Work::Put => grpc::bytes_field(&mut message, 2, &[b'v'; VALUE]),
        Work::Get => {}
        // RangeRequest.serializable
        Work::StaleGet => message.extend([7 << 3, 1]),
    }
    message
}
