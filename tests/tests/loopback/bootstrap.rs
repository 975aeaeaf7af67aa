//! Exactly one cluster forms, in whatever order and with whatever delay the servers start.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::cluster::SERVES_WITHIN;
use harness::faults::Faults;
use harness::phases::Phases;
use harness::process::{output, printed};
use harness::wait;
use harness::{Cluster, Node};

/// Long enough for servers to form a cluster, if they could.
const FORMING_TAKES: Duration = Duration::from_secs(3);

/// A key that is written through any node must be readable through every other, and all must follow one leader.
fn is_one_cluster(cluster: &Cluster) -> Result<()> {
    for writer in cluster.nodes() {
        let key = format!("one-cluster/{}", writer.name());
        writer.kv_put(&key, writer.name())?;
        for reader in cluster.nodes() {
            let found = reader.kv_get(&key)?;
            let writer = writer.name();
            let reader = reader.name();
            ensure!(
                found.is_some(),
                "{reader} does not know what {writer} wrote"
            );
        }
    }
    cluster.wait("all nodes follow one leader", SERVES_WITHIN, || {
        let leaders = cluster.nodes().iter().map(Node::leader_address);
        let leaders = leaders.collect::<Result<BTreeSet<String>>>()?;
        ensure!(leaders.len() == 1, "the nodes follow {leaders:?}");
        Ok(())
    })
}

fn node_id(node: &Node) -> Result<String> {
    let own: serde_json::Value = node.http_get("/v1/agent/self")?.json()?;
    Ok(own["Config"]["NodeID"].to_string())
}

#[test]
fn three_servers_and_a_worker_started_together_are_one_cluster() -> Result<()> {
    let phases = Phases::of("three servers and a worker started together are one cluster");
    let cluster = Cluster::of(3).workers(1).start()?;
    phases.phase("the cluster serves");
    is_one_cluster(&cluster)
}

#[test]
fn servers_that_start_in_any_order_and_late_are_one_cluster() -> Result<()> {
    let phases = Phases::of("servers that start in any order and late are one cluster");
    let mut faults = Faults::from_environment();
    let cluster = Cluster::of(3).workers(1).prepare()?;
    for node in faults.shuffled(cluster.nodes().iter().collect()) {
        phases.phase(&format!("{} starts", node.name()));
        node.start()?;
        wait::sleep(
            "the next one is late",
            Duration::from_millis(faults.below(1500)),
        );
    }
    cluster.wait_serving()?;
    is_one_cluster(&cluster)
}

#[test]
fn b1_workers_found_by_discovery_do_not_count_as_servers() -> Result<()> {
    let phases = Phases::of("workers found by discovery do not count as servers");
    let cluster = Cluster::of(3).workers(4).prepare()?;
    let all: Vec<String> = cluster
        .nodes()
        .iter()
        .map(|node| node.address().to_string())
        .collect();
    for node in cluster.nodes() {
        node.reconfigure(|settings| settings.join.clone_from(&all));
    }
    phases.phase("every node has all seven addresses in `join`");
    cluster.start_all()?;
    cluster.wait_serving()?;
    is_one_cluster(&cluster)
}

#[test]
fn no_cluster_forms_before_all_expected_servers_are_there() -> Result<()> {
    let phases = Phases::of("no cluster forms before all expected servers are there");
    let cluster = Cluster::of(3).prepare()?;
    phases.phase("two of three start: fewer than `expect`, so they must wait");
    cluster.node("s1").start()?;
    cluster.node("s3").start()?;
    wait::holds_for(
        "two of three servers form no cluster",
        FORMING_TAKES,
        || {
            for name in ["s1", "s3"] {
                let node = cluster.node(name);
                ensure!(node.is_running(), "{name} has exited:\n{}", node.log());
                ensure!(node.leader_address().is_err(), "{name} follows a leader");
            }
            Ok(())
        },
    )?;
    phases.phase("the third starts");
    cluster.node("s2").start()?;
    cluster.wait_serving()?;
    is_one_cluster(&cluster)
}

#[test]
fn a_single_server_is_a_cluster() -> Result<()> {
    let phases = Phases::of("a single server is a cluster");
    let cluster = Cluster::of(1).workers(1).start()?;
    is_one_cluster(&cluster)?;
    phases.phase("it restarts alone, with its data");
    cluster.node("s1").kv_put("before", "the kill")?;
    cluster.node("s1").restart()?;
    cluster.wait("the key is there again", SERVES_WITHIN, || {
        let found = cluster.node("s1").kv_get("before")?;
        ensure!(found.as_deref() == Some(b"the kill"), "it has {found:?}");
        Ok(())
    })
}

