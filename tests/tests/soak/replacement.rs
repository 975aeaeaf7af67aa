//! The long tests that belong to [`crate::docker::replacement`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::users::while_used;
use harness::{Cluster, Role, needs, speed, swarm, wait};

use crate::docker::replacement::{
    End, WEB, cluster, replace_machines, wait_healthy, wait_services,
};

/// From the start of a dead Swarm leader's successor until all is well. An engine that is given the
/// dead one's address to join through takes half a minute more than this.
const SUCCEEDS_WITHIN: Duration = Duration::from_secs(60);

#[test]
#[ignore = "takes minutes: make soak"]
fn every_machine_is_replaced() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases =
        Phases::of("all five machines are replaced one after the other, the first one twice");
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab, 3, 2)?;
    let machines = [
        ("s1", End::PowerCut),
        ("s2", End::Shutdown),
        ("s3", End::PowerCut),
        ("w1", End::Shutdown),
        ("w2", End::PowerCut),
        ("s1", End::Shutdown),
    ];
    replace_machines(&phases, &cluster, |script| {
        let mut machines = machines.iter();
        machines.try_for_each(|(name, end)| script.replace(name, *end))
    })
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_swarm_s_leader_is_replaced_again_and_again() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases =
        Phases::of("the Swarm's leader is replaced three times, and its successor joins soon");
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab, 3, 1)?;
    replace_machines(&phases, &cluster, |script| {
        for _ in 0..3 {
            let leader = swarm::leader(cluster.leader()?)?;
            script.replace(&leader, End::PowerCut)?;
            let healthy = script.times.last().and_then(|times| times.healthy.get());
            let took = healthy.with_context(|| format!("{leader}'s successor is not healthy"))?;
            speed::limit("the replacement", *took, SUCCEEDS_WITHIN)?;
        }
        Ok(())
    })
}

/// The containers that run on the workers.
fn workers_containers(cluster: &Cluster) -> Result<Vec<String>> {
    let workers = cluster
        .nodes()
        .iter()
        .filter(|node| node.role() == Role::Worker);
    let running = workers.map(|node| {
        cluster
            .engine(node.name())
            .docker(&["ps", "-q", "--no-trunc"])
    });
    let running = running.collect::<Result<Vec<String>>>()?;
    let mut running: Vec<String> = running
        .iter()
        .flat_map(|ids| ids.lines())
        .map(str::to_owned)
        .collect();
    running.sort();
    Ok(running)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn two_servers_lose_power_at_once_and_return() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("two of three servers lose power at once, and return with their disks");
    let lab = Arc::new(Lab::new()?);
    let cluster = cluster(&lab, 3, 2)?;
    while_used(&cluster, WEB, |users| {
        let before = workers_containers(&cluster)?;
        let both = ["s1", "s2"];
        for name in both {
            users.avoid(name);
            cluster.power_off(name)?;
        }
        phases.phase("s1 and s2 have no power: neither the KV store nor the Swarm has a quorum");
        wait::sleep("they are away", Duration::from_secs(20));
        for name in both {
            cluster.power_on(name)?;
        }
        let back = Instant::now();
        phases.phase("they start again");
        wait_healthy(&cluster, "s3")?;
        phases.phase(&format!(
            "--wait-healthy returns after {:.1} s",
            back.elapsed().as_secs_f64()
        ));
        wait_services(&cluster)?;
        phases.phase(&format!(
            "all services run after {:.1} s",
            back.elapsed().as_secs_f64()
        ));
        for (work, outcomes) in users.report() {
            eprintln!("    {work:12} {outcomes}");
        }
        users.check_writes(cluster.leader()?)?;
        let after = workers_containers(&cluster)?;
        ensure!(
            before.iter().all(|id| after.contains(id)),
            "containers on the workers were restarted: {before:?}, now {after:?}"
        );
        Ok(())
    })
}
