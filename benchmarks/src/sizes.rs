//! What ten and a hundred times the keys, instances and workers cost.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::cluster::{Cluster, HTTP, Product};
use crate::figures::Better;
use crate::launch::{self, Shape};
use crate::{Bench, http};

const SECTION: &str = "Sizes (the leader of three servers)";
const MIB: f64 = 1_048_576.0;
/// A transaction has at most so many operations.
pub(crate) const TOGETHER: usize = 64;

pub(crate) fn address(number: usize) -> Ipv4Addr {
    Ipv4Addr::from_bits(Ipv4Addr::new(198, 18, 0, 1).to_bits() + number as u32)
}

/// The services `s0`, `s1`, …, ten on a node, each with a check that passes.
pub(crate) fn register(cluster: &Cluster, count: usize) -> Result<()> {
    (0..count).try_for_each(|number| {
        let name = format!("s{number}");
        let node = number / 10;
        let row = json!({
            "Node": format!("host{node}"), "Address": address(node),
            "Service": { "Service": name, "Address": address(number), "Port": 80 },
            "Check": { "CheckID": name, "Name": "up", "ServiceID": name, "Status": "passing" },
        });
        http::ask(
            cluster.nodes[0].at(HTTP),
            "PUT",
            "/v1/catalog/register",
            &row.to_string(),
        )
        .map(drop)
    })
}

fn put_keys(cluster: &Cluster, count: usize) -> Result<()> {
    let put =
        |n| json!({ "KV": { "Verb": "set", "Key": format!("k/{n}"), "Value": "dnZ2".repeat(85) } });
    (0..count).step_by(TOGETHER).try_for_each(|first| {
        let all: Value = (first..count.min(first + TOGETHER)).map(put).collect();
        http::ask(
            cluster.nodes[0].at(HTTP),
            "PUT",
            "/v1/txn",
            &all.to_string(),
        )
        .map(drop)
    })
}

fn start(bench: &Bench, product: Product, workers: usize) -> Result<Cluster> {
    let cluster = launch::start(product, &bench.programs, Shape::with_workers(workers))?;
    crate::formation::first_write(&cluster)?;
    cluster.wait_for_members()?;
    Ok(cluster)
}

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    type Fill = fn(&Cluster, usize) -> Result<()>;
    let kinds: [(&str, usize, Fill, &str); 2] = [
        ("keys", 900, put_keys, "/v1/kv/k/?keys"),
        ("instances", 100, register, "/v1/health/state/any"),
    ];
    for (what, least, fill, list) in kinds {
        // Each round has all sizes, so that a slow minute of the machine slows them alike.
        for count in [least, least * 10, least * 100].repeat(bench.rounds) {
            let cluster = start(bench, Product::Swarmer, 0)?;
            let leader = &cluster.nodes[cluster.leader()?];
            let before = leader.process.processor_time()?;
            fill(&cluster, count)?;
            http::ask(leader.at(HTTP), "GET", list, "")?;
            let time = (leader.process.processor_time()? - before).as_secs_f64() * 1000.0;
            let memory = leader.process.resident_memory()? as f64 / MIB;
            for (figure, unit, value) in [
                ("CPU time to write and list", "ms", time),
                ("memory", "MiB", memory),
            ] {
                let name = format!("{count} {what}: {figure}");
                bench
                    .figures
                    .line(SECTION, &name, unit, Better::Less, None)
                    .add(Product::Swarmer, value);
            }
        }
    }
    Ok(())
}

pub(crate) fn measure_idle(bench: &mut Bench) -> Result<()> {
    let length = bench.load_length() * 2;
    for workers in bench.chosen(&[1, 10, 100]) {
        for product in bench.installed(&[Product::Swarmer, Product::Before]) {
            let cluster = start(bench, product, workers)?;
            std::thread::sleep(Duration::from_secs(3));
            let leader = &cluster.nodes[cluster.leader()?].process;
            for _ in 0..bench.rounds {
                let before = (leader.processor_time()?, cluster.processor_time()?);
                std::thread::sleep(length);
                let share = |time: Duration| 100.0 * time.div_duration_f64(length);
                for (figure, unit, value, target) in [
                    (
                        "idle",
                        "% of a core",
                        share(leader.processor_time()? - before.0),
                        Some(1.0),
                    ),
                    (
                        "idle, all servers",
                        "% of a core",
                        share(cluster.processor_time()? - before.1),
                        None,
                    ),
                    (
                        "memory",
                        "MiB",
                        leader.resident_memory()? as f64 / MIB,
                        None,
                    ),
                ] {
                    let name = format!("{workers} workers: {figure}");
                    bench
                        .figures
                        .line(SECTION, &name, unit, Better::Less, target)
                        .add(product, value);
                }
            }
        }
    }
    Ok(())
}
