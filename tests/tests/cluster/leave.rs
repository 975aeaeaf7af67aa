//! Leaving from outside: the node is named, says what it costs, and refuses what costs the quorum.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::phases::Phases;
use harness::process::{output, printed, run};

const SOON: Duration = Duration::from_secs(60);
/// The exit code of an agent that has left its cluster.
const LEFT: i32 = 10;

#[test]
fn leaving_asks_and_never_costs_the_quorum_by_mistake() -> Result<()> {
    let phases = Phases::of("`swarmer leave` asks, and never costs the quorum by mistake");
    let cluster = Cluster::of(3).start()?;
    let operator = format!("{}/", cluster.log_in()?.display());
    let swarmer = |arguments: &[&str]| {
        let s1 = cluster.node("s1");
        output(s1.swarmer(arguments)?.args(["--cluster", &operator]))
    };
    let refused = |arguments: &[&str], code: i32, why: &str| {
        let seen = swarmer(arguments)?;
        let text = printed(&seen);
        ensure!(seen.status.code() == Some(code), "{arguments:?}: {text}");
        ensure!(text.contains(why), "{arguments:?}: {text}");
        Ok(())
    };

    phases.phase("without a name, or without a terminal, nobody leaves");
    refused(&["leave"], 2, "no node was specified")?;
    refused(
        &["leave", "s3"],
        1,
        "2 voting servers remain, of which none may fail",
    )?;
    refused(&["leave", "s3"], 1, "--yes")?;
    cluster.node("s1").kv_put("a", "1")?;
    refused(&["kv", "delete", "", "--recurse"], 1, "Delete all")?;
    refused(&["members", "expect", "4"], 1, "Use an odd number")?;
    cluster.still_serves()?;

    phases.phase("while s3 is down, the others are needed");
    cluster.node("s3").kill()?;
    cluster.wait("status says that s3 is unreachable", SOON, || {
        refused(&["leave", "s2", "--yes"], 1, "s3 is unreachable")
    })?;
    refused(&["members", "remove", "s2", "--yes"], 1, "--force quorum")?;
    cluster.node("s1").kv_put("b", "2")?;

    phases.phase("s3 is back: s2 leaves, and the others go on");
    cluster.node("s3").start()?;
    cluster.wait_serving()?;
    cluster.wait("s2 may leave", SOON, || {
        run(cluster
            .node("s1")
            .swarmer(&["leave", "s2", "--yes"])?
            .args(["--cluster", &operator]))
    })?;
    let exit = cluster.node("s2").exit(SOON)?;
    ensure!(exit.code() == Some(LEFT), "it ended with {exit}");
    cluster.node("s1").kv_put("c", "3")?;
    let left = cluster.node("s3").members()?;
    ensure!(left == ["s1", "s3"], "{left:?}");
    Ok(())
}
