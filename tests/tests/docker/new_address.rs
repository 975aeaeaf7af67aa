//! A node that comes back at another address, with the same disk.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::phases::Phases;
use harness::process::{output, printed, run};
use harness::{Cluster, Node, wait};
use serde_json::Value;

pub(crate) const SOON: Duration = Duration::from_secs(60);
const LEFT: i32 = 10;

/// Starts a node's agent at another address, and waits until the cluster uses that.
fn moves(phases: &Phases, cluster: &Cluster, node: &Node, number: u8) -> Result<()> {
    if node.is_running() {
        node.kill()?;
    }
    let address = cluster.free_address(number);
    node.reconfigure(|settings| settings.address = address);
    node.start()?;
    let others = || cluster.nodes().iter().filter(|other| other.is_running());
    let (took, known) = wait::timed(|| {
        cluster.wait("all nodes know the new address", SOON, || {
            for other in others() {
                let found = other.resolve(&format!("{}.node.dev.test", node.name()))?;
                ensure!(found == [address], "{} has {found:?}", other.name());
            }
            let status: Value = node.http_get("/v1/swarmer/status")?.json()?;
            let members = status["members"].as_array().context("no members")?;
            let row = members.iter().find(|row| row["name"] == node.name());
            let row = row.context("it is no member")?;
            ensure!(row["address"] == address.to_string(), "{row}");
            Ok(())
        })
    });
    known?;
    let name = node.name();
    phases.phase(&format!(
        "{name} is at {address}, known after {:.1} s",
        took.as_secs_f64()
    ));
    Ok(())
}

/// Writes through `from`, and waits until the copy of `to` has it.
fn writes_reach(cluster: &Cluster, from: &Node, to: &Node) -> Result<()> {
    let key = format!("for/{}", to.name());
    let value = to.address().to_string();
    from.kv_put(&key, &value)?;
    cluster.wait(&format!("the write reaches {}", to.name()), SOON, || {
        let answer = to.http_get(&format!("/v1/kv/{key}?stale&raw"))?;
        ensure!(answer.ok()?.body == value.as_bytes(), "{}", answer.text());
        Ok(())
    })
}

#[test]
fn r12_a_member_that_comes_back_elsewhere_is_the_same_member() -> Result<()> {
    let phases = Phases::of("servers and a worker come back at other addresses, with their disks");
    let cluster = Cluster::of(3).workers(1).start()?;
    let worker = cluster.node("w1");
    let leader = cluster.leader()?;
    let mut followers = cluster
        .servers()
        .filter(|node| node.name() != leader.name());
    let first = followers.next().context("a follower")?;
    let second = followers.next().context("another follower")?;

    moves(&phases, &cluster, first, 1)?;
    writes_reach(&cluster, leader, first)?;
    moves(&phases, &cluster, worker, 2)?;
    writes_reach(&cluster, worker, first)?;

    phases.phase("another server is lost: the one that moved is needed, and writes go on");
    second.kill()?;
    writes_reach(&cluster, leader, first)?;
    writes_reach(&cluster, worker, leader)?;

    moves(&phases, &cluster, second, 3)?;
    writes_reach(&cluster, first, second)?;
    phases.phase("all servers move at once: status says what to do, and that helps");
    let before = first.address();
    for node in cluster.servers() {
        node.kill()?;
    }
    for (node, number) in cluster.servers().zip(5..) {
        let address = cluster.free_address(number);
        node.reconfigure(|settings| settings.address = address);
        node.start()?;
    }
    cluster.wait("status names the old address", SOON, || {
        let text = printed(&output(&mut cluster.swarmer(first.name(), &["status"])?)?);
        let helps = text.contains(&before.to_string()) && text.contains("old address back");
        ensure!(helps, "{text}");
        Ok(())
    })?;
    first.kill()?;
    first.reconfigure(|settings| settings.address = before);
    first.start()?;
    cluster.wait_serving()?;

    phases.phase("the leader is lost: only servers that moved are left, and writes go on");
    leader.kill()?;
    cluster.wait("a write succeeds", SOON, || worker.kv_put("after", "all"))?;
    writes_reach(&cluster, first, second)?;
    moves(&phases, &cluster, leader, 4)?;
    writes_reach(&cluster, worker, leader)?;

    phases
        .phase("nodes that start again find the others, and their certificates name the addresses");
    worker.restart()?;
    cluster.wait_serving()?;
    // All servers have moved, so an operator has to log in again.
    let operator = format!("{}/", cluster.log_in()?.display());
    cluster.wait("the operator reaches the worker by HTTPS", SOON, || {
        run(first.swarmer(&["status"])?.args(["--cluster", &operator]))?;
        run(first
            .swarmer(&["leave", "w1", "--yes"])?
            .args(["--cluster", &operator]))
    })?;
    let exit = worker.exit(SOON)?;
    ensure!(exit.code() == Some(LEFT), "it ended with {exit}");
    cluster.still_serves()
}

#[test]
fn r12_one_disk_that_runs_twice_changes_nothing_and_is_named() -> Result<()> {
    let phases = Phases::of("a copy of a server's disk is started elsewhere");
    let cluster = Cluster::of(3).start()?;
    let copied = cluster.follower()?;
    let folder = cluster.folder().join("copy");
    let data = copied.settings().data_dir;
    run(std::process::Command::new("cp")
        .arg("-a")
        .args([&data, &folder]))?;
    let copy = cluster.node_like(copied.name(), "copy", |settings| {
        settings.address = cluster.free_address(1);
        settings.data_dir = folder;
    })?;
    let old = copied.rpc_address();
    let new = copy.rpc_address();
    copy.start()?;

    phases.phase("its log and the cluster's status name both addresses");
    cluster.wait("both are named", SOON, || {
        ensure!(copy.log().contains(&old.to_string()), "{}", copy.log());
        let status = output(&mut cluster.swarmer("s1", &["status"])?)?;
        let text = printed(&status);
        let both = text.contains(&old.ip().to_string()) && text.contains(&new.to_string());
        ensure!(both, "{text}");
        Ok(())
    })?;
    let found = cluster
        .node("s1")
        .resolve(&format!("{}.node.dev.test", copied.name()))?;
    ensure!(found == [old.ip()], "{found:?}");
    ensure!(copy.is_running(), "the copy waits");
    cluster.still_serves()?;

    phases.phase("the first one is stopped: the copy, which is older, does not take its place");
    copied.kill()?;
    wait::holds_for("the copy waits", Duration::from_secs(5), || {
        let log = copy.log();
        ensure!(!log.contains("is a member of the cluster"), "{log}");
        Ok(())
    })?;
    copied.start()?;
    cluster.wait_serving()
}
