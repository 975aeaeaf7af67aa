//! A pin belongs to the cluster, whatever a Compose file or a plain Docker command says.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::phases::Phases;
use harness::{Cluster, wait};

use super::{
    PRUNE_VOLUMES, docker, is_possible, is_refused, sh, start, status_says, swarmer, until,
};

const PIN: &str = "node.labels.volume.app_db == here";
const COMPOSE: &str = r#"
services:
  db:
    image: busybox:test
    command: [sh, -c, "echo start >> /data/rows; sleep 86400"]
    stop_grace_period: 0s
    volumes: [db:/data]
    deploy:
      endpoint_mode: dnsrr
      update_config: { monitor: 1s }
      placement:
        constraints: [node.role == worker]
volumes: { db: {} }
"#;

fn has_pin(cluster: &Cluster) -> Result<bool> {
    let inspect = "service inspect app_db --format {{.Spec.TaskTemplate.Placement}}";
    Ok(docker(cluster, inspect)?.contains(PIN))
}

/// Waits until the database runs on w1, and has started there so often.
fn has_started(cluster: &Cluster, times: usize) -> Result<()> {
    until(cluster, "the database runs on its data", || {
        let rows = sh(
            cluster,
            "w1",
            "docker exec $(docker ps -qf name=app_db) cat /data/rows",
        )?;
        ensure!(rows.lines().count() == times, "{rows}");
        Ok(())
    })
}

fn deploy_with_docker(cluster: &Cluster, file: &Path, stack: &str) -> Result<()> {
    let file = file.display();
    let deploy = format!("stack deploy --resolve-image never -c {file} {stack}");
    docker(cluster, &deploy).map(drop)
}

/// Only w1 has the image. Of its three `VOLUME`s, one gets data, one stays empty, and the file replaces one.
fn keeps_data_outside_named_volumes(cluster: &Cluster) -> Result<()> {
    let commit = "docker commit -c 'VOLUME /rows /empty /data' $(docker create busybox:test true) declares:test";
    sh(cluster, "w1", &format!("{commit}; mkdir /var/lib/files"))?;
    let compose = COMPOSE
        .replace("busybox:test", "declares:test")
        .replace("/data/rows", "/rows/first")
        .replace("db:/data", "db:/data, /var/lib/files:/files");
    let file = cluster.folder().join("loose.yml");
    fs::write(&file, &compose)?;
    deploy_with_docker(cluster, &file, "loose")?;
    let status = status_says(cluster, "loose_db has data in /rows.")?;
    ensure!(!status.contains("/empty"), "{status}");
    fs::write(&file, compose.replace("86400", "86401"))?;
    let deploy = format!("deploy {}", file.display());
    is_refused(cluster, &deploy, "anonymous_data_lost")?;
    swarmer(cluster, &format!("{deploy} --accept anonymous_data_lost"))?;
    let spec = docker(
        cluster,
        "service inspect loose_db --format {{.Spec.TaskTemplate.Placement}}",
    )?;
    for constraint in [
        "volume.loose_db.rows ==",
        "node.labels.swarmer.machine.w1 ==",
    ] {
        ensure!(spec.contains(constraint), "{spec}");
    }
    let plan = swarmer(cluster, &format!("{deploy} --dry-run"))?;
    ensure!(
        !plan.contains("constraints") && !plan.contains("volumes:"),
        "{plan}"
    );
    Ok(())
}

fn wait_for_placeholder(cluster: &Cluster, exists: bool) -> Result<()> {
    let names = "docker ps -a -f volume=app_db -f status=created --format {{.Names}}";
    until(cluster, "the placeholder follows the pin", || {
        let names = sh(cluster, "w1", names)?;
        ensure!(names.contains("placeholder-app_db") == exists, "{names}");
        Ok(())
    })
}

fn survives_a_prune_without_services(cluster: &Cluster) -> Result<()> {
    docker(cluster, "service rm app_db")?;
    until(cluster, "the volume has no service", || {
        let listed: serde_json::Value =
            serde_json::from_str(&swarmer(cluster, "volume ls --json")?)?;
        ensure!(listed[0]["services"] == serde_json::json!([]), "{listed}");
        Ok(())
    })?;
    // The node asks for the volume's verdict every 3 s.
    wait::holds_for("the volume exists", Duration::from_secs(8), || {
        sh(
            cluster,
            "w1",
            &format!("{PRUNE_VOLUMES}; docker volume inspect app_db"),
        )
        .map(drop)
    })?;
    swarmer(cluster, "volume forget app_db --yes")?;
    wait_for_placeholder(cluster, false)
}

