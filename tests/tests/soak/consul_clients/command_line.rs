//! Consul's own command line.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::binary;
use harness::needs::{self, Need};
use harness::process::{self, Process, child_command};

use crate::cluster::consul_contract::api::{SOON, cluster, worker};
use crate::cluster::consul_contract::clients::{CONSUL, holds};

fn consul(line: &str) -> Result<Command> {
    let mut command = child_command(binary::target_directory()?.join(CONSUL));
    command.env("CONSUL_HTTP_ADDR", worker().http_address().to_string());
    command.args(line.split(' '));
    Ok(command)
}

fn run(line: &str) -> Result<String> {
    process::run(&mut consul(line)?)
}

#[test]
#[ignore = "make release-check"]
fn consul_s_command_line_manages_keys_services_and_locks() -> Result<()> {
    if !needs::met(&[Need::Target(CONSUL)]) {
        return Ok(());
    }
    run("kv put -flags=42 row24/a 1")?;
    run("kv put -cas -modify-index=0 row24/b 2")?;
    let all = run("kv get -recurse row24/")?;
    ensure!(all == "row24/a:1\nrow24/b:2\n", "{all}");
    let detailed = run("kv get -detailed row24/a")?;
    ensure!(detailed.contains("42"), "{detailed}");
    let file = cluster().folder().join("row24.json");
    fs::write(&file, run("kv export row24/")?)?;
    run("kv delete -recurse row24/")?;
    run(&format!("kv import @{}", file.display()))?;
    ensure!(run("kv get row24/b")? == "2\n");

    let members = run("members")?;
    for (node, kind) in [("s1", "server"), ("w1", "client")] {
        let is = |line: &str| line.starts_with(node) && line.contains(kind);
        ensure!(members.lines().any(is), "{members}");
    }
    run("info")?;
    ensure!(run("catalog datacenters")? == "dev\n");
    ensure!(run("catalog nodes")?.contains("w1"));
    let service = cluster().folder().join("row24-service.json");
    fs::write(&service, r#"{"service": {"name": "row24", "port": 24}}"#)?;
    run(&format!("services register {}", service.display()))?;
    ensure!(run("catalog services")?.contains("row24\n"));
    run("maint -enable -service=row24 -reason=test")?;
    run("services deregister -id=row24")?;
    let watched = run("watch -type=key -key=row24/a")?;
    ensure!(watched.contains("\"Value\": \"MQ==\""), "{watched}");
    run("lock -n=2 row24/semaphore true")?;
    excluded()
}

#[test]
#[ignore = "make release-check"]
fn consul_s_event_and_operator_commands_succeed() -> Result<()> {
    if !needs::met(&[Need::Target(CONSUL)]) {
        return Ok(());
    }
    let lines = [
        "event -name=row24",
        "operator raft list-peers",
        "operator autopilot get-config",
    ];
    let failed: Vec<_> = lines.iter().filter_map(|line| run(line).err()).collect();
    ensure!(failed.is_empty(), "{failed:#?}");
    Ok(())
}

/// A lock of Consul's command line excludes ours, and the other way round.
fn excluded() -> Result<()> {
    let log = cluster().folder().join("row24-lock.log");
    let ours = || {
        let line = ["lock", "--timeout", "1s", "row24/lock", "true"];
        let status = cluster().swarmer("w1", &line)?.output()?.status;
        Ok::<_, anyhow::Error>(status.success())
    };
    ensure!(ours()?, "the lock is not free");
    let mut command = consul("lock row24/lock")?;
    command.arg("echo holding; sleep 600");
    let holder = Process::spawn("consul lock", command, &log)?;
    holds(&log)?;
    ensure!(!ours()?, "two hold the lock");
    drop(holder);

    let log = cluster().folder().join("row24-ours.log");
    let mut command = child_command(binary::swarmer()?);
    command.env("SWARMER_HTTP", worker().http_address().to_string());
    command.args(["lock", "row24/other", "echo holding; sleep 600"]);
    let _holder = Process::spawn("swarmer lock", command, &log)?;
    holds(&log)?;
    let second = consul("lock -timeout=1s row24/other true")?.output()?;
    ensure!(!second.status.success(), "two hold the lock: {second:?}");
    shared()
}

/// One of each holds a lock for two.
fn shared() -> Result<()> {
    let third = || {
        let line = ["lock", "-n", "2", "--timeout", "1s", "row24/two", "true"];
        let status = cluster().swarmer("w1", &line)?.output()?.status;
        Ok::<_, anyhow::Error>(status.success())
    };
    let log = |name: &str| cluster().folder().join(format!("row24-two-{name}.log"));
    let mut command = consul("lock -n=2 row24/two")?;
    command.arg("echo holding; sleep 600");
    let theirs = Process::spawn("consul lock -n", command, &log("theirs"))?;
    holds(&log("theirs"))?;
    ensure!(third()?, "the second place is not free");
    let mut command = child_command(binary::swarmer()?);
    command.env("SWARMER_HTTP", worker().http_address().to_string());
    command.args(["lock", "-n=2", "row24/two", "echo holding; sleep 600"]);
    let _ours = Process::spawn("swarmer lock -n", command, &log("ours"))?;
    holds(&log("ours"))?;
    ensure!(!third()?, "three hold a lock for two");
    let mut conflict = cluster().swarmer("w1", &["lock", "-n", "3", "row24/two", "true"])?;
    let text = String::from_utf8_lossy(&conflict.output()?.stderr).into_owned();
    ensure!(text.contains("with a limit of 2 holders"), "{text}");
    drop(theirs);
    // Killed, it can't say that it has gone: its session ends after 15 to 30 s.
    cluster().wait("its place is free", 2 * SOON, || {
        ensure!(third()?, "it is not");
        Ok(())
    })
}
