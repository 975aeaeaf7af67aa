//! Scripts written for Consul's command run with `swarmer` in its place.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::phases::Phases;
use harness::process::{self, Process};
use harness::{Cluster, binary};

const SOON: Duration = Duration::from_secs(15);

/// `swarmer` with a line of arguments, told about the agent as Consul's command is.
fn consul(cluster: &Cluster, line: &str) -> Result<Command> {
    let mut command = process::child_command(binary::swarmer()?);
    let address = cluster.node("w1").http_address();
    command.env("CONSUL_HTTP_ADDR", format!("http://{address}"));
    command.args(line.split(' '));
    Ok(command)
}

fn text(cluster: &Cluster, line: &str) -> Result<String> {
    process::run(&mut consul(cluster, line)?)
}

#[test]
fn commands_for_consul_work_unchanged() -> Result<()> {
    let phases = Phases::of("Commands for Consul work unchanged");
    let cluster = Cluster::of(1).workers(1).start()?;

    phases.phase("keys");
    text(&cluster, "kv put -flags=7 app/a 1")?;
    text(&cluster, "kv put app/b 2")?;
    let all = text(&cluster, "kv get -recurse -datacenter=dev app/")?;
    ensure!(all == "app/a:1\napp/b:2\n", "{all}");
    let all = text(&cluster, "kv get --recurse app/")?;
    ensure!(all == "app/a: 1\napp/b: 2\n", "{all}");
    prints_what_consul_prints(&cluster)?;
    let elsewhere = consul(&cluster, "kv get -datacenter=moon app/a")?.output()?;
    ensure!(!elsewhere.status.success(), "another data center answered");

    phases.phase("services");
    let file = cluster.folder().join("web.json");
    fs::write(
        &file,
        r#"{"service": {"name": "web", "port": 80, "check": {"name": "disk", "ttl": "1h", "status": "passing"}}}"#,
    )?;
    text(&cluster, &format!("services register {}", file.display()))?;
    cluster
        .node("w1")
        .http_put("/v1/agent/check/fail/service:web?note=full", "")?
        .ok()?;
    cluster.wait("the failing check is shown with its output", SOON, || {
        let shown = text(&cluster, "services web")?;
        ensure!(shown.contains("critical\n  full\n"), "{shown}");
        let why = text(&cluster, "dns explain web.service.dev.test")?;
        ensure!(why.contains("disk is critical: full"), "{why}");
        Ok(())
    })?;
    ensure!(text(&cluster, "catalog services")?.contains("web\n"));
    ensure!(text(&cluster, "catalog datacenters")? == "dev\n");
    text(&cluster, "services deregister -id=web")?;

    phases.phase("a watch runs its command at each change");
    let log = cluster.folder().join("watch.log");
    let watch = consul(&cluster, "watch -type=key -key=app/a cat")?;
    let _watch = Process::spawn("watch", watch, &log)?;
    for value in ["MQ==", "Mg=="] {
        cluster.wait("the command has the value", SOON, || {
            let seen = process::tail(&log, 9);
            ensure!(seen.contains(&format!("\"Value\":\"{value}\"")), "{seen}");
            Ok(())
        })?;
        text(&cluster, "kv put app/a 2")?;
    }
    let log = cluster.folder().join("events.log");
    let watch = consul(&cluster, "watch -type=event -name=deploy cat")?;
    let _watch = Process::spawn("watch", watch, &log)?;
    for payload in ["one", "two"] {
        text(&cluster, &format!("event -name=deploy {payload}"))?;
        cluster.wait("the command has the event", SOON, || {
            let seen = process::tail(&log, 9);
            let times = seen.matches("\"Name\":\"deploy\"").count();
            let expected = if payload == "one" { 1 } else { 2 };
            ensure!(times == expected, "{payload}: {seen}");
            Ok(())
        })?;
    }
    lock(&phases, &cluster)
}

/// Flags, and what Consul 1.12.9 prints for them.
fn prints_what_consul_prints(cluster: &Cluster) -> Result<()> {
    let exported = cluster.folder().join("export.json");
    fs::write(&exported, r#"[{"key": "c", "flags": 0, "value": "aGk="}]"#)?;
    let import = format!("kv import -prefix=app/in @{}", exported.display());
    for (line, printed) in [
        ("kv get -keys a", "app/\n"),
        ("kv get -keys -separator= a", "app/a\napp/b\n"),
        ("kv get -keys none", ""),
        ("kv get -recurse none", ""),
        ("kv get -base64 /app/a", "MQ==\n"),
        (&import, "Imported: app/in/c\n"),
        ("kv put -cas app/d 1", "Success! Data written to: app/d\n"),
        (
            "kv put -base64 app/d aGk=",
            "Success! Data written to: app/d\n",
        ),
        ("kv get -stale /app/d", "hi\n"),
        (
            "kv delete -recurse /app/in",
            "Success! Deleted keys with prefix: app/in\n",
        ),
        (
            "kv delete -cas=false app/d",
            "Success! Deleted key: app/d\n",
        ),
    ] {
        let found = text(cluster, line)?;
        ensure!(found == printed, "{line}: {found:?}, not {printed:?}");
    }
    let taken = consul(cluster, "kv put -cas app/a 2")?.output()?;
    ensure!(taken.status.code() == Some(1), "{taken:?}");
    Ok(())
}

fn lock(phases: &Phases, cluster: &Cluster) -> Result<()> {
    phases.phase("a lock excludes a second holder");
    let log = cluster.folder().join("lock.log");
    let holder = consul(cluster, "lock backup sh -c")?;
    let mut holder = {
        let mut command = holder;
        command.arg("echo holding; sleep 600");
        Process::spawn("lock", command, &log)?
    };
    let holds = |log: &std::path::Path| {
        let seen = process::tail(log, 9);
        ensure!(seen.contains("holding"), "{seen}");
        Ok(())
    };
    cluster.wait("the first has the lock", SOON, || holds(&log))?;
    let second = consul(
        cluster,
        "lock -timeout=1s -child-exit-code -verbose backup true",
    )?
    .output()?;
    ensure!(second.status.code() == Some(3), "{second:?}");

    phases.phase("its command ends when the lock is lost");
    cluster
        .node("s1")
        .http("DELETE", "/v1/kv/backup/.lock", b"")?;
    let ended = holder.exit(SOON)?;
    ensure!(ended.code() == Some(1), "{ended}");
    let seen = process::tail(&log, 9);
    ensure!(seen.contains("was lost"), "{seen}");

    phases.phase("the lock is free again, and the exit code is the command's");
    let mut third = consul(cluster, "lock backup")?;
    let third = third.arg("exit 7").output().context("run the third")?;
    ensure!(third.status.code() == Some(7), "{third:?}");
    let left = cluster.node("w1").kv_get("backup/.lock")?;
    ensure!(left.is_none(), "the key of the lock was left behind");
    Ok(())
}
