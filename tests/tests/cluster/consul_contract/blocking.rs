//! Blocking queries and their indexes.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::http::Response;
use harness::{Cluster, process, speed, wait};

use super::api::{SOON, delete, index, index_of, json, meanwhile, put, worker};

/// What a busy machine may add.
const SLACK: Duration = Duration::from_millis(1500);

#[test]
fn a_query_waits_for_its_own_keys_only() -> Result<()> {
    put("/v1/kv/row8/a", "1", 200, "true")?;
    let before = index_of("/v1/kv/row8/a")?;
    let wait = Duration::from_secs(2);
    let path = format!("/v1/kv/row8/a?index={before}&wait=2s");
    let (took, answer) = meanwhile(worker(), &path, || {
        put("/v1/kv/row8/sibling", "1", 200, "true").map(drop)
    })?;
    ensure!(index(&answer)? == before, "the index grew without a change");
    ensure!(took >= wait && took < SOON, "{took:?}");
    speed::limit("a query with wait=2s", took, wait + wait / 16 + SLACK)?;

    let woken = |path: &str, act: &dyn Fn() -> Result<()>| -> Result<Response> {
        let before = index_of(path)?;
        let joint = if path.contains('?') { '&' } else { '?' };
        let path = format!("{path}{joint}index={before}&wait=30s");
        let (took, answer) = meanwhile(worker(), &path, act)?;
        ensure!(took < SOON, "{path} waited for {took:?}");
        ensure!(index(&answer)? > before, "{path}: the index stayed");
        Ok(answer)
    };
    let created = woken("/v1/kv/row8/new", &|| {
        put("/v1/kv/row8/new", "1", 200, "true").map(drop)
    })?;
    ensure!(created.status == 200, "{created:?}");
    let deleted = woken("/v1/kv/row8/?recurse", &|| {
        delete("/v1/kv/row8?recurse", "true").map(drop)
    })?;
    ensure!(deleted.status == 404, "{deleted:?}");
    Ok(())
}

#[test]
fn the_index_only_grows_and_clients_survive_a_restore() -> Result<()> {
    // A restore would take the keys of other rows away.
    let cluster = Cluster::of(1).workers(1).start()?;
    let w1 = cluster.node("w1");
    let mut last = 0;
    for number in 0..20 {
        match number % 4 {
            3 => drop(w1.http("DELETE", "/v1/kv/a", b"")?),
            _ => w1.kv_put("a", number.to_string())?,
        }
        let now = index(&w1.http_get("/v1/kv/a")?)?;
        ensure!(now > last, "{now} after {last}");
        last = now;
    }
    let files = cluster.log_in()?.display().to_string();
    let file = cluster.folder().join("state").display().to_string();
    let snapshot = |act: &str| {
        let mut command: Command = w1.swarmer(&["snapshot", act, &file, "--cluster", &files])?;
        process::run(&mut command)
    };
    w1.kv_put("a", "old")?;
    snapshot("save")?;
    w1.kv_put("a", "new")?;
    let now = index(&w1.http_get("/v1/kv/a")?)?;
    let path = format!("/v1/kv/a?index={now}&wait=30s");
    let (took, _) = meanwhile(w1, &path, || snapshot("restore").map(drop))?;
    ensure!(took < SOON, "a query waited for {took:?} after the restore");
    // A client that sees a smaller index begins again without one.
    let found = w1.kv_get("a")?;
    ensure!(found.as_deref() == Some(b"old"), "{found:?}");
    index(&w1.http_get("/v1/kv/a")?).map(drop)
}

#[test]
fn only_changes_change_the_index() -> Result<()> {
    let body = |output: &str| {
        format!(
            r#"{{"Node": "row10", "Address": "192.0.2.10", "Service": {{"Service": "row10"}},
                "Check": {{"Name": "up", "ServiceID": "row10", "Status": "passing", "Output": "{output}"}}}}"#
        )
    };
    let register = |output: &str| put("/v1/catalog/register", &body(output), 200, "true");
    let paths = [
        "/v1/health/service/row10",
        "/v1/catalog/service/row10",
        "/v1/catalog/node/row10",
        "/v1/health/node/row10",
    ];
    register("a")?;
    let indexes = || paths.map(index_of).into_iter().collect::<Result<Vec<_>>>();
    let before = indexes()?;
    register("a")?;
    ensure!(indexes()? == before, "an identical registration counts");
    register("b")?;
    ensure!(
        index_of(paths[0])? > before[0],
        "a new output does not count"
    );

    let own = r#"{"Name": "row10-own", "Port": 1, "Check": {"TTL": "1h"}}"#;
    put("/v1/agent/service/register", own, 200, "")?;
    let before = index_of("/v1/health/service/row10-own")?;
    put("/v1/agent/service/register", own, 200, "")?;
    ensure!(index_of("/v1/health/service/row10-own")? == before);
    let found = json("/v1/health/service/row10-own")?;
    ensure!(found[0]["Service"]["Port"] == 1, "{found}");
    Ok(())
}

#[test]
fn without_a_quorum_only_stale_reads_are_answered() -> Result<()> {
    let cluster = Cluster::of(3).workers(1).start()?;
    let w1 = cluster.node("w1");
    w1.kv_put("a", "1")?;
    // The other two servers can acknowledge the write before s1 learns that it is committed.
    cluster.wait("the surviving server has applied the write", SOON, || {
        cluster.node("s1").http_get("/v1/kv/a?stale")?.ok()?;
        Ok(())
    })?;
    cluster.node("s2").kill()?;
    cluster.node("s3").kill()?;
    cluster.wait("reads fail for want of a leader", 2 * SOON, || {
        let answer = w1.http_get("/v1/kv/a")?;
        let text = answer.text();
        ensure!(
            answer.status == 500 && text == "No cluster leader",
            "{text}"
        );
        Ok(())
    })?;
    for path in ["/v1/kv/a?stale", "/v1/catalog/nodes?stale"] {
        cluster.wait("a stale read is answered", SOON, || {
            let answer = w1.http_get(path)?;
            let known = answer.ok()?.header("x-consul-knownleader");
            ensure!(known == Some("false"), "{path}: {known:?}");
            Ok(())
        })?;
    }
    wait::holds_for("writes fail", Duration::from_millis(1), || {
        let answer = w1.http_put("/v1/kv/a", "2")?;
        ensure!(answer.status == 500, "{}", answer.text());
        Ok(())
    })
}
