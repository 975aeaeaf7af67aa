//! The data of services: pinned, moved, copied, lost and restored.

mod adoption;
mod backups;
pub(crate) mod moves;
mod new_node;
pub(crate) mod offsite;
pub(crate) mod pauses;
mod pins;
pub(crate) mod postgres;
pub(crate) mod shop;
mod unpinned;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::process::{output, printed, run};
use harness::{Cluster, Node, swarm, wait};
use serde_json::Value;

/// For engines to start, join and run tasks, on two busy cores.
pub(crate) const SETTLES_WITHIN: Duration = Duration::from_secs(180);
/// Engines before version 23 have no `--all`, and prune named volumes without it.
pub(crate) const PRUNE_VOLUMES: &str = "docker volume prune -af || docker volume prune -f";

pub(crate) fn is_possible(more: &[Need]) -> bool {
    let own = ["restic", "mkfs.xfs", "mkfs.ext4"].map(Need::Program);
    let disks = [Need::File("/dev/loop-control")];
    needs::met(&[lab::ENGINE_NEEDS, &own, &disks, more].concat())
}

/// Docker's disks are ext4, but for those of `s2` and `w2`, which are XFS.
pub(crate) fn start(servers: usize, workers: usize) -> Result<Cluster> {
    let lab =
        Arc::new(Lab::new()?.with_disks(|name| if name.ends_with('2') { "xfs" } else { "ext4" }));
    let cluster = Cluster::of(servers)
        .workers(workers)
        .in_lab(&lab)
        .docker()
        .registry()
        .start()?;
    wait_whole(&cluster)?;
    for node in cluster.nodes() {
        cluster.engine(node.name()).import_busybox("busybox:test")?;
    }
    Ok(cluster)
}

pub(crate) fn wait_whole(cluster: &Cluster) -> Result<()> {
    until(cluster, "all engines take tasks", || {
        swarm::has_managers(server(cluster)?, cluster.servers().count())?;
        let nodes = docker(cluster, "node ls --format {{.Status}}{{.Availability}}")?;
        ensure!(
            nodes.matches("ReadyActive").count() == cluster.nodes().len(),
            "{nodes}"
        );
        Ok(())
    })
}

pub(crate) fn until<T>(
    cluster: &Cluster,
    fact: &str,
    mut look: impl FnMut() -> Result<T>,
) -> Result<T> {
    cluster.wait(fact, SETTLES_WITHIN, || {
        look().inspect_err(|_| wait::briefly(Duration::from_millis(300)))
    })
}

pub(crate) fn server(cluster: &Cluster) -> Result<&Node> {
    cluster
        .servers()
        .find(|node| node.is_running())
        .context("no server runs")
}

pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

pub(crate) fn docker(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.engine(server(cluster)?.name()).docker(&words(line))
}

pub(crate) fn swarmer(cluster: &Cluster, line: &str) -> Result<String> {
    let output = run(&mut server(cluster)?.swarmer_as_root(&words(line))?)?;
    eprint!("$ swarmer {line}\n{output}");
    Ok(output)
}

pub(crate) fn is_refused(cluster: &Cluster, line: &str, why: &str) -> Result<()> {
    let ended = output(&mut server(cluster)?.swarmer_as_root(&words(line))?)?;
    let text = printed(&ended);
    eprint!("$ swarmer {line}\n{text}");
    ensure!(
        ended.status.code() == Some(1) && text.contains(why),
        "{line}: {text}"
    );
    Ok(())
}

pub(crate) fn sh(cluster: &Cluster, node: &str, script: &str) -> Result<String> {
    run(cluster.node(node).command("sh").args(["-ec", script]))
}

pub(crate) fn about(cluster: &Cluster, volume: &str) -> Result<Value> {
    let listed = run(&mut server(cluster)?.swarmer_as_root(&["volume", "ls", volume, "--json"])?)?;
    Ok(serde_json::from_str(&listed)?)
}

pub(crate) fn home(cluster: &Cluster, volume: &str) -> Result<String> {
    Ok(about(cluster, volume)?["home"]
        .as_str()
        .context("no home")?
        .to_owned())
}

/// Waits until `swarmer status` has `wanted`, and returns what it says.
pub(crate) fn status_says(cluster: &Cluster, wanted: &str) -> Result<String> {
    until(cluster, &format!("status says {wanted:?}"), || {
        let text = printed(&output(
            &mut server(cluster)?.swarmer_as_root(&["status"])?,
        )?);
        ensure!(words(&text).join(" ").contains(wanted), "{text}");
        Ok(text)
    })
}

pub(crate) fn leave(cluster: &Cluster, node: &str) -> Result<String> {
    run(&mut cluster.node(node).swarmer_as_root(&["leave", "--yes"])?)
}

/// restic outside of the cluster, with nothing but a token, the CA and the volume's key.
pub(crate) fn plain_restic(
    cluster: &Cluster,
    volume: &str,
    token: &str,
) -> Result<std::process::Command> {
    let server = server(cluster)?;
    let ca = cluster.folder().join("ca.pem");
    let answer: Value = server.http_get("/v1/swarmer/ca")?.json()?;
    std::fs::write(&ca, answer["Certificate"].as_str().context("no CA")?)?;
    let key = run(&mut server.swarmer_as_root(&["volume", "key", volume])?)?;
    let address = format!(
        "rest:https://any:{token}@{}:5000/restic/{volume}",
        server.address()
    );
    let mut restic = cluster.net().command("restic");
    restic
        .env("RESTIC_PASSWORD", key.trim())
        .env("NO_PROXY", "*");
    restic
        .args(["--no-cache", "--no-lock", "-r", &address, "--cacert"])
        .arg(ca);
    Ok(restic)
}
