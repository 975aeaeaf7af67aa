//! containerd sends a layer in one PUT, and repeats that request if it fails.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::images::{self, Client};
use harness::lab::{self, Docker, Lab};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::{Cluster, Node, process};

use super::engines::make;
use super::faults::{wait_healthy, walk};

const WITHIN: Duration = Duration::from_secs(60);

/// The servers that have more than `bytes` of an unfinished upload.
fn receivers(cluster: &Cluster, bytes: u64) -> Vec<String> {
    let has_part = |name: &String| {
        let files = walk(&cluster.folder().join(name).join("registry/uploads"));
        let mut files = files.unwrap_or_default().into_iter();
        files.any(|file| file.metadata().is_ok_and(|file| file.len() > bytes))
    };
    let names = cluster.servers().map(|server| server.name().to_owned());
    names.filter(has_part).collect()
}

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

/// Removes interrupted uploads, so that [`receivers`] finds only the next one.
fn remove_leftovers(cluster: &Cluster) -> Result<()> {
    for server in cluster.servers() {
        let uploads = cluster
            .folder()
            .join(server.name())
            .join("registry/uploads");
        walk(&uploads)?.iter().try_for_each(std::fs::remove_file)?;
    }
    Ok(())
}

#[test]
fn an_interrupted_put_can_be_repeated() -> Result<()> {
    let needed = [Need::Program("curl"), Need::Program("sha256sum")];
    if !needs::met("an_interrupted_put_can_be_repeated", &needed) {
        return Ok(());
    }
    let cluster = Cluster::of(3).workers(1).registry().start()?;
    wait_healthy(&cluster)?;
    let client = Client::of(&cluster)?;
    // Scripts that were written for 0.2.0 append the digest with a question mark.
    for (name, separator) in [("w1", '?'), ("s1", '&')] {
        remove_leftovers(&cluster)?;
        let node = cluster.node(name);
        let layer = cluster.folder().join("layer");
        std::fs::write(&layer, name.repeat(2 << 20))?;
        let sum = process::run(process::child_command("sha256sum").arg(&layer))?;
        let digest = format!("sha256:{}", sum.get(..64).context("no checksum")?);
        let mut post = client.curl(node, "/v2/app/blobs/uploads/");
        let location = process::run(post.args(["-X", "POST", "-w", "%header{location}"]))?;
        let url = format!("{}{separator}digest={digest}", location.trim());
        let put = || {
            let mut put = client.curl(node, &url);
            put.arg("-T").arg(&layer);
            put
        };
        let mut slow = put();
        slow.args(["--limit-rate", "100K"]);
        let slow = process::Process::spawn("curl", slow, &cluster.folder().join("curl.log"))?;
        cluster.wait("a part of the layer is stored", WITHIN, || {
            ensure!(receivers(&cluster, 0).len() == 2);
            Ok(())
        })?;
        drop(slow);
        process::run(&mut put())?;
        let found = process::run(&mut client.curl(node, &format!("/v2/app/blobs/{digest}")))?;
        ensure!(
            found.trim() == name.repeat(2 << 20),
            "{name} has another layer"
        );
    }
    Ok(())
}

#[test]
#[ignore = "needs the newest engine: make soak"]
fn containerd_completes_a_push_when_a_receiving_server_loses_power() -> Result<()> {
    let test = "containerd_completes_a_push_when_a_receiving_server_loses_power";
    let needed = [
        lab::ENGINE_NEEDS,
        &[lab::NEWEST_ENGINE, Need::Program("tc")],
    ]
    .concat();
    if !needs::met(test, &needed) {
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
