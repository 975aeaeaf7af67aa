//! Reads and writes per second, and the memory that they cost.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::cluster::{Cluster, Product};
use crate::figures::Better;
use crate::go_clients::{self, GoClients};
use crate::launch::{self, Shape};
use crate::load::{self, Outcome, Work};
use crate::{Bench, memory};

const PUTS: &str = "KV puts (256 bytes, fsync, spread over the servers)";
const GETS: &str = "KV gets (256 bytes, spread over the servers)";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Clients {
    /// etcd's Go client and Go's HTTP client. The headline figures come from these.
    Go,
    /// The generator in [`load`].
    Own,
}

impl Clients {
    fn name(self) -> &'static str {
        match self {
            Self::Go => "go",
            Self::Own => "own",
        }
    }
}

fn start(bench: &Bench) -> Result<Vec<Cluster>> {
    let mut clusters = Vec::new();
    for product in bench.installed(&[
        Product::Swarmer,
        Product::Before,
        Product::Etcd,
        Product::Consul,
    ]) {
        let cluster = launch::start(product, &bench.programs, Shape::servers_only())?;
        crate::formation::first_write(&cluster)?;
        clusters.push(cluster);
    }
    Ok(clusters)
}

/// The aims with Go's clients, as multiples of etcd's figures: operations a second, and the CPU time of one.
fn targets(work: Work, clients: usize) -> (Option<f64>, Option<f64>) {
    match (work, clients) {
        (Work::Put, 16) => (Some(2.7), Some(0.29)),
        (Work::Put, 64) => (Some(2.0), Some(0.44)),
        (Work::Put, 256) => (None, Some(0.45)),
        (Work::Get, 64) => (None, Some(0.35)),
        (Work::StaleGet, 64) => (None, Some(0.3)),
        _ => (None, None),
    }
}

pub(crate) fn measure_gets(bench: &mut Bench) -> Result<()> {
    let mut clusters = start(bench)?;
    for cluster in &clusters {
        load::fill(cluster.product, 64, &cluster.addresses())?;
    }
    let stores = clusters.len();
    for limit in bench.installed(&[Product::Limit]) {
        clusters.push(launch::start(
            limit,
            &bench.programs,
            Shape::servers_only(),
        )?);
    }
    for (work, clusters) in [
        (Work::Get, &clusters[..stores]),
        (Work::StaleGet, &clusters),
    ] {
        for clients in bench.chosen(&[1, 64]) {
            step(bench, clusters, work, clients)?;
        }
    }
    Ok(())
}

pub(crate) fn measure_puts(bench: &mut Bench) -> Result<()> {
    let clusters = start(bench)?;
    let mut leaders = Leaders::of(&clusters);
    for clients in bench.chosen(&[1, 16, 64, 256]) {
        step(bench, &clusters, Work::Put, clients)?;
        leaders.update(&clusters);
    }
    for cluster in &clusters {
        let line = bench.figures.line(
            memory::SECTION,
            "server, after the load: resident",
            "MiB",
            Better::Less,
            None,
        );
        for node in &cluster.nodes {
            line.add(
                cluster.product,
                node.process.resident_memory()? as f64 / 1_048_576.0,
            );
        }
    }
    for (cluster, changes) in clusters.iter().zip(leaders.changes) {
        if cluster.product != Product::Etcd {
            let name = "changes of the leader under the load";
            let line = bench.figures.line(PUTS, name, "", Better::Less, Some(0.0));
            line.add(cluster.product, changes);
        }
    }
    Ok(())
}

fn step(bench: &mut Bench, clusters: &[Cluster], work: Work, count: usize) -> Result<()> {
    for kind in [Clients::Go, Clients::Own] {
        if !bench.uses_clients(kind.name()) {
            continue;
        }
        let mut running = BTreeMap::new();
        for cluster in clusters.iter().filter(|_| kind == Clients::Go) {
            let program = harness::binary::on_path(go_clients::PROGRAM);
            let program = program
                .context("go-clients is not installed: run `make bench`, or add `--clients own`")?;
            let clients = GoClients::start(&program, cluster, work, count)?;
            running.insert(cluster.product, clients);
        }
        for _ in 0..bench.rounds {
            let samples = bench.sample(clusters, |cluster, length, outcome| {
                let product = cluster.product;
                let addresses = cluster.addresses();
                match running.get_mut(&product) {
                    Some(clients) => clients.run(length, outcome),
                    None => load::run(product, work, count, &addresses, length, outcome),
                }
            })?;
            for (cluster, sample) in clusters.iter().zip(&samples) {
                record(bench, cluster.product, (work, count, kind), sample);
            }
        }
    }
    Ok(())
}

fn record(
    bench: &mut Bench,
    product: Product,
    (work, count, kind): (Work, usize, Clients),
    (outcome, cpu_time): &(Outcome, Duration),
) {
    let (section, what) = match work {
        Work::Put => (PUTS, "puts"),
        Work::Get => (GETS, "linearizable gets"),
        Work::StaleGet => (GETS, "stale gets"),
    };
    let name = format!("{what}, {count} {} clients", kind.name());
    if outcome.failed > 0 {
        eprintln!("{}: {name}: {} failed", product.name(), outcome.failed);
    }
    let (rate, time) = match kind {
        Clients::Go => targets(work, count),
        Clients::Own => (None, None),
    };
    let done = outcome.times.len() as f64;
    let per_second = done / outcome.length.as_secs_f64();
    let each = cpu_time.as_secs_f64() * 1e6 / done.max(1.0);
    let [p50, p99] = [50, 99].map(|part| outcome.percentile(part).as_secs_f64() * 1e3);
    for (figure, unit, better, value, target) in [
        ("", "/s", Better::More, per_second, rate),
        (": p50", "ms", Better::Less, p50, None),
        (": p99", "ms", Better::Less, p99, None),
        (": CPU time of one", "µs", Better::Less, each, time),
    ] {
        let name = format!("{name}{figure}");
        let line = bench.figures.line(section, &name, unit, better, None);
        line.add(product, value);
        line.wanted_of = target.map(|times| (Product::Etcd, times));
    }
}

/// Counts changes of the leaders: load alone must not cause an election.
struct Leaders {
    last: Vec<Option<usize>>,
    changes: Vec<f64>,
}

impl Leaders {
    fn of(clusters: &[Cluster]) -> Self {
        Self {
            last: clusters.iter().map(leader).collect(),
            changes: vec![0.0; clusters.len()],
        }
    }

    fn update(&mut self, clusters: &[Cluster]) {
        let known = self.last.iter_mut().zip(&mut self.changes);
        for (cluster, (last, changes)) in clusters.iter().zip(known) {
            let now = leader(cluster);
            if now != *last {
                *changes += 1.0;
                *last = now;
            }
        }
    }
}

fn leader(cluster: &Cluster) -> Option<usize> {
    (cluster.product != Product::Etcd).then(|| cluster.leader().ok())?
}
