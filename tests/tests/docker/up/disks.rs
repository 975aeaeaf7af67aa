//! Disks that fill up: the alerts, what the cluster deletes and what it leaves alone, and a disk that is full.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use harness::alert_receivers::{Kind, Receiver};
use harness::lab::Lab;
use harness::phases::Phases;
use harness::place::Place;
use harness::process::{self, Process};
use harness::{Cluster, Node};
use serde_json::{Value, json};
use swarmer_launcher::Settings;

use super::{BASE, Project, is_possible, push, set_up, sh, until};
use crate::cluster::alerts::{alert, receives};

/// A user's image in the repository of the builds, with a tag that looks like that of a build.
const PUSHED: &str = "registry.service.dev.test:5000/daily/web:0123456789abcdef0123";
const RELEASES: usize = 6;
/// The history of a stack on a server with a low disk.
const SHORT_HISTORY: usize = 5;

/// Builds and deploys a release with a new layer of 1 MB.
pub(crate) fn release(project: &Project<'_>, node: &str) -> Result<()> {
    let web = json!({
        "build": { "context": "./app", "network": "none" },
        "command": ["sleep", "1000"],
        "stop_signal": "SIGKILL",
        "deploy": {
            "update_config": { "monitor": "1s" },
            "placement": { "constraints": [format!("node.hostname == {node}")] },
        },
    });
    let compose = json!({ "services": { "web": web } });
    project.write("compose.yaml", &compose.to_string())?;
    let dockerfile = format!("FROM {BASE}\nCOPY bundle /bundle\n");
    project.write("app/Dockerfile", &dockerfile)?;
    let bundle = "head -c 1000000 /dev/urandom >app/bundle";
    process::run(project.program("sh").args(["-c", bundle]))?;
    process::run(&mut project.command(&["up"])?).map(drop)
}

fn json_of(project: &Project<'_>, words: &[&str]) -> Result<Value> {
    let text = process::run(project.command(words)?.arg("--json"))?;
    Ok(serde_json::from_str(&text)?)
}

/// The images in the repository of the builds.
pub(crate) fn stored_images(project: &Project<'_>) -> Result<Vec<Value>> {
    let images = json_of(project, &["registry", "tags", "daily/web"])?;
    images.as_array().cloned().context("not a list of images")
}

/// The number of releases in a node's images and build cache.
pub(crate) fn layers(node: &Node) -> Result<usize> {
    let find = "find /var/lib/docker /var/lib/containerd -name merged -prune -o -name bundle -type f -print 2>/dev/null";
    Ok(sh(node, &format!("{find} | wc -l"))?.trim().parse()?)
}

/// The IDs of the layers in a node's build cache.
fn cached_layers(node: &Node) -> Result<BTreeSet<String>> {
    let usage = sh(
        node,
        "curl -sS --unix-socket /run/docker.sock http://docker/system/df",
    )?;
    let usage: Value = serde_json::from_str(&usage)?;
    let records = usage["BuildCache"].as_array().into_iter().flatten();
    let layers = records.filter(|record| record["Type"] == "regular");
    Ok(layers.map(|layer| layer["ID"].to_string()).collect())
}

/// The findings of this kind, as the operator's node sees them.
fn findings(project: &Project<'_>, code: &str) -> Result<Vec<Value>> {
    let status = json_of(project, &["status"])?;
    let all = status["findings"].as_array().into_iter().flatten();
    Ok(all
        .filter(|finding| finding["code"] == code)
        .cloned()
        .collect())
}

/// Other data takes all of the directory's disk but `mib` MiB.
fn fill(node: &Node, directory: &str, mib: u64) -> Result<()> {
    let size = format!("$(($(df -m --output=avail . | tail -1) - {mib}))M");
    let script = format!("cd {directory}; fallocate -l {size} $(mktemp filler.XXXX)");
    sh(node, &script).map(drop)
}

/// Each engine has a disk of 16 GiB. The server's data directory and its registry share one of 2 GiB. The worker's
/// engine has no log limit.
fn start() -> Result<Cluster> {
    let lab = Arc::new(Lab::new()?.with_disks(|_| "ext4"));
    let plan = Cluster::of(1).workers(1).in_lab(&lab).docker().registry();
    let cluster = plan.with("timing: { cleanup: 20s }").prepare()?;
    let server = cluster.node("s1");
    let disk =
        "cd /var/lib; truncate -s 2G small; mkfs.ext4 -q -m 0 small; mount -o loop small swarmer";
    sh(server, disk)?;
    let registry = Settings::filesystem(Path::new("/var/lib/swarmer/registry"));
    server.reconfigure(|settings| settings.registry = Some(registry));
    cluster.engine("w1").kill()?;
    sh(cluster.node("w1"), "rm /etc/docker/daemon.json")?;
    cluster.engine("w1").resume()?;
    cluster.start_all()?;
    cluster.wait_serving()?;
    set_up(&cluster)?;
    Ok(cluster)
}

