//! A node that was cut off and comes back runs containers that the Swarm has replaced meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::place::Place;
use harness::process::{output, printed};
use harness::{Cluster, needs, swarm, wait};
use rustix::process::Signal;

/// For engines to start, join and run tasks, and for the Swarm to give up a silent node.
const SETTLES_WITHIN: Duration = Duration::from_secs(120);
/// It goes on until it is killed, as a database that has much to write at its end.
const WRITER: &str = "trap '' TERM; while :; do hostname >> /data/writers; sleep 0.1; done";
const SERVICE: &str = "service create -d --no-resolve-image --name db --stop-grace-period 12s --restart-delay 0s \
                       --constraint node.role==worker --mount type=volume,source=data,target=/data \
                       busybox:test sh -c";

/// The containers that have written, in the order of their lines; one that writes between two lines of
/// another is there twice.
pub(super) fn writers(cluster: &Cluster, node: &str) -> Result<Vec<String>> {
    let Place::Machine(machine) = cluster.node(node).place() else {
        anyhow::bail!("{node} is on no machine");
    };
    let file = machine.path("/var/lib/docker/volumes/data/_data/writers");
    let text = std::fs::read_to_string(file)?;
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.dedup();
    Ok(lines)
}

/// `STATE AVAILABILITY` of the worker's engine, in Docker's words.
fn worker(cluster: &Cluster) -> Result<String> {
    let nodes = swarm::ask(cluster.node("s1"), "/nodes")?;
    let mut nodes = nodes.as_array().into_iter().flatten();
    let worker = nodes.find(|node| node["Spec"]["Role"] == "worker");
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let worker = worker.ok_or_else(|| anyhow::anyhow!("there is no worker"))?;
    let state = text(&worker["Status"]["State"]);
    Ok(format!("{state} {}", text(&worker["Spec"]["Availability"])))
}

#[test]
fn s5_two_containers_never_write_to_one_volume() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a worker with a database is cut off, and comes back");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).workers(1).in_lab(&lab).docker().start()?;
    let worker_is = |wanted: &str| {
        cluster.wait(&format!("the worker is {wanted}"), SETTLES_WITHIN, || {
            let found = worker(&cluster)?;
            ensure!(found.starts_with(wanted), "it is {found}");
            Ok(())
        })
    };
    worker_is("ready active")?;
    cluster.engine("w1").import_busybox("busybox:test")?;
    let create: Vec<&str> = SERVICE.split_whitespace().chain([WRITER]).collect();
    cluster.engine("s1").docker(&create)?;
    cluster.wait("it writes", SETTLES_WITHIN, || {
        ensure!(writers(&cluster, "w1")?.len() == 1);
        Ok(())
    })?;

    phases.phase("the worker is cut off until the Swarm has given up its containers");
    lab.isolate("w1")?;
    worker_is("down")?;

    phases.phase("it comes back: a new container starts when the old one is gone");
    lab.heal_all()?;
    cluster.wait("the new container writes", SETTLES_WITHIN, || {
        let writers = writers(&cluster, "w1")?;
        ensure!(writers.len() > 1, "{writers:?}");
        Ok(())
    })?;
    cluster.wait("one container runs", SETTLES_WITHIN, || {
        let running = cluster.engine("w1").docker(&["ps", "-q"])?;
        ensure!(running.lines().count() == 1, "{running}");
        Ok(())
    })?;
    worker_is("ready active")?;
    let seen = writers(&cluster, "w1")?;
    ensure!(
        seen.len() == 2,
        "they wrote together, and took turns {} times",
        seen.len()
    );
    cluster.wait("all is well", SETTLES_WITHIN, || {
        let text = printed(&output(&mut cluster.swarmer("s1", &["status"])?)?);
        ensure!(!text.contains("is paused in the Swarm"), "{text}");
        Ok(())
    })
}

#[test]
fn v7_a_task_that_is_replaced_after_a_pause_waits_for_its_predecessor() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let lab = Arc::new(Lab::new()?);
    // The other test of the guard has the image's engine, which gets the guard in another way.
    lab.engine("s1", lab::Docker::Host)?;
    let cluster = Cluster::of(1).in_lab(&lab).docker().prepare()?;
    let docker = |line: &str| docker(&cluster, "s1", line);
    // The agent keeps an operator's period. With this one, Swarm declares the node down within 5 s.
    let address = cluster.node("s1").address();
    docker(&format!(
        "swarm init --advertise-addr {address} --dispatcher-heartbeat 1s"
    ))?;
    cluster.start_all()?;
    cluster.wait(
        "Docker starts tasks through the guard",
        SETTLES_WITHIN,
        || {
            super::start_guard::installed_script(&cluster)?;
            cluster.wait_serving()
        },
    )?;
    cluster.engine("s1").import_busybox("busybox:test")?;
    let service = SERVICE.replace("worker", "manager").replace("12s", "4s");
    let create: Vec<&str> = service.split_whitespace().chain([WRITER]).collect();
    cluster.engine("s1").docker(&create)?;
    cluster.wait("it writes", SETTLES_WITHIN, || writers(&cluster, "s1"))?;

    // After a pause, a heartbeat sometimes overtakes Swarm's expired timer.
    cluster.wait("Swarm replaces the task", SETTLES_WITHIN, || {
        if docker("service ps -q db")?.lines().count() == 1 {
            cluster.node("s1").pause()?;
            cluster.engine("s1").signal(Signal::STOP)?;
            wait::sleep("the server stands still", Duration::from_secs(5));
            cluster.engine("s1").signal(Signal::CONT)?;
            cluster.node("s1").resume()?;
            wait::sleep("Swarm's timers fire", Duration::from_secs(2));
        }
        ensure!(docker("service ps -q db")?.lines().count() > 1);
        Ok(())
    })?;
    let turns = cluster.wait("only a new container writes", SETTLES_WITHIN, || {
        ensure!(writers(&cluster, "s1")?.len() > 1 && docker("ps -q")?.lines().count() == 1);
        writers(&cluster, "s1")
    })?;
    let containers: BTreeSet<&String> = turns.iter().collect();
    ensure!(
        containers.len() == turns.len(),
        "they wrote together: {turns:?}"
    );
    cluster.wait("events explain the restart", SETTLES_WITHIN, || {
        let events = cluster.node("s1").http_get("/v1/swarmer/events")?.text();
        ensure!(events.contains("Swarm declared s1 down"), "{events}");
        ensure!(
            events.contains("waits for the previous container"),
            "{events}"
        );
        Ok(())
    })?;

    // The change of the node wakes the agent.
    docker("swarm update --dispatcher-heartbeat 5s")?;
    docker("node update --label-add any=label s1")?;
    cluster.wait("the only node gets a long period", SETTLES_WITHIN, || {
        let period = docker("info --format {{.Swarm.Cluster.Spec.Dispatcher.HeartbeatPeriod}}")?;
        ensure!(period.starts_with("1m"), "{period}");
        Ok(())
    })
}

