//! Two of three servers are lost with their Docker Engines, and later return.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::{Cluster, needs, process, swarm};

use super::survivor;

const WRITES_WITHIN: Duration = Duration::from_secs(60);
/// A minute without a manager, and a recovery that a busy engine may have to repeat.
const SWARM_WITHIN: Duration = Duration::from_secs(300);

#[test]
fn s4_one_command_recovers_the_cluster_and_its_swarm() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("two of three servers are lost, and the third recovers the cluster");
    let lab = Arc::new(Lab::new()?);
    let plan = Cluster::of(3).workers(1).in_lab(&lab).docker().registry();
    let cluster = plan.start()?;
    survivor::prepare(&cluster)?;
    let s1 = cluster.node("s1");
    cluster.wait("three engines manage the Swarm", SWARM_WITHIN, || {
        swarm::has_managers(s1, 3)
    })?;
    let services = swarm::services(s1)?.len();

    phases.phase("s2 and s3 lose power");
    cluster.power_off("s2")?;
    cluster.power_off("s3")?;
    survivor::before(&cluster)?;

    phases.phase("swarmer recover");
    let begun = Instant::now();
    let mut command = s1.swarmer_as_root(&["recover", "--yes"])?;
    // The command goes on to list the losses after the cluster accepts writes.
    let command = std::thread::spawn(move || process::run(&mut command));
    let write = || cluster.node("w1").kv_put("after", "the recovery");
    let written = cluster.wait("a write succeeds", WRITES_WITHIN, write);
    phases.phase(&format!("writes after {:.1?}", begun.elapsed()));
    let output = command
        .join()
        .map_err(|_| anyhow!("the thread panicked"))??;
    written?;
    eprintln!("{output}");
    survivor::after(&cluster, &output)?;
    cluster.wait("the Swarm has its services", SWARM_WITHIN, || {
        swarm::has_managers(s1, 1)?;
        ensure!(swarm::services(s1)?.len() == services);
        Ok(())
    })?;
    phases.phase(&format!("the Swarm works after {:.0?}", begun.elapsed()));
    survivor::after_swarm(&cluster)?;

    phases.phase("s2 and s3 return with their old disks");
    cluster.power_on("s2")?;
    cluster.power_on("s3")?;
    cluster.wait("they manage the recovered Swarm", SWARM_WITHIN, || {
        for server in cluster.servers() {
            swarm::has_managers(server, 3)?;
            let info = swarm::ask(server, "/swarm")?;
            let generation = &info["Spec"]["Labels"]["swarmer.generation"];
            ensure!(
                generation.is_string(),
                "{} runs the old Swarm",
                server.name()
            );
            ensure!(server.kv_get("after")?.is_some());
        }
        Ok(())
    })
}