#[test]
fn a_wiped_server_joins_and_never_forms_a_second_cluster() -> Result<()> {
    let phases = Phases::of("a wiped server joins and never forms a second cluster");
    let cluster = Cluster::of(3).start()?;
    cluster.node("s1").kv_put("kept", "by the others")?;
    phases.phase("one server loses its disk and starts with its old configuration");
    cluster.node("s2").wipe()?;
    cluster.node("s2").start()?;
    cluster.wait(
        "the wiped server has the others' data",
        Duration::from_secs(40),
        || {
            let found = cluster.node("s2").kv_get("kept")?;
            ensure!(
                found.as_deref() == Some(b"by the others"),
                "it has {found:?}"
            );
            Ok(())
        },
    )?;
    cluster.wait_serving()?;
    is_one_cluster(&cluster)
}

#[test]
fn r2_a_server_without_its_raft_folder_joins_with_a_new_id() -> Result<()> {
    let phases = Phases::of("a server without its raft folder joins with a new id");
    let cluster = Cluster::of(3).start()?;
    let victim = cluster.node("s2");
    let before = node_id(victim)?;
    victim.kill()?;
    phases.phase("its log and its vote are lost, its certificate and its key are not");
    std::fs::remove_dir_all(victim.settings().data_dir.join("raft"))?;
    victim.start()?;
    let status = victim.exit(SERVES_WITHIN)?;
    ensure!(status.code() == Some(1), "it ended with {status}");
    let log = victim.log();
    ensure!(
        log.contains("has lost the votes and writes that it acknowledged"),
        "{log}"
    );
    phases.phase("after the next start it is a new server");
    victim.start()?;
    cluster.wait_serving()?;
    let after = node_id(victim)?;
    ensure!(before != after, "it still has the id {after}");
    is_one_cluster(&cluster)
}

#[test]
fn servers_killed_during_the_bootstrap_form_one_cluster() -> Result<()> {
    let phases = Phases::of("servers killed during the bootstrap form one cluster");
    let mut faults = Faults::from_environment();
    let cluster = Cluster::of(3).prepare()?;
    cluster.start_all()?;
    // Twice each: a node that is lost three times within a minute has to wait before it counts as alive.
    let twice = cluster.nodes().iter().chain(cluster.nodes());
    for (round, victim) in faults.shuffled(twice.collect()).into_iter().enumerate() {
        wait::sleep(
            "the bootstrap continues",
            Duration::from_millis(faults.below(250)),
        );
        phases.phase(&format!(
            "kill {round}: {} dies during the bootstrap",
            victim.name()
        ));
        victim.restart()?;
    }
    phases.phase("no more faults: the cluster must recover");
    cluster.wait_serving()?;
    is_one_cluster(&cluster)
}

#[test]
fn r10_a_cluster_killed_at_once_comes_back_with_all_acknowledged_writes() -> Result<()> {
    let phases = Phases::of("a cluster killed at once comes back with all acknowledged writes");
    let cluster = Cluster::of(3).workers(1).start()?;
    for number in 0..50 {
        cluster
            .node("w1")
            .kv_put(&format!("all/{number}"), number.to_string())?;
    }
    phases.phase("every node is killed, then started in another order");
    for node in cluster.nodes() {
        node.kill()?;
    }
    for name in ["w1", "s3", "s1", "s2"] {
        cluster.node(name).start()?;
    }
    cluster.wait_serving()?;
    for number in 0..50 {
        let found = cluster.node("s2").kv_get(&format!("all/{number}"))?;
        ensure!(
            found.as_deref() == Some(number.to_string().as_bytes()),
            "{number} is {found:?}"
        );
    }
    Ok(())
}

/// The machine image keeps its last valid configuration if this check fails.
#[test]
fn the_check_before_a_start_finds_a_damaged_token_and_another_cluster() -> Result<()> {
    let cluster = Cluster::of(1).start()?;
    let node = cluster.node("s1");
    node.kv_put("formed", "yes")?;
    node.terminate()?;
    let valid = std::fs::read_to_string(node.config_path())?;
    let stack = valid.lines().find(|line| line.starts_with("stack:"));
    for (from, to, expected) in [
        ("", "", ""),
        ("swarmer-server-", "swarmer-server-a", "41 characters"),
        (
            stack.unwrap_or_default(),
            "stack: other",
            "belongs to a node of cluster",
        ),
    ] {
        let file = node.folder().join("edited.yaml");
        std::fs::write(&file, valid.replacen(from, to, 1))?;
        let ended = output(node.swarmer(&["agent", "--check", "--config"])?.arg(&file))?;
        let code = if expected.is_empty() { 0 } else { 78 };
        let text = printed(&ended);
        ensure!(
            ended.status.code() == Some(code) && text.contains(expected),
            "{to}: {text}"
        );
    }
    Ok(())
}
