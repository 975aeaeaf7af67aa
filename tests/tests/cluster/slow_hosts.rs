//! With its default timeouts, the cluster works over distant links and on slow disks.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::slow_disk::{self, SlowDisk};
use harness::{Cluster, Node, wait};
use serde_json::Value;

use super::rolled_back::{all_have, directories_set_aside, leader_first, operate, reports};

const WITHIN: Duration = Duration::from_secs(60);
const ROUND_TRIP: Duration = Duration::from_millis(250);
const FSYNC: Duration = Duration::from_millis(500);

/// Each write and each consistent read must succeed at the first attempt.
fn writes_and_reads(writer: &Node, reader: &Node) -> Result<()> {
    for value in ["1", "2", "3"] {
        writer.kv_put("key", value)?;
        ensure!(reader.kv_get("key")? == Some(value.into()));
    }
    Ok(())
}

/// Pauses the leader until the others have elected another one, and have committed a write.
fn elects_another(cluster: &Cluster) -> Result<()> {
    let [leader, follower, other] = leader_first(cluster)?;
    leader.pause()?;
    cluster.wait("a write succeeds", WITHIN, || {
        follower.kv_put("key", "elected")
    })?;
    writes_and_reads(follower, other)?;
    leader.resume()
}

fn metric(node: &Node, name: &str) -> Result<f64> {
    let text = node.http_get("/metrics")?.text();
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    Ok(value
        .with_context(|| format!("no {name} in {text}"))?
        .trim()
        .parse()?)
}

#[test]
fn distant_servers_commit_and_elect() -> Result<()> {
    let needed = [lab::NEEDS, &[Need::Program("python3")]].concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let phases = Phases::of("the leader is far from the other nodes");
    let lab = Arc::new(Lab::new()?);
    let cluster = &Cluster::of(3).workers(1).in_lab(&lab).start()?;
    let [leader, follower, _] = leader_first(cluster)?;
    lab.delay(&[leader.name()], ROUND_TRIP)?;
    writes_and_reads(cluster.node("w1"), follower)?;
    reports(cluster, follower, "A round trip from")?;
    let name = format!(
        "swarmer_raft_round_trip_seconds{{node=\"{}\"}}",
        leader.name()
    );
    ensure!(metric(follower, &name)? >= ROUND_TRIP.as_secs_f64());

    phases.phase("all nodes are far from each other, and the leader freezes");
    let all = ["s1", "s2", "s3", "w1"];
    lab.delay(&all, ROUND_TRIP)?;
    elects_another(cluster)?;

    phases.phase("the servers are too far from each other to keep a leader");
    lab.delay(&all, ROUND_TRIP * 5)?;
    cluster.wait("the status names the cause", WITHIN, || {
        let status = operate(follower, "status")?;
        let status = Vec::from_iter(status.split_whitespace()).join(" ");
        ensure!(
            status.contains("is reachable, but slow. A round trip from"),
            "{status}"
        );
        ensure!(!status.contains("swarmer recover"), "{status}");
        ensure!(status.contains("3 of 3 servers are reachable"), "{status}");
        Ok(())
    })
}

#[test]
fn r13_slow_disks_elect_and_a_stalled_one_is_not_rolled_back() -> Result<()> {
    if !needs::met(slow_disk::NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("all disks are slow, and the leader freezes");
    let cluster = &Cluster::of(3).start()?;
    let disks = cluster
        .servers()
        .map(|server| SlowDisk::of(server.pid()?, FSYNC));
    let disks: Vec<SlowDisk> = disks.collect::<Result<_>>()?;
    elects_another(cluster)?;
    let [leader, follower, _] = leader_first(cluster)?;
    reports(
        cluster,
        follower,
        &format!("An fsync on {} takes", leader.name()),
    )?;
    ensure!(metric(leader, "swarmer_raft_fsync_seconds_total")? >= 3.0 * FSYNC.as_secs_f64());
    drop(disks);

    phases.phase("the leader's disk stalls, and its agent is killed meanwhile");
    let [leader, follower, other] = leader_first(cluster)?;
    let node_id = || -> Result<Value> {
        let path = format!("/v1/catalog/node/{}", leader.name());
        Ok(follower.http_get(&path)?.json::<Value>()?["Node"]["ID"].take())
    };
    let id = node_id()?;
    let stall = SlowDisk::of(leader.pid()?, WITHIN * 5)?;
    writes_and_reads(follower, other)?;
    wait::sleep(
        "the leader commits for a while without its disk",
        Duration::from_secs(2),
    );
    follower.kv_put("stalled", "yes")?;
    leader.signal(rustix::process::Signal::KILL)?;
    drop(stall);
    leader.restart()?;
    all_have(cluster, "stalled")?;
    ensure!(id.is_string() && node_id()? == id && directories_set_aside(leader)? == 0);
    ensure!(!leader.log().contains("rolled back"), "{}", leader.log());
    Ok(())
}
