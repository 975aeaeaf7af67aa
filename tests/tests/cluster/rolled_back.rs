//! Servers whose disks are rolled back to a snapshot (R13).

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::phases::Phases;
use harness::process::{output, printed, run};
use harness::{Cluster, Node, wait};

const WITHIN: Duration = Duration::from_secs(90);

pub(super) fn operate(node: &Node, line: &str) -> Result<String> {
    run(&mut node.swarmer_as_root(&Vec::from_iter(line.split(' ')))?)
}

fn copy(from: PathBuf, to: PathBuf) -> Result<()> {
    let script = r#"rm -rf "$1"; cp -a "$0" "$1""#;
    run(Command::new("sh").args(["-ec", script]).args([from, to])).map(drop)
}

fn snapshot(node: &Node) -> Result<()> {
    node.pause()?;
    copy(node.settings().data_dir, node.folder().join("snapshot"))?;
    node.resume()
}

/// Leaves the agent stopped.
fn roll_back(node: &Node) -> Result<()> {
    node.kill()?;
    copy(node.folder().join("snapshot"), node.settings().data_dir)
}

pub(super) fn directories_set_aside(node: &Node) -> Result<usize> {
    let entries = std::fs::read_dir(node.settings().data_dir)?.flatten();
    Ok(entries
        .filter(|entry| {
            entry
                .file_name()
                .to_string_lossy()
                .starts_with("raft-before")
        })
        .count())
}

/// Waits until every server's own copy of the state has the key, and all of them vote.
pub(super) fn all_have(cluster: &Cluster, key: &str) -> Result<()> {
    for node in cluster.servers() {
        cluster.wait(&format!("{} has {key}", node.name()), WITHIN, || {
            ensure!(node.http_get(&format!("/v1/kv/{key}?stale"))?.status == 200);
            Ok(())
        })?;
    }
    operate(
        cluster.node("s1"),
        "status --wait-healthy --nodes 3 --timeout 90s",
    )
    .map(drop)
}

fn write(cluster: &Cluster, key: &str) -> Result<()> {
    cluster.wait("the write succeeds", WITHIN, || {
        cluster.node("s1").kv_put(key, "yes")
    })?;
    all_have(cluster, key)?;
    wait::sleep(
        "the leader reports that it has synced the write",
        Duration::from_secs(2),
    );
    Ok(())
}

pub(super) fn reports(cluster: &Cluster, node: &Node, wanted: &str) -> Result<()> {
    cluster.wait(&format!("status reports {wanted:?}"), WITHIN, || {
        let text = printed(&output(&mut node.swarmer_as_root(&["status"])?)?);
        ensure!(
            Vec::from_iter(text.split_whitespace())
                .join(" ")
                .contains(wanted),
            "{text}"
        );
        Ok(())
    })
}

pub(super) fn leader_first(cluster: &Cluster) -> Result<[&Node; 3]> {
    let leader = cluster.wait_leader(WITHIN)?.name();
    let mut nodes = ["s1", "s2", "s3"].map(|name| cluster.node(name));
    nodes.sort_by_key(|node| node.name() != leader);
    Ok(nodes)
}

#[test]
fn r13_a_rolled_back_server_rejoins_if_it_can() -> Result<()> {
    let phases = Phases::of("a follower is rolled back, and has a wrong token");
    let cluster = &Cluster::of(3).start()?;
    let [leader, follower, _] = leader_first(cluster)?;
    snapshot(follower)?;
    write(cluster, "first")?;
    roll_back(follower)?;
    let wrong = harness::cluster::new_token()?;
    follower.reconfigure(|settings| settings.token = wrong);
    follower.start()?;
    reports(cluster, leader, "The server cannot rejoin")?;
    reports(cluster, leader, "failures tolerated: 0")?;
    ensure!(directories_set_aside(follower)? == 0);

    phases.phase("it gets its token, and the leader that saw its log has restarted");
    follower.kill()?;
    wait::sleep(
        "the leader records what the follower had",
        Duration::from_secs(3),
    );
    leader.restart()?;
    cluster.wait("there is a leader", WITHIN, || {
        leader.kv_put("second", "yes")
    })?;
    follower.reconfigure(|settings| settings.token = cluster.token().to_owned());
    follower.start()?;
    all_have(cluster, "second")?;
    ensure!(
        (
            directories_set_aside(follower)?,
            directories_set_aside(leader)?
        ) == (1, 0)
    );

    phases.phase("the leader is rolled back");
    let [leader, other, _] = leader_first(cluster)?;
    let before = directories_set_aside(leader)?;
    snapshot(leader)?;
    write(cluster, "third")?;
    roll_back(leader)?;
    leader.start()?;
    all_have(cluster, "third")?;
    ensure!(directories_set_aside(leader)? == before + 1);
    other.kill()?;
    cluster.wait("the cluster tolerates a failure", WITHIN, || {
        leader.kv_put("fourth", "yes")
    })
}

#[test]
fn r13_without_a_sound_quorum_nothing_is_discarded_until_the_operator_recovers() -> Result<()> {
    let phases = Phases::of("both followers are rolled back");
    let cluster = &Cluster::of(3).start()?;
    let [newest, older @ ..] = leader_first(cluster)?;
    let advice = format!("run `swarmer recover` as root on {}", newest.name());
    older.into_iter().try_for_each(snapshot)?;
    write(cluster, "first")?;
    older.into_iter().try_for_each(roll_back)?;
    older.into_iter().try_for_each(Node::start)?;
    for node in older {
        reports(cluster, newest, &format!("{} was rolled back", node.name()))?;
        reports(cluster, node, &advice)?;
        ensure!(directories_set_aside(node)? == 0);
    }
    cluster.wait("the recovery succeeds", WITHIN, || {
        operate(newest, "recover --yes")
    })?;
    all_have(cluster, "first")?;

    phases.phase("all three are rolled back to different moments, and the older two start first");
    older.into_iter().try_for_each(snapshot)?;
    for number in 0..20 {
        newest.kv_put("filler", number.to_string())?;
    }
    write(cluster, "second")?;
    newest.kv_put("filler", "last")?;
    snapshot(newest)?;
    cluster.servers().try_for_each(roll_back)?;
    older.into_iter().try_for_each(Node::start)?;
    cluster.wait("they have a leader", WITHIN, || {
        older[0].kv_put("other-history", "yes")
    })?;
    newest.start()?;
    reports(cluster, older[0], &advice)?;
    ensure!(newest.http_get("/v1/kv/other-history?stale")?.status == 404);
    older.into_iter().try_for_each(Node::kill)?;
    cluster.wait("the recovery succeeds", WITHIN, || {
        operate(newest, "recover --yes")
    })?;
    older.into_iter().try_for_each(Node::start)?;
    all_have(cluster, "second")?;
    ensure!(directories_set_aside(newest)? == 0);
    Ok(())
}
