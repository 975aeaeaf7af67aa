//! The audit log names who changed what, on any node, and works without a quorum.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::Cluster;
use harness::phases::Phases;
use harness::process::{output, run};
use serde_json::Value;

const SOON: Duration = Duration::from_secs(30);

fn as_root(cluster: &Cluster, node: &str, arguments: &[&str]) -> Result<String> {
    run(&mut cluster.node(node).swarmer_as_root(arguments)?)
}

/// Waits until s1 lists an entry that contains `text`, and returns all such entries.
fn entries(cluster: &Cluster, kind: &str, text: &str) -> Result<Vec<Value>> {
    cluster.wait(&format!("the audit log has {text}"), SOON, || {
        let listed = as_root(cluster, "s1", &["audit", text, "--kind", kind, "--json"])?;
        let entries: Vec<Value> = serde_json::from_str(&listed)?;
        ensure!(!entries.is_empty(), "there is no such entry");
        Ok(entries)
    })
}

#[test]
fn changes_are_recorded_with_their_sender_and_without_secrets() -> Result<()> {
    let phases = Phases::of("an operator finds out who has changed the cluster");
    let cluster = Cluster::of(3).workers(1).start()?;
    let s2 = cluster.node("s2");
    let s3 = cluster.node("s3");
    let w1 = cluster.node("w1");

    phases.phase("root creates a token, and pastes it where its ID belongs");
    let token = as_root(&cluster, "s2", &["token", "create", "worker"])?;
    let token = token.lines().next().context("no token was printed")?;
    let created = &entries(&cluster, "changes", "tokens/create")?[0];
    ensure!(created["by"]["role"] == "root", "{created}");
    ensure!(
        created["node"] == "s2" && created["status"] == 200,
        "{created}"
    );
    let revoke = format!("/v1/swarmer/tokens/revoke/{token}?token=s3cret");
    ensure!(cluster.node("s1").http_put(&revoke, "")?.status == 403);
    let refused = &entries(&cluster, "refused", "tokens/revoke")?[0];
    let path = "/v1/swarmer/tokens/revoke/swarmer-worker-*";
    ensure!(
        refused["path"] == path && refused["from"].is_string(),
        "{refused}"
    );

    phases.phase("a worker reports its changes, and counts key writes");
    as_root(&cluster, "w1", &["log-level", "info"])?;
    let changed = &entries(&cluster, "changes", "log-level")?[0];
    ensure!(changed["node"] == "w1", "{changed}");
    for _ in 0..20 {
        w1.kv_put("app/password", "s3cret")?;
    }
    w1.terminate()?;
    w1.start()?;
    cluster.wait("all key writes are counted", SOON * 2, || {
        let writes = entries(&cluster, "keys", "app/password")?;
        ensure!(writes.len() == 1 && writes[0]["count"] == 20, "{writes:?}");
        Ok(())
    })?;

    phases.phase("without a quorum, a change is answered, listed and kept across a restart");
    s2.kill()?;
    s3.kill()?;
    as_root(&cluster, "s1", &["log-level", "info"])?;
    let s1 = cluster.node("s1");
    s1.terminate()?;
    s1.start()?;
    ensure!(entries(&cluster, "changes", "s1 PUT /v1/swarmer/log-level")?.len() == 1);
    s2.start()?;
    let table = cluster.wait("the entry has reached another server", SOON, || {
        let table = as_root(&cluster, "s2", &["audit", "--kind", "all"])?;
        ensure!(table.matches("log-level").count() == 2, "{table}");
        Ok(table)
    })?;
    ensure!(
        !table.contains("s3cret") && !table.contains(token),
        "{table}"
    );
    let listed = output(&mut cluster.swarmer("s2", &["audit"])?)?;
    ensure!(!listed.status.success(), "only operators may read the log");
    Ok(())
}
