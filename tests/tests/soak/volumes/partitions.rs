//! Machines are cut off and lose power, with a database and a service without data on them.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::faults::rounds;
use harness::phases::Phases;
use harness::process::Process;
use harness::{Cluster, swarm, wait};

use crate::docker::volumes::postgres::{NEEDS, Postgres};
use crate::docker::volumes::{
    SETTLES_WITHIN, docker, is_possible, server, start, swarmer, until, wait_whole, words,
};

/// The shortest and the longest cut, in seconds. The Swarm gives up a node after 15 to 20.
const CUTS: [u64; 2] = [1, 60];

fn web_on(cluster: &Cluster, node: &str) -> Result<usize> {
    let all = swarm::ask(cluster.node(node), "/containers/json")?;
    let all = all.as_array().into_iter().flatten();
    Ok(all
        .filter(|container| container["Labels"]["com.docker.swarm.service.name"] == "web")
        .count())
}

/// Waits until `web` has no stand-in, and gives each node a task of it again.
fn settle_web(cluster: &Cluster) -> Result<()> {
    let count = cluster.nodes().len();
    let has = |count: usize| {
        until(cluster, "web has as many tasks as were asked for", || {
            let replicas = docker(cluster, "service ls -f name=web --format {{.Replicas}}")?;
            ensure!(replicas.trim() == format!("{count}/{count}"), "{replicas}");
            Ok(())
        })
    };
    wait_whole(cluster)?;
    has(count)?;
    for count in [0, count] {
        docker(cluster, &format!("service scale -d web={count}"))?;
        has(count)?;
    }
    Ok(())
}

#[test]
#[ignore = "40 minutes: make soak"]
fn s5_a_database_loses_nothing_when_its_worker_is_cut_off() -> Result<()> {
    if !is_possible(NEEDS) {
        return Ok(());
    }
    let count = rounds(5, 50) as u64;
    let phases = Phases::of("a worker with PostgreSQL is cut off while an app on it writes");
    let cluster = start(1, 1)?;
    swarm::start_web(&cluster, "--replicas 2", SETTLES_WITHIN)?;
    let database = Postgres::start(&cluster, 1)?;
    swarmer(&cluster, "volume move data w1")?;
    let _app = database.app(cluster.node("w1").command("sh"))?;
    let mut events = cluster.node("w1").command("docker");
    events.args(words("events -f label=com.docker.swarm.service.name=db -f event=start -f event=die --format {{.Action}}"));
    let events = Process::spawn("events", events, &cluster.folder().join("events.log"))?;
    for round in 0..count {
        if round == count * 9 / 10 {
            // It then goes on for its whole grace period, as long as the app is connected.
            docker(&cluster, "service update -d --stop-signal SIGTERM db")?;
        }
        let [least, most] = CUTS;
        let length = least + (most - least) * round / (count - 1).max(1);
        phases.phase(&format!("cut {} of {count}: {length} s", round + 1));
        cluster.net().isolate("w1")?;
        wait::sleep("the worker is cut off", Duration::from_secs(length));
        cluster.net().heal_all()?;
        settle_web(&cluster)?;
        eprintln!("    all {} rows are there", database.has_all()?);
        let seen = events.log_end(usize::MAX);
        let mut turns = seen
            .split_whitespace()
            .filter(|word| ["die", "start"].contains(word))
            .zip(["die", "start"].iter().cycle());
        ensure!(
            turns.all(|(seen, due)| seen == *due),
            "two containers ran: {seen}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn s6_services_run_elsewhere_when_a_machine_loses_power() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let phases = Phases::of("a worker loses power, then the Swarm's leader");
    let cluster = start(3, 1)?;
    swarm::start_web(&cluster, "--replicas 4", SETTLES_WITHIN)?;
    for round in 0..rounds(2, 6) {
        settle_web(&cluster)?;
        let victim = match round % 2 {
            0 => "w1".to_owned(),
            _ => swarm::leader(cluster.node("s1"))?,
        };
        ensure!(web_on(&cluster, &victim)? > 0);
        let (took, there) = wait::timed(|| {
            cluster.power_off(&victim)?;
            let (took, led) = wait::timed(|| {
                cluster.wait("the Swarm has a leader", SETTLES_WITHIN, || {
                    swarm::leader(server(&cluster)?)
                })
            });
            eprintln!("    {} leads after {took:.1?}", led?);
            cluster.wait("four run on the others", SETTLES_WITHIN, || {
                wait::briefly(Duration::from_millis(100));
                let others = cluster.nodes().iter().filter(|node| node.name() != victim);
                ensure!(
                    others
                        .map(|node| web_on(&cluster, node.name()))
                        .sum::<Result<usize>>()?
                        >= 4
                );
                Ok(())
            })
        });
        there?;
        phases.phase(&format!("without {victim}, all run after {took:.1?}"));
        cluster.power_on(&victim)?;
    }
    settle_web(&cluster)
}
