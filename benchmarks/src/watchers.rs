//! A thousand blocking queries on one node, and one write on another: the time until the last one returns.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::Bench;
use crate::cluster::{HTTP, Product};
use crate::figures::Better;
use crate::http;
use crate::launch::{self, Shape};

const SECTION: &str = "Blocking queries";
const WATCHERS: usize = 1000;
const MANY: usize = 10_000;
const KEY: &str = "/v1/kv/watched";

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    for product in bench.installed(&[Product::Swarmer, Product::Consul]) {
        let cluster = launch::start(product, &bench.programs, Shape::servers_only())?;
        crate::formation::first_write(&cluster)?;
        let leader = cluster.leader()?;
        let watched = cluster.nodes[(leader + 1) % cluster.servers].at(HTTP);
        let written = cluster.nodes[(leader + 2) % cluster.servers].at(HTTP);
        for round in 0..bench.rounds {
            let time = last_notified(watched, written, round)?;
            let name = "1,000 on one key: a write elsewhere, the last one told";
            let line = bench.figures.line(SECTION, name, "ms", Better::Less, None);
            line.add(product, time.as_secs_f64() * 1000.0);
        }
        let node = &cluster.nodes[(leader + 1) % cluster.servers];
        let before = node.process.resident_memory()?;
        let waiting = wait_many(watched)?;
        let after = node.process.resident_memory()?;
        drop(waiting);
        for (name, bytes) in [
            ("that node's memory", before),
            ("with 10,000 that wait", after),
        ] {
            let line = bench.figures.line(SECTION, name, "MiB", Better::Less, None);
            line.add(product, bytes as f64 / 1_048_576.0);
        }
    }
    Ok(())
}

/// Opens connections that wait for the key, and returns when the node has them all.
fn wait_many(watched: SocketAddr) -> Result<Vec<std::net::TcpStream>> {
    let mut streams = Vec::new();
    let request = get(watched, "?index=999999999&wait=60s");
    for _ in 0..MANY {
        let mut stream = std::net::TcpStream::connect(watched)?;
        std::io::Write::write_all(&mut stream, request.as_bytes())?;
        streams.push(stream);
    }
    std::thread::sleep(Duration::from_secs(2));
    Ok(streams)
}

fn last_notified(watched: SocketAddr, written: SocketAddr, round: usize) -> Result<Duration> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    http::ask(written, "PUT", KEY, &format!("before {round}"))?;
    runtime.block_on(async {
        let index = index(watched).await?;
        let mut streams = Vec::new();
        for _ in 0..WATCHERS {
            let mut stream = TcpStream::connect(watched).await?;
            let request = get(watched, &format!("?index={index}&wait=60s"));
            stream.write_all(request.as_bytes()).await?;
            streams.push(stream);
        }
        tokio::time::sleep(Duration::from_millis(700)).await;
        let tasks: Vec<_> = streams
            .into_iter()
            .map(|mut stream| {
                tokio::spawn(async move {
                    let mut buffer = [0; 2048];
                    let count = stream.read(&mut buffer).await?;
                    anyhow::ensure!(count > 0, "a watcher was cut off");
                    Ok::<_, anyhow::Error>(Instant::now())
                })
            })
            .collect();
        tokio::task::yield_now().await;
        let start = Instant::now();
        let mut writer = TcpStream::connect(written).await?;
        let put =
            format!("PUT {KEY} HTTP/1.1\r\nHost: {written}\r\nContent-Length: 5\r\n\r\nafter");
        writer.write_all(put.as_bytes()).await?;
        let mut last = start;
        for task in tasks {
            last = last.max(task.await??);
        }
        Ok(last.duration_since(start))
    })
}

fn get(address: SocketAddr, query: &str) -> String {
    format!("GET {KEY}{query} HTTP/1.1\r\nHost: {address}\r\n\r\n")
}

async fn index(address: SocketAddr) -> Result<u64> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(get(address, "").as_bytes()).await?;
    let mut buffer = vec![0; 4096];
    let count = stream.read(&mut buffer).await?;
    let text = String::from_utf8_lossy(&buffer[..count]);
    let index = http::header(&text, "x-consul-index").context("no index")?;
    Ok(index.parse()?)
}
