//! The leader asks the cloud about silent nodes: if the machine was terminated, the node is removed at once.
//! Any other answer changes nothing.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::amazon::Amazon;
use harness::phases::Phases;
use harness::{Cluster, wait};

/// For the lease, the cloud's answer and the removal, on two busy cores. Without a cloud it takes ten minutes.
const SOON: Duration = Duration::from_secs(20);
/// Long enough for the cloud to be asked about a silent node twice.
const TWO_REQUESTS: Duration = Duration::from_secs(12);

fn cluster(workers: usize) -> Result<(Cluster, Amazon)> {
    let amazon = Amazon::start()?;
    let cluster = Cluster::of(3).workers(workers).prepare()?;
    amazon.adopt(cluster.nodes())?;
    cluster.start_all()?;
    cluster.wait_serving()?;
    Ok((cluster, amazon))
}

/// Waits until every node's row in the catalog has its machine's id, by which the cloud is asked.
fn wait_machines(cluster: &Cluster) -> Result<()> {
    cluster.wait(
        "each node has its machine's id in the catalog",
        SOON,
        || {
            let rows: Vec<serde_json::Value> =
                cluster.node("s1").http_get("/v1/catalog/nodes")?.json()?;
            for row in &rows {
                let expected = format!("aws/i-{}", row["Node"].as_str().unwrap_or_default());
                ensure!(row["Meta"]["swarmer-machine"] == expected.as_str(), "{row}");
            }
            Ok(())
        },
    )
}

#[test]
fn a_silent_node_on_a_terminated_machine_is_removed_within_seconds() -> Result<()> {
    let phases = Phases::of(
        "a silent node whose machine was terminated is removed within seconds; others stay",
    );
    let (cluster, amazon) = cluster(3)?;
    let s1 = cluster.node("s1");
    wait_machines(&cluster)?;

    phases.phase("w3 renews its lease, although the cloud says that it was terminated");
    amazon.change("w3", |instance| {
        "terminated".clone_into(&mut instance.state)
    });
    phases.phase("w2 is killed, and its machine runs; w1 is killed, and its machine is terminated");
    cluster.node("w2").kill()?;
    amazon.change("w1", |instance| {
        "terminated".clone_into(&mut instance.state)
    });
    cluster.node("w1").kill()?;
    let (took, gone) = wait::timed(|| {
        cluster.wait("w1 is not a member", SOON, || {
            let members = s1.members()?;
            ensure!(!members.contains(&"w1".to_owned()), "{members:?}");
            Ok(())
        })
    });
    gone?;
    phases.phase(&format!("gone after {:.1} s", took.as_secs_f64()));
    cluster.wait("the cloud was asked about w2 more than once", SOON, || {
        let asked = amazon.count("DescribeInstances i-w2");
        ensure!(asked >= 2, "{asked} times");
        Ok(())
    })?;
    wait::holds_for("w2 and w3 are members", TWO_REQUESTS, || {
        let members = s1.members()?;
        let both = ["w2", "w3"]
            .iter()
            .all(|name| members.contains(&(*name).to_owned()));
        ensure!(both, "{members:?}");
        Ok(())
    })?;
    let asked = amazon.count("DescribeInstances i-w3");
    ensure!(
        asked == 0,
        "w3 renews its lease, and was asked about {asked} times"
    );
    Ok(())
}

#[test]
fn a_terminated_leader_is_removed_from_the_voters_within_seconds() -> Result<()> {
    let phases = Phases::of(
        "a leader whose machine was terminated is removed from the voters within seconds",
    );
    let (cluster, amazon) = cluster(0)?;
    wait_machines(&cluster)?;
    let leader = cluster.leader()?.name().to_owned();
    let other = cluster.follower()?.name().to_owned();
    let other = cluster.node(&other);
    phases.phase(&format!(
        "the machine of {leader}, which leads, is terminated"
    ));
    amazon.change(&leader, |instance| {
        "shutting-down".clone_into(&mut instance.state)
    });
    cluster.node(&leader).kill()?;
    cluster.wait("two voters are left, and take writes", SOON, || {
        let voters = other.voters()?;
        let members = other.members()?;
        ensure!(
            voters == 2 && !members.contains(&leader),
            "{voters} voters, {members:?}"
        );
        other.kv_put("after", "the leader")
    })?;
    phases.phase("a new machine joins under the same name");
    let node = cluster.node(&leader);
    node.wipe()?;
    amazon.change(&leader, |instance| {
        "running".clone_into(&mut instance.state)
    });
    node.start()?;
    cluster.wait("three vote again", SOON, || {
        let voters = other.voters()?;
        ensure!(voters == 3, "{voters} voters");
        Ok(())
    })
}

#[test]
fn without_the_cloud_s_answer_a_silent_node_stays_for_its_grace_period() -> Result<()> {
    let phases =
        Phases::of("if the cloud refuses to answer, a silent node stays for its grace period");
    let (cluster, amazon) = cluster(1)?;
    wait_machines(&cluster)?;
    phases.phase("the leader's credentials lose their permissions, and w1 is killed");
    amazon.refuse(true);
    cluster.node("w1").kill()?;
    let s1 = cluster.node("s1");
    cluster.wait("the leader logs it", SOON, || {
        let logs = cluster.servers().filter(|node| {
            node.log()
                .contains("remains a member until its grace period ends")
        });
        ensure!(logs.count() == 1, "no server logs it");
        Ok(())
    })?;
    ensure!(s1.members()?.contains(&"w1".to_owned()), "it is gone");
    amazon.refuse(false);
    amazon.change("w1", |instance| {
        "terminated".clone_into(&mut instance.state)
    });
    phases.phase("it has the permissions again");
    cluster.wait("w1 is not a member", SOON, || {
        ensure!(!s1.members()?.contains(&"w1".to_owned()), "it is one");
        Ok(())
    })
}
