//! The long tests that belong to [`crate::docker::volumes::moves`].

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::phases::Phases;

use crate::docker::volumes::shop::Shop;
use crate::docker::volumes::{docker, home, is_possible, is_refused, sh, start, swarmer, until};

use crate::docker::volumes::moves::labelled;

#[test]
#[ignore = "takes minutes: make soak"]
fn v1_a_revived_swarm_starts_nothing_on_an_empty_volume() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let phases =
        Phases::of("the Swarm is revived on another machine, as the node that had the label");
    let cluster = start(3, 0)?;
    let shop = Shop::deploy(&cluster, "node.platform.os == linux", "--pin")?;
    let leader = harness::swarm::leader(cluster.node("s1"))?;
    swarmer(&cluster, &format!("volume move shop_db {leader}"))?;
    shop.is_whole_on(&leader)?;
    for node in cluster.nodes().iter().filter(|node| node.name() != leader) {
        sh(
            &cluster,
            node.name(),
            "docker container prune -f; docker volume rm -f shop_db shop_log",
        )?;
    }
    docker(&cluster, "service update -d --label-add copy=now shop_db")?;
    crate::docker::swarm_recovery::wait_copied(&cluster)?;
    for node in cluster.nodes() {
        cluster.engine(node.name()).kill()?;
        sh(&cluster, node.name(), "rm -r /var/lib/docker/swarm")?;
    }
    let others = || cluster.nodes().iter().filter(|node| node.name() != leader);
    others().try_for_each(|node| cluster.engine(node.name()).power_on())?;
    cluster.node(&leader).kill()?;
    until(&cluster, "the Swarm is back, without the label", || {
        ensure!(labelled(&cluster)?.is_empty());
        Ok(())
    })?;
    phases.phase("the home is back");
    cluster.power_on(&leader)?;
    shop.is_whole_on(&leader)
}

const DATA: &str = "/var/lib/docker/volumes/data/_data";

fn runs_with_rows(cluster: &Cluster, node: &str, rows: &str) -> Result<()> {
    until(cluster, &format!("the service runs on {node}"), || {
        let tasks = docker(
            cluster,
            "service ps db -f desired-state=running --format {{.Node}}{{.CurrentState}}",
        )?;
        ensure!(tasks.starts_with(&format!("{node}Running")), "{tasks}");
        Ok(())
    })?;
    ensure!(home(cluster, "data")? == node);
    ensure!(sh(cluster, node, &format!("cat {DATA}/rows"))?.starts_with(rows));
    Ok(())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn v2_a_move_succeeds_only_if_the_task_runs_on_the_new_node() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let phases = Phases::of("the new node lacks the image, then a host path");
    let cluster = start(1, 1)?;
    let host = "/var/lib/docker/settings";
    let prepare = format!(
        "docker tag busybox:test 127.0.0.1:1/local:1; mkdir {host}; echo 'exec sleep 9999' > {host}/start
         docker volume create data; echo first > {DATA}/rows"
    );
    sh(&cluster, "w1", &prepare)?;
    let create = format!(
        "service create -d --name db --no-resolve-image --stop-grace-period 1s --restart-delay 1s --mount src=data,dst=/data \
         --mount type=bind,src={host},dst=/settings,ro --constraint node.labels.volume.data==here \
         127.0.0.1:1/local:1 sh /settings/start"
    );
    docker(&cluster, &create)?;
    let runs_on = |node, rows| runs_with_rows(&cluster, node, rows);
    runs_on("w1", "first")?;
    is_refused(
        &cluster,
        "volume move data s1",
        "s1 does not have the image",
    )?;
    sh(
        &cluster,
        "s1",
        "docker tag busybox:test 127.0.0.1:1/local:1",
    )?;
    is_refused(&cluster, "volume move data s1", "does not exist on node s1")?;

    phases.phase("the task fails there without writing, and the volume moves back");
    sh(
        &cluster,
        "s1",
        &format!("mkdir {host}; echo 'exit 3' > {host}/start"),
    )?;
    is_refused(&cluster, "volume move data s1", "the volume was moved back")?;
    runs_on("w1", "first")?;
    sh(&cluster, "s1", &format!("test ! -e {DATA}"))?;
    is_refused(&cluster, "volume move data", "the volume was moved back")?;
    runs_on("w1", "first")?;

    phases.phase("the task writes before it fails, and the volume stays");
    sh(
        &cluster,
        "s1",
        &format!("echo 'echo second >> /data/rows; exit 3' > {host}/start"),
    )?;
    is_refused(&cluster, "volume move data s1", "The volume stays there")?;
    sh(
        &cluster,
        "s1",
        &format!("echo 'exec sleep 9999' > {host}/start"),
    )?;
    runs_on("s1", "first\nsecond")?;
    swarmer(&cluster, "volume move data w1")?;
    runs_on("w1", "first\nsecond")
}
