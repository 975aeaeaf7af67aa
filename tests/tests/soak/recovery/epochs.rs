//! The long tests that belong to [`crate::docker::recovery::epochs`].

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::faults::{Faults, rounds};
use harness::phases::Phases;
use harness::{Cluster, wait};

use crate::docker::recovery::epochs::{WITHIN, json, recover, wait_for_plan, wait_voters};

#[test]
#[ignore = "takes minutes: make soak"]
fn e3_recoveries_with_seeded_kills_and_returning_servers() -> Result<()> {
    let phases = Phases::of("the same cluster is recovered again and again");
    let cluster = Cluster::of(3).workers(1).start()?;
    let mut faults = Faults::from_environment();
    for round in 0..rounds(5, 20) {
        let servers = faults.shuffled(cluster.servers().collect::<Vec<_>>());
        let survivor = servers[0];
        let lost = &servers[1..];
        cluster.wait("a write", WITHIN, || {
            survivor.kv_put(&format!("round/{round}"), "kept")
        })?;
        lost.iter().try_for_each(|node| node.kill())?;
        wait_for_plan(&cluster, survivor)?;
        let kill_after = faults
            .chance(60)
            .then(|| Duration::from_millis(faults.below(150)));
        if let Some(delay) = kill_after {
            let mut command = survivor.swarmer_as_root(&["recover", "--yes"])?.spawn()?;
            wait::briefly(delay);
            survivor.kill()?;
            command.kill()?;
            command.wait()?;
            survivor.start()?;
        }
        let begun = Instant::now();
        let output = cluster.wait("the command succeeds", WITHIN, || {
            recover(survivor, "--yes")
        })?;
        survivor.kv_put("newest", round.to_string())?;
        let took = begun.elapsed();
        let was_done = output.contains("already");
        phases.phase(&format!(
            "{round}: killed after {kill_after:?}, done before: {was_done}, writes after {took:.1?}"
        ));
        for node in lost {
            wait::briefly(Duration::from_millis(faults.below(500)));
            node.start()?;
        }
        wait_voters(&cluster, survivor, 3)?;
        cluster.wait("every node has every write", WITHIN, || {
            for node in cluster.nodes() {
                ensure!(node.kv_get("newest")? == Some(round.to_string().into_bytes()));
                let keys = json(node, "/v1/kv/round/?keys")?;
                ensure!(keys.as_array().map(Vec::len) == Some(round + 1), "{keys}");
            }
            Ok(())
        })?;
    }
    Ok(())
}
