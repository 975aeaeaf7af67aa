//! What a surviving server offers without a leader, and what it reports as lost after a recovery. These checks share
//! the cluster of `lost_quorum`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::process::{output, printed, run};
use harness::{Cluster, speed, swarm, wait};
use serde_json::Value;

const REGISTRY: &str = "registry.service.dev.test:5000";
const VOLUME: &str = "ledger_db";
const SETTLES_WITHIN: Duration = Duration::from_secs(180);
/// A linearizable read waits 7 s for a leader.
const AT_ONCE: Duration = Duration::from_secs(5);
/// The size of the random data in the second image and the second backup. All other blobs are much smaller.
const RANDOM_BYTES: u64 = 300_000;
const COMPOSE: &str = r#"
services:
  db:
    image: busybox:test
    command: [sh, -c, "trap exit TERM; sleep 86400 & wait"]
    volumes: [db:/data]
    deploy:
      update_config: { monitor: 1s }
      placement:
        constraints: [node.labels.volume.ledger_db == here]
volumes: { db: {} }
"#;

/// Runs a command as root on s1, and returns its standard output and standard error.
fn swarmer(cluster: &Cluster, line: &str) -> Result<(String, String)> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let ended = output(&mut cluster.node("s1").swarmer_as_root(&words)?)?;
    ensure!(
        ended.status.success(),
        "swarmer {line}: {}",
        printed(&ended)
    );
    Ok((
        String::from_utf8(ended.stdout)?,
        String::from_utf8(ended.stderr)?,
    ))
}

fn until<T>(cluster: &Cluster, fact: &str, mut look: impl FnMut() -> Result<T>) -> Result<T> {
    cluster.wait(fact, SETTLES_WITHIN, || {
        look().inspect_err(|_| wait::briefly(Duration::from_millis(250)))
    })
}

/// Waits until `swarmer status` prints `wanted`, and returns its output without line breaks.
fn status_with(cluster: &Cluster, wanted: &str) -> Result<String> {
    until(cluster, &format!("status prints {wanted:?}"), || {
        let text = printed(&output(
            &mut cluster.node("s1").swarmer_as_root(&["status"])?,
        )?);
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(text.contains(wanted), "{text}");
        Ok(text)
    })
}

fn details(cluster: &Cluster) -> Result<Value> {
    Ok(serde_json::from_str(
        &swarmer(cluster, &format!("volume ls {VOLUME} --json"))?.0,
    )?)
}

fn sh(cluster: &Cluster, node: &str, script: &str) -> Result<String> {
    run(cluster.node(node).command("sh").args(["-ec", script]))
}

/// Runs a script in the volume's directory on its node.
fn in_volume(cluster: &Cluster, script: &str) -> Result<String> {
    let details = details(cluster)?;
    let home = details["home"].as_str().context("the volume has no node")?;
    let enter = format!("cd $(docker volume inspect -f '{{{{.Mountpoint}}}}' {VOLUME})");
    sh(cluster, home, &format!("{enter}; {script}"))
}

fn push(cluster: &Cluster, image: &str, bytes: u64) -> Result<()> {
    let script = format!(
        "cd $(mktemp -d); head -c {bytes} /dev/urandom >data; tar -c data | docker import - {REGISTRY}/{image}; docker push {REGISTRY}/{image}"
    );
    sh(cluster, "w1", &script).map(drop)
}

/// The registry's blobs below `directory` that hold the random data.
fn random_blobs(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let found = entries.flat_map(|entry| match (entry.path(), entry.metadata()) {
        (path, Ok(about)) if about.is_dir() => random_blobs(&path),
        (path, Ok(about)) if (RANDOM_BYTES..RANDOM_BYTES + 20_000).contains(&about.len()) => {
            vec![path]
        }
        _ => Vec::new(),
    });
    found.collect()
}

/// Pushes two images, and makes two backups of a volume on s2.
pub(super) fn prepare(cluster: &Cluster) -> Result<()> {
    until(cluster, "all servers manage the Swarm", || {
        swarm::has_managers(cluster.node("s1"), 3)
    })?;
    for node in cluster.nodes() {
        cluster.engine(node.name()).import_busybox("busybox:test")?;
    }
    let file = cluster.folder().join("ledger.yml");
    fs::write(&file, COMPOSE)?;
    swarmer(cluster, &format!("deploy {} --timeout 3m", file.display()))?;
    swarmer(cluster, &format!("volume move {VOLUME} s2"))?;
    swarmer(cluster, "kv put ledger/price 42")?;
    push(cluster, "ledger:kept", 1000)?;
    in_volume(cluster, "echo first >rows")?;
    swarmer(cluster, &format!("volume backup {VOLUME} --every 1h"))?;
    push(cluster, "ledger:lost", RANDOM_BYTES)?;
    in_volume(
        cluster,
        &format!("echo second >rows; head -c {RANDOM_BYTES} /dev/urandom >random"),
    )?;
    swarmer(cluster, &format!("volume backup {VOLUME}"))?;
    let kept = details(cluster)?["copies"].as_array().map_or(0, Vec::len);
    ensure!(kept >= 2, "the first backup has expired");
    swarmer(cluster, "status --wait-healthy --timeout 3m")?;
    until(cluster, "s1 has all blobs", || {
        let found = random_blobs(&cluster.node("s1").folder().join("registry"));
        ensure!(found.len() == 2, "{found:?}");
        Ok(())
    })
}

