//! A manager of the Swarm that comes back at another address, with the same disk.

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::process::run;
use harness::{Cluster, needs, swarm, wait};

use crate::docker::new_address::SOON;

/// Waits until three engines manage the Swarm, each listed at its server's address, and nothing else is
/// listed.
fn managers_are_listed_where_they_are(cluster: &Cluster) -> Result<()> {
    cluster.wait("managers are listed where they are", 3 * SOON, || {
        let nodes = swarm::ask(cluster.node("s1"), "/nodes")?;
        let nodes = nodes.as_array().context("no list")?;
        let mut listed: Vec<&str> = nodes
            .iter()
            .filter(|node| node["ManagerStatus"]["Reachability"] == "reachable")
            .filter_map(|node| node["ManagerStatus"]["Addr"].as_str())
            .collect();
        let mut wanted: Vec<String> = cluster
            .servers()
            .map(|server| format!("{}:2377", server.address()))
            .collect();
        listed.sort_unstable();
        wanted.sort_unstable();
        ensure!(
            nodes.len() == 3 && listed == wanted,
            "{listed:?}, not {wanted:?}"
        );
        Ok(())
    })
}

#[test]
#[ignore = "make release-check"]
fn managers_that_come_back_elsewhere_join_again() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("machines with managers get other addresses, with their disks");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).in_lab(&lab).docker().start()?;
    managers_are_listed_where_they_are(&cluster)?;
    for orderly in [true, false] {
        let leader = swarm::leader(cluster.node("s1"))?;
        phases.phase(&format!(
            "{leader}, which leads the Swarm, {} and starts elsewhere",
            if orderly {
                "is shut down"
            } else {
                "loses power"
            }
        ));
        if orderly {
            cluster.shut_down(&leader)?;
        } else {
            cluster.power_off(&leader)?;
        }
        cluster.power_on_elsewhere(&leader)?;
        let (took, listed) = wait::timed(|| managers_are_listed_where_they_are(&cluster));
        listed?;
        eprintln!(
            "    all managers are at home after {:.1} s",
            took.as_secs_f64()
        );
        run(&mut cluster.swarmer("s1", &["status", "--wait-healthy", "--timeout", "2m"])?)?;
    }
    cluster.still_serves()
}
