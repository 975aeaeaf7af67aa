//! The long tests that belong to [`crate::cluster::images::retries`].

use std::sync::Arc;
use std::thread;

use anyhow::{Context, Result, ensure};
use harness::images::{self};
use harness::lab::{self, Docker, Lab};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::{Cluster, Node, process};

use super::engines::make;
use crate::cluster::images::faults::wait_healthy;

use crate::cluster::images::retries::{WITHIN, receivers, remove_leftovers};

/// The server to which the worker has the most unsent data.
fn first_receiver(cluster: &Cluster) -> Result<String> {
    let queued = |server: &Node| -> Result<u64> {
        let mut ss = cluster.node("w1").command("ss");
        let sockets = process::run(ss.args(["-Htn", "dst", &images::registry(server)]))?;
        let queues = sockets
            .lines()
            .filter_map(|line| line.split_whitespace().nth(2));
        Ok(queues.filter_map(|queue| queue.parse::<u64>().ok()).sum())
    };
    let mut servers = Vec::new();
    for server in cluster.servers() {
        servers.push((queued(server)?, server.name()));
    }
    let busiest = servers
        .into_iter()
        .max()
        .filter(|(bytes, _)| *bytes > 10_000);
    Ok(busiest.context("the worker sends nothing")?.1.to_owned())
}

#[test]
#[ignore = "needs the newest engine: make soak"]
fn containerd_completes_a_push_when_a_receiving_server_loses_power() -> Result<()> {
    let needed = [
        lab::ENGINE_NEEDS,
        &[lab::NEWEST_ENGINE, Need::Program("tc")],
    ]
    .concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let phases =
        Phases::of("a worker pushes with containerd's image store while a server loses power");
    let lab = Arc::new(Lab::new()?);
    lab.engine("w1", Docker::Newest)?;
    let plan = Cluster::of(3).workers(1).in_lab(&lab).docker().registry();
    let cluster = plan.start()?;
    // The engine is locked while it is in use.
    let engine = || cluster.engine("w1");
    let store = engine().docker(&["info", "-f", "{{.DriverStatus}}"])?;
    ensure!(store.contains("io.containerd"), "{store}");
    let limit = "qdisc add dev eth0 root tbf rate 40mbit burst 64kb latency 50ms";
    process::run(engine().machine().command("tc").args(limit.split(' ')))?;
    // The worker sends to one server, which streams the layer to a second one. Each of them dies once.
    for round in 0..2 {
        wait_healthy(&cluster)?;
        remove_leftovers(&cluster)?;
        let image = format!("registry.service.dev.test:5000/app:{round}");
        make(&cluster, "w1", &image, 60)?;
        let victim = thread::scope(|scope| {
            let pushing = scope.spawn(|| engine().docker(&["push", &image]));
            let victim = cluster.wait("two servers receive the layer", WITHIN, || {
                let names = receivers(&cluster, 5 << 20);
                ensure!(names.len() == 2, "{names:?}");
                let first = first_receiver(&cluster)?;
                let mut names = names.into_iter();
                let victim = names.find(|name| (*name == first) == (round == 0));
                victim.context("the worker sends to another server")
            })?;
            cluster.power_off(&victim)?;
            pushing.join().expect("no panic").map(|_| victim)
        })?;
        phases.phase(&format!("the push succeeded without {victim}"));
        engine().docker(&["rmi", &image])?;
        cluster
            .engine(if victim == "s1" { "s2" } else { "s1" })
            .docker(&["pull", &image])?;
        cluster.power_on(&victim)?;
        cluster.wait_serving()?;
    }
    Ok(())
}
