//! How long it takes until a failed node is out of DNS, and until writes work again. Each
//! round has a new cluster.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::wait::until;
use rustix::process::Signal;

use crate::Bench;
use crate::cluster::{Cluster, DNS, HTTP, Product};
use crate::dns::Resolver;
use crate::figures::Better;
use crate::http;
use crate::launch::{self, Shape};

const SECTION: &str = "Failure: until it shows nowhere, or works again";
const TIMEOUT: Duration = Duration::from_secs(60);
/// Between two queries to one DNS server.
const POLL: Duration = Duration::from_millis(5);
/// Streams and leases exist for a while before the fault.
const SETTLE: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    KillWorker,
    FreezeWorker,
    KillLeader,
    FreezeLeader,
}

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Self::KillWorker => "kill -9 of a service's node, out of every DNS",
            Self::FreezeWorker => "silent host (SIGSTOP), out of every DNS",
            Self::KillLeader => "kill -9 where it is the leader, out of every DNS",
            Self::FreezeLeader => "silent host where it is the leader, out of every DNS",
        }
    }

    fn target(self) -> f64 {
        match self {
            Self::KillWorker => 300.0,
            Self::FreezeWorker => 3000.0,
            Self::KillLeader => 2500.0,
            Self::FreezeLeader => 6000.0,
        }
    }

    fn at_leader(self) -> bool {
        matches!(self, Self::KillLeader | Self::FreezeLeader)
    }
}

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    for _ in 0..bench.rounds {
        for product in bench.installed(&[Product::Swarmer, Product::Before, Product::Consul]) {
            for fault in [
                Fault::KillWorker,
                Fault::FreezeWorker,
                Fault::KillLeader,
                Fault::FreezeLeader,
            ] {
                let time = out_of_dns(bench, product, fault)?;
                let target = Some(fault.target());
                let line = bench
                    .figures
                    .line(SECTION, fault.name(), "ms", Better::Less, target);
                line.add(product, time.as_secs_f64() * 1000.0);
            }
            for (signal, name) in [
                (Signal::KILL, "kill -9 of the leader, a write succeeds"),
                (Signal::STOP, "SIGSTOP of the leader, a write succeeds"),
            ] {
                let time = writes_again(bench, product, signal)?;
                let line = bench
                    .figures
                    .line(SECTION, name, "ms", Better::Less, Some(1200.0));
                line.add(product, time.as_secs_f64() * 1000.0);
            }
        }
    }
    Ok(())
}

fn settled(bench: &Bench, product: Product, shape: Shape) -> Result<Cluster> {
    let cluster = launch::start(product, &bench.programs, shape)?;
    crate::formation::first_write(&cluster)?;
    cluster.wait_for_members()?;
    Ok(cluster)
}

fn out_of_dns(bench: &Bench, product: Product, fault: Fault) -> Result<Duration> {
    let mut cluster = settled(bench, product, Shape::with_workers(1))?;
    let victim = if fault.at_leader() {
        cluster.leader()?
    } else {
        cluster.servers
    };
    cluster.register(victim)?;
    std::thread::sleep(SETTLE);
    if fault.at_leader() {
        ensure!(
            cluster.leader()? == victim,
            "the leader changed before anything happened"
        );
    }
    let address = cluster.nodes[victim].address;
    let name = cluster.service("web");
    let others = cluster.nodes.iter().filter(|node| node.address != address);
    let watchers: Vec<_> = others
        .map(|node| {
            let server = node.at(DNS);
            let name = name.clone();
            std::thread::spawn(move || wait_gone(server, &name, address))
        })
        .collect();
    std::thread::sleep(POLL * 4);
    let start = Instant::now();
    match fault {
        Fault::KillWorker | Fault::KillLeader => cluster.nodes[victim].process.kill()?,
        Fault::FreezeWorker | Fault::FreezeLeader => {
            cluster.nodes[victim].process.signal(Signal::STOP)?
        }
    }
    let mut last = start;
    for watcher in watchers {
        let seen = watcher
            .join()
            .map_err(|_| anyhow::anyhow!("a watcher died"))??;
        last = last.max(seen);
    }
    Ok(last.duration_since(start))
}

/// When this DNS server stops answering `name` with `address`.
fn wait_gone(server: std::net::SocketAddr, name: &str, address: Ipv4Addr) -> Result<Instant> {
    let mut dns = Resolver::new(server, Duration::from_millis(500))?;
    ensure!(
        dns.addresses(name)?.contains(&address),
        "{name} is not there before it goes"
    );
    let end = Instant::now() + TIMEOUT;
    while Instant::now() < end {
        // No answer does not count.
        if dns
            .addresses(name)
            .is_ok_and(|found| !found.contains(&address))
        {
            return Ok(Instant::now());
        }
        std::thread::sleep(POLL);
    }
    anyhow::bail!("{server} still answers {address} after {TIMEOUT:?}")
}

fn writes_again(bench: &Bench, product: Product, signal: Signal) -> Result<Duration> {
    let cluster = settled(bench, product, Shape::servers_only())?;
    std::thread::sleep(SETTLE);
    let leader = cluster.leader()?;
    let other = (leader + 1) % cluster.servers;
    cluster.nodes[leader].process.signal(signal)?;
    let start = Instant::now();
    let address = cluster.nodes[other].at(HTTP);
    until("a write succeeds after the leader's death", TIMEOUT, || {
        http::ask(address, "PUT", "/v1/kv/again", "1").map(drop)
    })?;
    Ok(start.elapsed())
}