fn stops_a_renamed_stack(cluster: &Cluster) -> Result<()> {
    let file = cluster.folder().join("renamed.yml");
    fs::write(&file, COMPOSE.replace("node.role == worker", PIN))?;
    deploy_with_docker(cluster, &file, "new")?;
    let status = status_says(cluster, "swarmer-volumes/new_db/aside-")?;
    ensure!(status.contains("is not mounted by new_db"), "{status}");
    let running = sh(cluster, "w1", "docker ps --format {{.Names}}")?;
    ensure!(
        running.contains("app_db") && !running.contains("new_db"),
        "{running}"
    );
    docker(cluster, "service rm new_db").map(drop)
}

fn restores_a_dropped_constraint(cluster: &Cluster) -> Result<()> {
    let update = |change: &str| {
        sh(
            cluster,
            "s1",
            &format!("docker service update -d {change} app_db"),
        )
    };
    // The leader could otherwise restore the constraint before any task has started.
    cluster.node("s1").pause()?;
    update(&format!(
        "--constraint-rm '{PIN}' --constraint-rm 'node.role == worker' --constraint-add node.role==manager"
    ))?;
    until(cluster, "the task runs on the other directory", || {
        sh(
            cluster,
            "s1",
            "grep start /var/lib/docker/volumes/app_db/_data/rows",
        )
    })?;
    cluster.node("s1").resume()?;
    let dropped = Instant::now();
    until(cluster, "the constraint is back", || {
        ensure!(has_pin(cluster)?);
        Ok(())
    })?;
    eprintln!("the constraint was back after {:?}", dropped.elapsed());
    status_says(cluster, "a task of app_db used another directory on s1")?;
    let aside = "grep old /var/lib/docker/swarmer-volumes/app_db/aside-*/rows";
    until(cluster, "the other directory is set aside", || {
        sh(cluster, "s1", aside)
    })?;
    update("--constraint-rm node.role==manager")?;
    has_started(cluster, 2)?;
    swarmer(cluster, "volume pin app_db")?;
    status_says(cluster, "health healthy")?;
    Ok(())
}

#[test]
fn v1_a_pin_survives_files_and_commands_that_lack_it() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let phases = Phases::of("a running database is pinned without a restart");
    let cluster = start(1, 1)?;
    let file = cluster.folder().join("app.yml");
    fs::write(&file, COMPOSE)?;
    let deploy = format!("deploy --detach {}", file.display());
    deploy_with_docker(&cluster, &file, "app")?;
    has_started(&cluster, 1)?;
    sh(
        &cluster,
        "s1",
        "docker run --rm -v app_db:/data busybox:test sh -c 'echo old > /data/rows'",
    )?;
    until(&cluster, "a deploy does not choose between the two", || {
        is_refused(
            &cluster,
            &format!("{deploy} --dry-run"),
            "also has data on s1",
        )
    })?;
    is_refused(&cluster, "volume pin db", "no service mounts")?;
    ensure!(swarmer(&cluster, "volume pin app_db")?.contains("pinned to w1"));
    ensure!(has_pin(&cluster)?);
    let key = swarmer(&cluster, "volume key app_db")?;
    let plan = swarmer(&cluster, &format!("{deploy} --dry-run"))?;
    ensure!(!plan.contains("constraints"), "{plan}");
    has_started(&cluster, 1)?;

    phases.phase("plain Docker drops the constraint and sends the task to another node");
    restores_a_dropped_constraint(&cluster)?;

    phases.phase("plain Docker deploys the file under another name");
    stops_a_renamed_stack(&cluster)?;

    phases.phase("it is unpinned and pinned again, and keeps its task and its key");
    wait_for_placeholder(&cluster, true)?;
    swarmer(&cluster, "volume unpin app_db --yes")?;
    wait_for_placeholder(&cluster, false)?;
    ensure!(!has_pin(&cluster)? && !docker(&cluster, "node inspect w1")?.contains("app_db"));
    swarmer(&cluster, &deploy)?;
    ensure!(has_pin(&cluster)? && swarmer(&cluster, "volume key app_db")? == key);
    has_started(&cluster, 2)?;

    phases.phase("its stack is removed, and somebody prunes the node's volumes");
    survives_a_prune_without_services(&cluster)?;

    phases.phase("a deploy takes over a service with an image's VOLUME and a host directory");
    keeps_data_outside_named_volumes(&cluster)
}