pub(super) fn docker(cluster: &Cluster, node: &str, line: &str) -> Result<String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    cluster.engine(node).docker(&words)
}

/// How many of the service's tasks run on nodes other than `w1`, and its replicas as Docker shows them.
fn elsewhere(cluster: &Cluster) -> Result<(usize, String)> {
    let list = "service ps --filter desired-state=running --format {{.Node}}={{.CurrentState}} api";
    let ask = |line: &str| docker(cluster, "s1", line);
    let tasks = ask(list)?;
    let runs = |line: &&str| line.contains("=Running") && !line.starts_with("w1");
    let replicas = ask("service inspect --format {{.Spec.Mode.Replicated.Replicas}} api")?;
    Ok((
        tasks.lines().filter(runs).count(),
        replicas.trim().to_owned(),
    ))
}

fn no_failover_for_a_hanging_agent(cluster: &Cluster) -> Result<()> {
    cluster.node("w1").pause()?;
    let node_is = |availability: &str| {
        cluster.wait(&format!("w1 is {availability}"), SETTLES_WITHIN, || {
            let found = docker(
                cluster,
                "s1",
                "node inspect --format {{.Spec.Availability}} w1",
            )?;
            ensure!(found.trim() == availability, "{found}");
            Ok(())
        })
    };
    node_is("pause")?;
    wait::sleep("a failover would happen", Duration::from_secs(1));
    ensure!(elsewhere(cluster)?.1 == "2");
    cluster.node("w1").resume()?;
    node_is("active")
}

#[test]
fn s6_a_silent_node_s_services_run_elsewhere_at_once() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a worker with half of a service is cut off for some seconds");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).workers(2).in_lab(&lab).docker().start()?;
    let docker = |node: &str, line: &str| docker(&cluster, node, line);
    cluster.wait("three engines are in the Swarm", SETTLES_WITHIN, || {
        let nodes = docker("s1", "node ls --format {{.Status}}")?;
        ensure!(nodes.matches("Ready").count() == 3, "{nodes}");
        Ok(())
    })?;
    for node in ["w1", "w2"] {
        cluster.engine(node).import_busybox("busybox:test")?;
    }
    docker(
        "s1",
        "service create -d --no-resolve-image --name api --replicas 2 --env VERSION=1 --update-monitor 1s \
         --stop-grace-period 1s --constraint node.role==worker busybox:test sleep 86400",
    )?;
    let settled = |replicas: &str| {
        cluster.wait(&format!("{replicas} replicas"), SETTLES_WITHIN, || {
            let (_, found) = elsewhere(&cluster)?;
            let running = docker("s1", "service ls --format {{.Replicas}}")?;
            let all = format!("{replicas}/{replicas}");
            ensure!(found == replicas && running.starts_with(&all), "{running}");
            Ok(())
        })
    };
    settled("2")?;
    docker("s1", "service update -q --env-add VERSION=2 api")?;
    settled("2")?;
    let before = docker("w1", "ps -q")?;
    ensure!(before.lines().count() == 1, "not one on each: {before}");

    phases.phase("only its agent hangs: its engine still answers, so nothing is added");
    no_failover_for_a_hanging_agent(&cluster)?;

    phases.phase("it is cut off");
    lab.isolate("w1")?;
    let (took, there) = wait::timed(|| {
        cluster.wait("its task has a stand-in", SETTLES_WITHIN, || {
            let (running, _) = elsewhere(&cluster)?;
            ensure!(running == 2, "{running} run elsewhere");
            Ok(())
        })
    });
    there?;
    eprintln!("    both run elsewhere after {:.1} s", took.as_secs_f64());
    ensure!(elsewhere(&cluster)?.1 == "3");

    phases.phase("it is back: the stand-in goes, and its own container has run all the time");
    lab.heal_all()?;
    settled("2")?;
    ensure!(docker("w1", "ps -q")? == before, "another container runs");
    let why = printed(&output(&mut cluster.swarmer("s1", &["why", "api"])?)?);
    for event in [
        "has 1 temporary replica",
        "no longer has temporary replicas",
    ] {
        ensure!(why.contains(event), "{why}");
    }

    phases.phase("a rollback leads to the version before");
    docker("s1", "service rollback -q api")?;
    let spec = docker(
        "s1",
        "service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Env}} api",
    )?;
    ensure!(spec.contains("VERSION=1"), "{spec}");
    settled("2")
}