#[test]
fn i5_i6_filling_disks_are_reported_and_cleaned_and_a_full_one_stops_no_agent() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let phases = Phases::of("disks fill up");
    let cluster = &start()?;
    let server = cluster.node("s1");
    let worker = cluster.node("w1");
    let Place::Machine(machine) = server.place() else {
        bail!("s1 is not on a machine of a lab");
    };
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let target = &machine.inside(|| Receiver::start_at(Kind::Webhook, address))?;
    alert(cluster, &["add", "ops", &target.url()])?;
    let project = &Project::new(cluster, "daily")?;

    phases.phase("a user builds and pushes images, and releases are deployed");
    project.docker("swarm update --task-history-limit 1")?;
    push(cluster, PUSHED, "", "")?;
    let build = format!(
        "cd $(mktemp -d); echo mine >own; printf 'FROM {BASE}\\nCOPY own /own' >Dockerfile; DOCKER_BUILDKIT=1 docker build -q"
    );
    sh(server, &format!("{build} -t cached .; docker rmi cached"))?;
    let users_cache = cached_layers(server)?;
    ensure!(!users_cache.is_empty(), "the user's build left no cache");
    (0..RELEASES).try_for_each(|_| release(project, "w1"))?;
    ensure!(stored_images(project)?.len() == RELEASES + 1);
    ensure!(layers(worker)? == RELEASES, "the history needs them all");
    let unlimited = findings(project, "logs_unlimited")?;
    let problem = "has no size limit for container logs on w1";
    ensure!(unlimited.iter().any(|one| one["problem"] == problem));

    phases.phase("the disks fill: caches and old deploys go, and the default target hears of it");
    fill(server, "/var/lib/swarmer", 650)?;
    fill(server, "/var/lib/docker", 3000)?;
    fill(worker, "/var/lib/docker", 3000)?;
    check_cleanup(project, &users_cache)?;
    check_alerts(cluster, target)?;
    project.run("status --wait-healthy --timeout 1m")?;
    project.run(&format!(
        "stack rollback daily {} --yes",
        RELEASES - SHORT_HISTORY + 1
    ))?;

    phases.phase("a program takes all space, and whatever becomes free");
    check_full_disk(project, target)
}

fn check_cleanup(project: &Project<'_>, users_cache: &BTreeSet<String>) -> Result<()> {
    let cluster = project.cluster;
    let server = cluster.node("s1");
    let worker = cluster.node("w1");
    // The containerd image store keeps two copies of each layer that the engine has built.
    let store = sh(server, "docker info -f '{{.DriverStatus}}'")?;
    let copies = 1 + usize::from(store.contains("io.containerd.snapshotter"));
    // Each engine keeps the service's image, and that of `docker service rollback`.
    until(cluster, "only what is needed is left", || {
        let left = (
            stored_images(project)?.len(),
            layers(server)?,
            layers(worker)?,
        );
        ensure!(
            left == (SHORT_HISTORY + 1, 2 * copies, 2),
            "{left:?} are left"
        );
        Ok(())
    })?;
    let tag = PUSHED.rsplit(':').next().unwrap_or_default();
    ensure!(stored_images(project)?.iter().any(|one| one["tag"] == tag));
    project.docker(&format!("image inspect {PUSHED} {BASE}"))?;
    let cache = cached_layers(server)?;
    ensure!(users_cache.is_subset(&cache), "the user's cache is gone");
    Ok(())
}

fn check_alerts(cluster: &Cluster, target: &Receiver) -> Result<()> {
    for (node, expected) in [
        ("s1", "images in the registry"),
        ("w1", "on its disk for /var/lib/docker"),
    ] {
        let message = receives(cluster, target, "firing", &format!("{node} has "))?.json;
        eprintln!("{message:#}");
        ensure!(message["code"] == "node_disk_filling", "{message}");
        let text = message.to_string();
        ensure!(
            text.contains(expected) && text.contains("other files"),
            "{text}"
        );
    }
    Ok(())
}

fn check_full_disk(project: &Project<'_>, target: &Receiver) -> Result<()> {
    let cluster = project.cluster;
    let server = project.cluster.node("s1");
    fill(server, "/var/lib/swarmer", 2)?;
    let mut command = server.command("sh");
    command.args([
        "-c",
        "while sleep 0.05; do cat /dev/zero >>/var/lib/swarmer/filler.rest; done",
    ]);
    let mut writer = Process::spawn("writer", command, &cluster.folder().join("writer.log"))?;
    let is_reported = || {
        ensure!(
            !findings(project, "node_disk_full")?.is_empty(),
            "no finding"
        );
        Ok(())
    };
    until(
        cluster,
        "the worker's status names the full disk",
        is_reported,
    )?;
    for number in 0..30 {
        server.kv_put(&format!("full/{number}"), vec![b'x'; 100_000])?;
    }
    server.kill()?;
    server.start()?;
    cluster.wait_serving()?;
    ensure!(server.kv_get("full/29")?.is_some(), "a write is lost");
    until(
        cluster,
        "the restarted agent names the full disk",
        is_reported,
    )?;
    until(cluster, "an alert names the full disk", || {
        let all = target.received();
        ensure!(all.iter().any(|one| one.json["code"] == "node_disk_full"));
        Ok(())
    })?;
    let reserve = || {
        Ok::<u64, anyhow::Error>(
            sh(server, "stat -c %s /var/lib/swarmer/swarmer.reserve")?
                .trim()
                .parse()?,
        )
    };
    let left = reserve()?;
    eprintln!("    {} KiB of the reserve are left", left >> 10);

    writer.kill_group()?;
    sh(
        server,
        "rm /var/lib/swarmer/filler.* /var/lib/docker/filler.*",
    )?;
    project.run("status --wait-healthy --timeout 2m")?;
    until(cluster, "the reserve is refilled", || {
        ensure!(reserve()? > left);
        Ok(())
    })?;
    release(project, "w1")
}
