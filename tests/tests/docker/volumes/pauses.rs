//! The pause for a backup does not hurt the service.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::phases::Phases;
use harness::process::Process;
use harness::{Cluster, wait};

use super::{SETTLES_WITHIN, about, docker, is_possible, is_refused, sh, start, swarmer, until};

pub(crate) const DATA: &str = "/var/lib/docker/volumes/data/_data";

/// Starts the service `db` on `w1`, with the pinned volume `data` and without scheduled backups.
pub(crate) fn start_service(cluster: &Cluster, flags: &str) -> Result<()> {
    docker(
        cluster,
        &format!(
            "service create -d --name db --no-resolve-image --stop-signal KILL --restart-delay 1s --mount src=data,dst=/data \
             --constraint node.labels.volume.data==here --constraint node.hostname==w1 {flags} busybox:test sleep 9999"
        ),
    )?;
    until(cluster, "the service runs", || container(cluster))?;
    swarmer(cluster, "volume backup data --every off").map(drop)
}

fn container(cluster: &Cluster) -> Result<String> {
    let id = sh(
        cluster,
        "w1",
        "docker ps -q -f volume=data -f status=running",
    )?;
    ensure!(!id.trim().is_empty(), "no container is running");
    Ok(id.trim().to_owned())
}

/// Returns for how many milliseconds the containers were paused.
pub(crate) fn back_up(cluster: &Cluster) -> Result<u64> {
    swarmer(cluster, "volume backup data")?;
    about(cluster, "data")?["newest"]["paused"]
        .as_u64()
        .context("there is no backup")
}

pub(crate) fn in_background(cluster: &Cluster, name: &str, script: &str) -> Result<Process> {
    let mut command = cluster.node("w1").command("sh");
    command.args(["-c", script]);
    Process::spawn(name, command, &cluster.folder().join(format!("{name}.log")))
}

#[test]
fn a_pause_happens_only_when_needed_and_does_no_harm() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let phases = Phases::of("an unchanged volume is backed up without a pause");
    let cluster = start(1, 1)?;
    // The check is one word, because flags are split at white space.
    start_service(
        &cluster,
        "--health-cmd cd${IFS}/data/up --health-interval 500ms --health-retries 20",
    )?;
    sh(&cluster, "w1", &format!("mkdir {DATA}/up"))?;
    let first = container(&cluster)?;
    wait::sleep(
        "timestamps are trusted after a second",
        Duration::from_millis(1200),
    );
    back_up(&cluster)?;
    let count =
        format!("docker events --since 10m --until 0s -f container={first} -f event=pause | wc -l");
    ensure!(sh(&cluster, "w1", &count)?.trim() == "0");

    phases.phase("the container hangs just before a pause, and is replaced");
    let busy = format!("cd {DATA}; fallocate -l 128M big; while :; do touch big; sleep 0.05; done");
    let _writer = in_background(&cluster, "writer", &busy)?;
    sh(&cluster, "w1", &format!("rmdir {DATA}/up"))?;
    back_up(&cluster)?;
    ensure!(sh(&cluster, "w1", &count)?.trim() == "1");
    until(&cluster, "the container is replaced", || {
        ensure!(container(&cluster)? != first);
        Ok(())
    })?;
    ensure!(
        cluster
            .node("w1")
            .log()
            .contains("since a backup paused it")
    );
    sh(&cluster, "w1", &format!("mkdir {DATA}/up"))?;

    phases.phase("the agent is stopped during a pause");
    let agent = cluster.node("w1").pid()?;
    let stop = format!("docker events --since 1s -f event=pause | (read one; kill {agent})");
    let _stopper = in_background(&cluster, "stopper", &stop)?;
    is_refused(&cluster, "volume backup data", "w1: ")?;
    ensure!(cluster.node("w1").exit(SETTLES_WITHIN)?.success());
    container(&cluster).map(drop)
}
