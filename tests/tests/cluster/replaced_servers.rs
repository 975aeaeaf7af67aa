//! Servers that leave, or are destroyed and start again with empty disks.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::lab::{self, Lab};
use harness::{Cluster, needs};

use super::rolled_back::operate;

const WAIT: &str = "status --wait-healthy --nodes 3 --timeout 2m";

#[test]
fn l6_a_script_replaces_all_servers_without_a_pause() -> Result<()> {
    if !needs::met(lab::NEEDS) {
        return Ok(());
    }
    // With a long lease, even a slow machine asks before the lease has lapsed.
    let plan = Cluster::of(3).with("timing: {lease: 6s}\n");
    let cluster = plan.in_lab(&Arc::new(Lab::new()?)).start()?;
    cluster.node("s1").kv_put("kept", "yes")?;
    for (name, observer) in [("s1", "s2"), ("s2", "s3"), ("s3", "s1")] {
        cluster.power_off(name)?;
        cluster.replace(name)?;
        operate(cluster.node(observer), WAIT)?;
    }
    ensure!(cluster.node("s3").kv_get("kept")?.is_some());

    // Like a blank server at the same address, a paused one still accepts connections.
    let leader = cluster.leader()?;
    let follower = cluster.follower()?;
    follower.pause()?;
    let refusal = operate(leader, "leave --yes").unwrap_err().to_string();
    ensure!(refusal.contains("loses its quorum"), "{refusal}");
    follower.resume()
}

#[test]
fn b5_the_first_server_of_a_grown_cluster_forms_no_second_one() -> Result<()> {
    let cluster = Cluster::of(3).prepare()?;
    let within = Duration::from_secs(90);
    let first = cluster.node("s1");
    first.reconfigure(|settings| {
        settings.expect = 1;
        settings.join = Vec::new();
    });
    first.start()?;
    cluster.wait("it forms a cluster", within, || first.kv_put("kept", "yes"))?;
    cluster
        .servers()
        .skip(1)
        .try_for_each(|node| node.start())?;
    operate(first, WAIT)?;
    operate(first, "members expect 3 --yes")?;
    operate(first, WAIT)?;
    first.wipe()?;
    first.start()?;
    ensure!(
        cluster
            .wait("it is in a cluster", within, || first.kv_get("kept"))?
            .is_some()
    );
    Ok(())
}

#[test]
fn a_cluster_shrinks_to_one_server() -> Result<()> {
    let cluster = Cluster::of(3).start()?;
    let leader = cluster.leader()?;
    let follower = cluster.follower()?;
    let last = cluster
        .servers()
        .find(|server| ![leader.name(), follower.name()].contains(&server.name()))
        .unwrap();
    operate(leader, "members expect 1 --yes")?;
    for node in [follower, leader] {
        operate(last, "status --wait-healthy")?;
        operate(node, "leave --yes")?;
        cluster.wait("it is no member", Duration::from_secs(40), || {
            let members = operate(last, "members")?;
            ensure!(!members.contains(node.name()), "{members}");
            Ok(())
        })?;
    }
    last.kv_put("written", "yes")
}
