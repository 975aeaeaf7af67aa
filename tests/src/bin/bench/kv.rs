//! Reads and writes per second, and the memory that they cost.

use anyhow::Result;

use crate::Bench;
use crate::cluster::{Cluster, Product};
use crate::figures::Better;
use crate::launch::{self, Shape};
use crate::load::{self, Work};

const PUTS: &str = "KV puts (256 bytes, fsync, spread over the servers)";
const GETS: &str = "KV gets (256 bytes, spread over the servers)";
const MEMORY: &str = "Memory (VmRSS)";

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

/// As multiples of etcd's: operations a second, and the processor time of one.
fn targets(work: Work, clients: usize) -> (Option<f64>, Option<f64>) {
    match (work, clients) {
        (Work::Put, 16) => (Some(1.7), Some(0.5)),
        (Work::Put, 64) => (Some(1.5), Some(0.65)),
        (Work::Put, 256) => (Some(1.3), None),
        (Work::Get, 64) => (None, Some(0.45)),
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
        let line = bench
            .figures
            .line(MEMORY, "server, after the load", "MiB", Better::Less, None);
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

fn step(bench: &mut Bench, clusters: &[Cluster], work: Work, clients: usize) -> Result<()> {
    let (section, what) = match work {
        Work::Put => (PUTS, "puts"),
        Work::Get => (GETS, "linearizable gets"),
        Work::StaleGet => (GETS, "stale gets"),
    };
    for _ in 0..bench.rounds {
        let samples = bench.sample(clusters, |cluster, length, outcome| {
            load::run(
                cluster.product,
                work,
                clients,
                &cluster.addresses(),
                length,
                outcome,
            )
        })?;
        for (cluster, (outcome, processor)) in clusters.iter().zip(samples) {
            if outcome.failed > 0 {
                eprintln!(
                    "{}: {} of {what} with {clients} clients failed",
                    cluster.product.name(),
                    outcome.failed
                );
            }
            let (rate, time) = targets(work, clients);
            let done = outcome.times.len() as f64;
            let per_second = done / outcome.length.as_secs_f64();
            let each = processor.as_secs_f64() * 1e6 / done.max(1.0);
            let [p50, p99] = [50, 99].map(|part| outcome.percentile(part).as_secs_f64() * 1e3);
            for (figure, unit, better, value, target) in [
                ("", "/s", Better::More, per_second, rate),
                (": p50", "ms", Better::Less, p50, None),
                (": p99", "ms", Better::Less, p99, None),
                (": processor time of one", "µs", Better::Less, each, time),
            ] {
                let name = format!("{what}, {clients} clients{figure}");
                let line = bench.figures.line(section, &name, unit, better, None);
                line.add(cluster.product, value);
                line.wanted_of = target.map(|times| (Product::Etcd, times));
            }
        }
    }
    Ok(())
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
