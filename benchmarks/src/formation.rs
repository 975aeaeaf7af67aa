//! From the start of three servers until they take writes and answer DNS.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use harness::wait::until;

use crate::Bench;
use crate::cluster::{Cluster, DNS, ETCD, HTTP, Product};
use crate::dns::Resolver;
use crate::figures::Better;
use crate::grpc::{self, Grpc};
use crate::http;
use crate::launch::{self, Shape};

const SECTION: &str = "Formation: three servers started together";
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    for _ in 0..bench.rounds {
        for product in bench.installed(&[Product::Swarmer, Product::Etcd, Product::Consul]) {
            let cluster = launch::start(product, &bench.programs, Shape::servers_only())?;
            let write = first_write(&cluster)?;
            let figures = &mut bench.figures;
            let ms = |time: Duration| time.as_secs_f64() * 1000.0;
            let name = "first acknowledged write";
            figures
                .line(SECTION, name, "ms", Better::Less, Some(1000.0))
                .add(product, ms(write));
            if product != Product::Etcd {
                let dns = every_dns_answers(&cluster)?;
                let name = "every server answers DNS";
                figures
                    .line(SECTION, name, "ms", Better::Less, Some(1000.0))
                    .add(product, ms(dns));
            }
        }
    }
    Ok(())
}

/// From the start until the first server acknowledges a write.
pub(crate) fn first_write(cluster: &Cluster) -> Result<Duration> {
    let node = cluster.nodes.first().context("no nodes")?;
    if cluster.product == Product::Etcd {
        first_etcd_write(node.at(ETCD))?;
        return Ok(cluster.started.elapsed());
    }
    until("a write is acknowledged", TIMEOUT, || {
        let text = http::ask(node.at(HTTP), "PUT", "/v1/kv/first", "1")?;
        (text.trim() == "true").then_some(()).context(text)
    })?;
    Ok(cluster.started.elapsed())
}

fn first_etcd_write(address: std::net::SocketAddr) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut message = Vec::new();
    grpc::bytes_field(&mut message, 1, b"first");
    grpc::bytes_field(&mut message, 2, b"1");
    let head = grpc::head("/etcdserverpb.KV/Put", &address.to_string());
    runtime.block_on(async {
        let end = Instant::now() + TIMEOUT;
        loop {
            let once = async { Grpc::connect(address).await?.call(&head, &message).await };
            match tokio::time::timeout(Duration::from_secs(10), once).await {
                Ok(Ok(())) => return Ok(()),
                _ if Instant::now() > end => anyhow::bail!("etcd took no write within {TIMEOUT:?}"),
                _ => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    })
}

fn every_dns_answers(cluster: &Cluster) -> Result<Duration> {
    let first = cluster.nodes.first().context("no nodes")?;
    let name = format!("{}.node.{}", first.name, cluster.domain);
    for node in cluster.servers() {
        let mut dns = Resolver::new(node.at(DNS), Duration::from_millis(100))?;
        until("DNS answers", TIMEOUT, || {
            let found = dns.addresses(&name)?;
            found
                .contains(&first.address)
                .then_some(())
                .context(name.clone())
        })?;
    }
    Ok(cluster.started.elapsed())
}
