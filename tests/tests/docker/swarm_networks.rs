//! The Swarm's networks have addresses that nobody else uses, and the port that the configuration names. They outlast
//! a flush of the firewall.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::lab::{self, Lab};
use harness::needs::Need;
use harness::phases::Phases;
use harness::process::{output, printed};
use harness::{Cluster, needs, swarm};

use super::up::sh;

/// For an engine to start and to create the Swarm, on two busy cores.
const SETTLES_WITHIN: Duration = Duration::from_secs(90);

#[test]
fn n4_the_swarm_s_networks_hide_no_real_ones_and_survive_a_flush() -> Result<()> {
    if !needs::met(&[lab::ENGINE_NEEDS, &[Need::Program("socat")]].concat()) {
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
    })?;

    phases.phase("another program flushes the firewall");
    a_flush_neither_lasts_nor_leaks(&lab, &cluster)
}

/// This kernel may lack ESP, so the test sends the packets of an encrypted network itself.
fn a_flush_neither_lasts_nor_leaks(lab: &Lab, cluster: &Cluster) -> Result<()> {
    let server = cluster.node("s1");
    let vxlan_id = |name: &str| {
        let network = swarm::ask(server, &format!("/networks/{name}"))?;
        let id = network["Options"]["com.docker.network.driver.overlay.vxlanid_list"].as_str();
        anyhow::Ok(id.context("the network has no ID yet")?.parse::<u32>()?)
    };
    sh(
        server,
        "docker network create --driver overlay --opt encrypted secret; docker network create bridged
        iptables -N own; iptables -A own -i eth9 -j DROP; iptables -I DOCKER-USER -j own",
    )?;
    let rules = "iptables-save | grep -e '^-A' -e ':FORWARD DROP' | sed 's/ \\[.*//'";
    let before = cluster.wait(
        "the agent guards the network and has saved the rules",
        SETTLES_WITHIN,
        || {
            sh(
                server,
                "tc filter show dev eth0 egress | grep -q bpf; grep -q eth9 /run/swarmer/iptables",
            )?;
            let saved = sh(
                server,
                &rules.replace("iptables-save", "cat /run/swarmer/iptables"),
            )?;
            ensure!(saved == sh(server, rules)?, "{saved}");
            Ok(saved)
        },
    )?;
    let plain = vxlan_id("shop")?;
    let ids = [vxlan_id("secret")?, plain];
    let other = lab.machine("other")?;
    let receiver = other.inside(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 7789)))?;
    receiver.set_read_timeout(Some(SETTLES_WITHIN))?;

    server.pause()?;
    sh(server, "nft flush ruleset; iptables -F")?;
    for id in ids {
        let header = [0x0800_0000, id << 8].map(u32::to_be_bytes).concat();
        let packet = String::from_iter(header.iter().map(|byte| format!("\\{byte:03o}")));
        sh(
            server,
            &format!(
                "printf '{packet}%60s' text | socat - UDP-SENDTO:{}:7789",
                other.address()
            ),
        )?;
    }
    let mut first = [0; 8];
    receiver.recv(&mut first)?;
    ensure!(
        first[4..] == (plain << 8).to_be_bytes(),
        "a packet of the encrypted network has left: {first:?}"
    );

    server.resume()?;
    let are_back = || {
        let sorted = |text: &str| text.lines().map(str::to_owned).collect::<BTreeSet<_>>();
        let now = sh(server, rules)?;
        ensure!(
            sorted(&now) == sorted(&before),
            "{now}\ninstead of\n{before}"
        );
        Ok(())
    };
    cluster.wait("Docker's rules are back", Duration::from_secs(30), are_back)?;
    sh(server, "iptables -t nat -F PREROUTING")?;
    cluster.wait("a single chain is back", Duration::from_secs(30), are_back)
}
