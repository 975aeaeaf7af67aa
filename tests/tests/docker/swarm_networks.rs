//! The Swarm's networks have addresses that nobody else uses, and the port that the configuration names.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::process::{output, printed};
use harness::{Cluster, needs, swarm};

/// For an engine to start and to create the Swarm, on two busy cores.
const SETTLES_WITHIN: Duration = Duration::from_secs(90);

#[test]
fn the_swarm_s_networks_hide_no_real_ones() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a Swarm on a site whose addresses Docker would use for its networks");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).in_lab(&lab).docker().prepare()?;
    let server = cluster.node("s1");
    server.reconfigure(|settings| {
        settings.docker = "{ enabled: true, data_port: 7789 }".to_owned();
    });
    cluster.start_all()?;
    cluster.wait("its engine manages the Swarm", SETTLES_WITHIN, || {
        swarm::has_managers(server, 1)
    })?;
    let port = swarm::ask(server, "/info")?["Swarm"]["Cluster"]["DataPathPort"].clone();
    ensure!(port == 7789, "{port}");
    cluster.wait("ingress has an address", SETTLES_WITHIN, || {
        let ingress = swarm::ask(server, "/networks/ingress")?;
        let subnet = &ingress["IPAM"]["Config"][0]["Subnet"];
        // The lab is in 10.77.0.0/24.
        ensure!(subnet == "10.228.0.0/24", "{subnet}");
        Ok(())
    })?;

    phases.phase("somebody makes a network with the site's addresses: status says so");
    let create = "network create --driver overlay --subnet 10.77.0.128/25 shop";
    let create: Vec<&str> = create.split_whitespace().collect();
    cluster.engine("s1").docker(&create)?;
    server.restart()?;
    cluster.wait("status names it", SETTLES_WITHIN, || {
        let text = printed(&output(&mut cluster.swarmer("s1", &["status"])?)?);
        ensure!(text.contains("shop has 10.77.0.128/25"), "{text}");
        Ok(())
    })
}