/// Runs a command that must answer at once from the local state, and returns its standard output.
fn stale(cluster: &Cluster, line: &str) -> Result<String> {
    let (took, answer) = wait::timed(|| swarmer(cluster, line));
    let (stdout, stderr) = answer?;
    ensure!(
        stderr.contains("may be outdated"),
        "swarmer {line}: {stderr}"
    );
    ensure!(took < AT_ONCE, "swarmer {line} took {took:?}");
    Ok(stdout)
}

/// Call this after s2 and s3 are lost. It restarts the agent on s1.
pub(super) fn before(cluster: &Cluster) -> Result<()> {
    let survivor = cluster.node("s1");
    survivor.kill()?;
    survivor.start()?;
    status_with(cluster, "`swarmer recover`")?;
    until(cluster, "s1 has read its log", || details(cluster))?;

    let key = stale(cluster, &format!("volume key {VOLUME}"))?;
    ensure!(stale(cluster, "volume ls")?.contains(VOLUME));
    ensure!(stale(cluster, "kv export --stale ledger/")?.contains("NDI="));
    let snapshot = cluster.folder().join("survivor.snap");
    let saved = stale(
        cluster,
        &format!("snapshot save --stale {}", snapshot.display()),
    )?;
    ensure!(
        saved.contains("checksums verified") && !saved.contains(" 0 keys"),
        "{saved}"
    );

    let ca = cluster.folder().join("survivor-ca.pem");
    let answer: Value = survivor.http_get("/v1/swarmer/ca")?.json()?;
    fs::write(&ca, answer["Certificate"].as_str().context("no CA")?)?;
    let token = run(survivor
        .swarmer(&["token", "derive", "operator"])?
        .env("SWARMER_TOKEN", cluster.token()))?;
    let token = token.trim();
    let repository = format!(
        "rest:https://any:{token}@{}:5000/restic/{VOLUME}",
        survivor.address()
    );
    let mut restic = survivor.command("restic");
    restic
        .env("RESTIC_PASSWORD", key.trim())
        .env("NO_PROXY", "*");
    restic
        .args(["--no-cache", "--no-lock", "-r", &repository, "--cacert"])
        .arg(ca);
    let (took, rows) = wait::timed(|| run(restic.args(["dump", "latest", "/data/rows"])));
    ensure!(rows?.trim() == "second");
    speed::limit("restic dump", took, AT_ONCE * 2)?;

    // From here on s1 looks as if it had not replicated the second image's layer and the second backup's pack.
    for blob in random_blobs(&survivor.folder().join("registry")) {
        fs::remove_file(blob)?;
    }
    Ok(())
}

/// Call this with the output of `swarmer recover`, before another server joins.
pub(super) fn after(cluster: &Cluster, output: &str) -> Result<()> {
    let details = details(cluster)?;
    let backups = details["copies"].as_array().context("no backups")?;
    let first = backups
        .iter()
        .nth_back(1)
        .and_then(|backup| backup["snapshot"].as_str()?.get(..8));
    let command = format!(
        "swarmer volume restore {VOLUME} --backup {}",
        first.context("no backup")?
    );
    ensure!(output.contains(&command), "{output}\n{details}");
    ensure!(
        output.contains("ledger:lost") && !output.contains("ledger:kept"),
        "{output}"
    );

    status_with(cluster, "on only one server")?;
    let status = status_with(cluster, "No server has all layers of ledger:lost.")?;
    ensure!(!status.contains("does not have all images"), "{status}");
    push(cluster, "ledger:new", 1000)?;
    sh(
        cluster,
        "w1",
        &format!("docker push {REGISTRY}/ledger:lost"),
    )?;
    sh(
        cluster,
        "s1",
        &format!("docker pull {REGISTRY}/ledger:lost; docker pull {REGISTRY}/ledger:kept"),
    )
    .map(drop)
}

/// Call this when the Swarm works again. The default backup must be the complete one.
pub(super) fn after_swarm(cluster: &Cluster) -> Result<()> {
    swarmer(cluster, &format!("volume restore {VOLUME} --yes"))?;
    ensure!(in_volume(cluster, "cat rows")?.trim() == "first");
    swarmer(cluster, &format!("volume backup {VOLUME}")).map(drop)
}
