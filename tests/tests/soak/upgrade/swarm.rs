//! A rolling upgrade without faults, from the previous release, of a cluster with Docker Engines.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::lab::{self, Docker, Lab};
use harness::needs;
use harness::phases::Phases;
use harness::{Cluster, binary, process, swarm, wait};

use crate::docker::upgrade::{Cloud, SETTLES_WITHIN};

/// The name marks the service as a run of a scheduled job.
const RUN: &str = "report-run-0123456789ab";

/// Three servers and a worker with this host's Docker Engine.
pub(super) fn old_swarm(lab: &Arc<Lab>, program: Option<&Path>) -> Result<Cluster> {
    for name in ["s1", "s2", "s3", "w1"] {
        lab.engine(name, Docker::Host)?;
    }
    let cluster = Cluster::of(3).workers(1).in_lab(lab).docker().prepare()?;
    cluster.run_with(program);
    cluster.start_all()?;
    swarm::start_web(&cluster, "--replicas 1", SETTLES_WITHIN)?;
    cluster.wait("the service runs", SETTLES_WITHIN, || {
        ensure!(running(&cluster)? == 1);
        Ok(())
    })?;
    let healthy = [
        "status",
        "--wait-healthy",
        "--nodes",
        "4",
        "--timeout",
        "2m",
    ];
    process::run(&mut cluster.swarmer("s1", &healthy)?)?;
    Ok(cluster)
}

/// How many tasks of the only service run, according to a manager that answers.
fn running(cluster: &Cluster) -> Result<u64> {
    let mut servers = cluster.servers();
    let services = servers.find_map(|server| swarm::services(server).ok());
    let mut services = services.context("no manager answers")?;
    services.retain(|service| service.name != RUN);
    ensure!(services.len() == 1, "{services:?}");
    Ok(services[0].running)
}

fn start_run(cluster: &Cluster) -> Result<()> {
    let create = format!(
        "service create -d --no-resolve-image --name {RUN} --restart-condition none --constraint node.role==worker busybox:test sleep 3600"
    );
    cluster
        .engine("s1")
        .docker(&Vec::from_iter(create.split(' ')))?;
    cluster.wait("the run has started", SETTLES_WITHIN, || has_run(cluster))
}

fn has_run(cluster: &Cluster) -> Result<()> {
    let containers = cluster.engine("w1").docker(&["ps"])?;
    ensure!(containers.contains(RUN), "{containers}");
    Ok(())
}

/// Removes the run's service, as the cluster does after a run, once the upgrade has waited for it.
fn finish_run(cluster: &Cluster, output: &dyn Fn() -> String) -> Result<()> {
    let is_waiting = || {
        ensure!(
            output().trim_end().ends_with(&format!("{RUN} to finish")),
            "{}",
            output()
        );
        has_run(cluster)
    };
    wait::until("the upgrade waits for the run", SETTLES_WITHIN, is_waiting)?;
    wait::holds_for("the upgrade waits", Duration::from_secs(3), is_waiting)?;
    cluster
        .engine("s1")
        .docker(&["service", "rm", RUN])
        .map(drop)
}

#[test]
#[ignore = "make release-check"]
fn a_swarm_is_rolled_and_its_service_stays() -> Result<()> {
    let needed = [lab::ENGINE_NEEDS, &[lab::IMAGE_ENGINE]].concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let phases = Phases::of("a Swarm is rolled, and a service of one instance is never without it");
    let lab = Arc::new(Lab::new()?);
    let cluster = old_swarm(&lab, Some(&binary::previous_release()?))?;
    let cloud = Cloud::of(&cluster, Some(&lab))?;
    start_run(&cluster)?;
    let over = AtomicBool::new(false);
    let begun = Instant::now();
    let (rolled, without) = thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            let mut without = Vec::new();
            while !over.load(Ordering::Relaxed) {
                // Nobody knows while the Swarm elects a leader.
                if running(&cluster).is_ok_and(|running| running == 0) {
                    without.push(begun.elapsed());
                }
                wait::briefly(Duration::from_millis(200));
            }
            without
        });
        let rolled = cloud.roll(None, &[], |_, output| finish_run(&cluster, output));
        over.store(true, Ordering::Relaxed);
        (rolled, watcher.join().expect("no panic"))
    });
    let (code, output) = rolled?;
    eprintln!("{output}");
    ensure!(code == Some(0), "{code:?}: {output}");
    ensure!(without.is_empty(), "the service did not run at {without:?}");
    cluster.wait("the service runs once", SETTLES_WITHIN, || {
        let services = swarm::services(cluster.node("s1"))?;
        let web = &services[0];
        ensure!((web.running, web.wanted) == (1, 1), "{services:?}");
        Ok(())
    })?;
    for node in cluster.nodes() {
        let version = swarm::ask(node, "/version")?["Version"].clone();
        let version = version.as_str().unwrap_or_default();
        ensure!(version.starts_with("26."), "{}: {version}", node.name());
    }
    phases.phase("all four machines are new");
    let mut servers = cluster.servers();
    servers.try_for_each(|server| swarm::has_managers(server, 3))
}
