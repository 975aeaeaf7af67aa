//! Benchmarks of the HTTPS reverse proxy: CPU time per request beside HAProxy, nginx and Traefik, a sustained
//! rate of POSTs, and the memory of idle WebSockets.

pub(crate) mod backend;
mod h2load;
mod setup;
pub(crate) mod websockets;

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::Bench;
use crate::cluster::Product;
use crate::figures::{Better, Figure};
use h2load::{Load, Protocol};
use setup::{Files, Setup};

const HOST: &str = "app.test";
const SECTION: &str = "Proxy: CPU time per request, over TLS with access logs";
const PRODUCTS: [Product; 8] = [
    Product::Swarmer,
    Product::Before,
    Product::Haproxy,
    Product::Nginx,
    Product::Traefik,
    Product::TwoNodes,
    Product::TwoNodesBefore,
    Product::TwoNginx,
];
/// Each load with its target, as a multiple of the better of HAProxy and nginx.
const LOADS: [(Load, f64); 4] = [
    (Load::Get, 1.0),
    (Load::Post, 1.0),
    (Load::Download, 1.0),
    (Load::Connect, 0.5),
];
const POSTS_PER_SECOND: u64 = 2000;

pub(crate) fn measure_cpu_time(bench: &mut Bench) -> Result<()> {
    let files = Files::create()?;
    let setups = bench.installed(&PRODUCTS).into_iter();
    let setups = setups.map(|product| Setup::start(product, &bench.programs[&product], &files));
    let setups = setups.collect::<Result<Vec<_>>>()?;
    let runs = if bench.quick { 1 } else { 3 };
    for _ in 0..bench.rounds {
        for (load, target) in LOADS {
            for protocol in [Protocol::Http2, Protocol::Http1] {
                let name = format!("{}, {}", load.name(), protocol.name());
                let line = bench.figures.line(SECTION, &name, "µs", Better::Less, None);
                let times = sample(&setups, load, protocol, runs)?;
                for (setup, time) in setups.iter().zip(times) {
                    line.add(setup.product, time.as_secs_f64() * 1e6);
                }
                line.wanted_of = better_peer(line).map(|peer| (peer, target));
            }
        }
    }
    setups.iter().try_for_each(Setup::check_access_log)
}

/// Returns each proxy's CPU time per request. The proxies alternate in short runs, because the speed of a shared
/// machine changes within seconds.
fn sample(setups: &[Setup], load: Load, protocol: Protocol, runs: u32) -> Result<Vec<Duration>> {
    let mut times = vec![Duration::ZERO; setups.len()];
    for _ in 0..runs {
        for (setup, time) in setups.iter().zip(&mut times) {
            let before = setup.cpu_time()?;
            let requests = h2load::run(setup, load, protocol)?;
            *time += (setup.cpu_time()? - before) / requests / runs;
        }
    }
    Ok(times)
}

fn better_peer(line: &Figure) -> Option<Product> {
    let peers = [Product::Haproxy, Product::Nginx].into_iter();
    let medians = peers.filter_map(|peer| Some((peer, line.median(peer)?)));
    let best = medians.min_by(|left, other| left.1.total_cmp(&other.1));
    best.map(|(peer, _)| peer)
}

/// Sends POSTs at a fixed rate for long enough to use up the ephemeral ports, if the proxy did not reuse its
/// backend connections.
pub(crate) fn measure_sustained_posts(bench: &mut Bench) -> Result<()> {
    let files = Files::create()?;
    let setup = Setup::start(Product::Swarmer, &bench.programs[&Product::Swarmer], &files)?;
    let seconds = if bench.quick { 20 } else { 120 };
    let counts = h2load::post_at_rate(&setup, POSTS_PER_SECOND, seconds)?;
    ensure!(counts.succeeded > 0, "no POST succeeded");
    let section = "Proxy: 2,000 POSTs a second";
    let name = format!("succeeded in {seconds} s");
    // Requests that are in flight at the end are not counted.
    let expected = (POSTS_PER_SECOND * seconds) as f64 * 0.99;
    let line = (bench.figures).line(section, &name, "", Better::More, Some(expected));
    line.add(Product::Swarmer, counts.succeeded.into());
    let line = (bench.figures).line(section, "failed", "", Better::Less, Some(0.0));
    line.add(Product::Swarmer, counts.failed.into());
    Ok(())
}
