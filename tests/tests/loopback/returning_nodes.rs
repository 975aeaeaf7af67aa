//! Nodes that return after `timing.reap` (L5, T14).

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::phases::Phases;
use harness::process::{output, printed, run};
use harness::{Cluster, Node};

const WITHIN: Duration = Duration::from_secs(90);

fn operate(cluster: &Cluster, line: &str) -> Result<String> {
    let words: Vec<&str> = line.split(' ').collect();
    run(&mut cluster.node("s1").swarmer_as_root(&words)?)
}

fn wait_members(cluster: &Cluster, wanted: &str) -> Result<()> {
    cluster.wait(&format!("the members are {wanted}"), WITHIN, || {
        let members = cluster.node("s1").members()?.join(" ");
        ensure!(members == wanted, "{members}");
        Ok(())
    })
}

fn wait_status(cluster: &Cluster, node: &Node, wanted: &str) -> Result<String> {
    cluster.wait(
        &format!("{} reports {wanted:?}", node.name()),
        WITHIN,
        || {
            let text = printed(&output(&mut cluster.swarmer(node.name(), &["status"])?)?);
            ensure!(
                text.split_whitespace()
                    .collect::<Vec<_>>()
                    .join(" ")
                    .contains(wanted),
                "{text}"
            );
            Ok(text)
        },
    )
}

#[test]
fn t14_nodes_return_unless_an_operator_has_removed_them_or_revoked_their_token() -> Result<()> {
    let phases = Phases::of("a server and three workers are off for longer than the timeout");
    let timing = "timing: {lease: 2s, session_grace: 3s, grace: 4s, reap: 6s}\n";
    let cluster = &Cluster::of(3).workers(3).with(timing).start()?;
    let [s3, w1, w2, w3] = ["s3", "w1", "w2", "w3"].map(|name| cluster.node(name));
    wait_members(cluster, "s1 s2 s3 w1 w2 w3")?;
    [s3, w1, w2, w3].iter().try_for_each(|node| node.kill())?;
    wait_members(cluster, "s1 s2 s3")?;
    operate(cluster, "members remove w2 --yes")?;

    phases.phase("they return");
    [s3, w1, w2].iter().try_for_each(|node| node.start())?;
    wait_members(cluster, "s1 s2 s3 w1")?;
    for node in [s3, w1] {
        cluster.wait("the node takes a write", WITHIN, || {
            node.kv_put("back", node.name())
        })?;
    }
    let text = wait_status(cluster, w2, "An operator has removed the node")?;
    ensure!(
        text.contains("w2 was removed from the cluster") && !text.contains("swarmer recover"),
        "{text}"
    );

    phases.phase("a revoked token readmits nobody");
    operate(cluster, "token rotate worker --yes")?;
    w3.start()?;
    wait_status(cluster, w3, "was revoked")?;

    phases.phase("a server that an operator has removed does not report a lost quorum");
    s3.kill()?;
    operate(cluster, "members remove s3 --yes")?;
    s3.start()?;
    wait_status(cluster, s3, "An operator has removed the node")?;
    wait_members(cluster, "s1 s2 w1")
}
