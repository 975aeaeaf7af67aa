//! The path of the overlay networks: `swarmer init` proves it, and the nodes keep checking it.

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::systemd::{BootedMachine, Site};
use harness::{process, wait};
use serde_json::Value;

use super::ensure_contains;

/// The MTU of the third host, which is the smallest.
const MTU: u32 = 1450;
/// The nodes notice an encrypted network within a minute, and judge a probe after 65 seconds more.
const FOUND_WITHIN: Duration = Duration::from_secs(240);

pub(super) fn on_router(site: &Site, line: &str) -> Result<()> {
    process::run(site.on_router("sh").args(["-ec", line])).map(drop)
}

/// Replaces the rules of the provider's firewall.
pub(super) fn provider_drops(site: &Site, rules: &[String]) -> Result<()> {
    let rules: Vec<String> = rules.iter().map(|rule| format!("{rule} drop;")).collect();
    let table = format!(
        "table ip provider {{ chain pass {{ type filter hook forward priority 0; {} }}; }}",
        rules.join(" ")
    );
    on_router(
        site,
        &format!("nft 'add table ip provider; delete table ip provider; {table}'"),
    )
}

pub(super) fn lower_the_mtu(site: &Site, host: &BootedMachine) -> Result<()> {
    host.run(&format!("ip link set eth0 mtu {MTU}"))?;
    on_router(site, &format!("ip link set {} mtu {MTU}", host.name()))
}

/// The check has left nothing behind, and all networks fit the smallest MTU.
pub(super) fn networks_fit(hosts: &[BootedMachine]) -> Result<()> {
    let list = r#"docker network inspect $(docker network ls -q -f driver=overlay) \
        -f '{{.Name}}={{index .Options "com.docker.network.driver.mtu"}}' | sort"#;
    let networks = hosts[0].run(list)?;
    ensure!(
        networks == format!("ingress={MTU}\nshop_default={MTU}\n"),
        "{networks}"
    );
    for host in hosts {
        let left = host.run(
            "docker ps -aq -f label=swarmer.setup-check; docker images -q '*/swarmer/check'",
        )?;
        ensure!(left.is_empty(), "{} still has {left}", host.name());
    }
    Ok(())
}

/// Makes the nodes probe ESP too. The network needs no container for that, so the kernel needs no ESP.
pub(super) fn add_an_encrypted_network(manager: &BootedMachine) -> Result<()> {
    let mtu = format!("com.docker.network.driver.mtu={MTU}");
    manager
        .run(&format!(
            "docker network create -d overlay -o encrypted -o {mtu} secret"
        ))
        .map(drop)
}

/// The findings about the overlay networks, each as its code, its evidence and its fix.
fn findings(site: &Site) -> Result<Vec<String>> {
    let status: Value = serde_json::from_str(&site.run("swarmer status --json")?)?;
    let all = status["findings"].as_array().into_iter().flatten();
    let texts = all.map(|finding| {
        format!(
            "{} {} {}",
            finding["code"], finding["evidence"], finding["next"]
        )
    });
    Ok(texts
        .filter(|text| text.starts_with("\"overlay_"))
        .collect())
}

fn wait_for(site: &Site, count: usize) -> Result<Vec<String>> {
    wait::until(
        &format!("status has {count} findings about the overlay"),
        FOUND_WITHIN,
        || {
            wait::briefly(Duration::from_secs(2));
            let found = findings(site)?;
            ensure!(found.len() == count, "{found:#?}");
            Ok(found)
        },
    )
}

/// `init` is the command that has created the cluster.
pub(super) fn faults_are_named(site: &Site, hosts: &[BootedMachine], init: &str) -> Result<()> {
    ensure!(findings(site)?.is_empty(), "{:#?}", findings(site)?);
    let to = |index: usize, rule: &str| format!("ip daddr {} {rule}", hosts[index].address());
    let faults = [
        to(0, "udp dport 4789 meta length gt 1410"),
        to(1, "udp dport 4789"),
        to(2, "meta l4proto 50"),
    ];
    provider_drops(site, &faults)?;
    ensure_contains(
        &site.fails(init)?,
        &[
            "no packet crosses an overlay network between host1 and host2",
            "4789/udp",
        ],
    )?;
    let found = wait_for(site, 3)?;
    for parts in [
        ["overlay_blocked", "from host1 to host2", "Allow 4789/udp"],
        ["overlay_esp_blocked", "from host1 to host3", "protocol 50"],
        [
            "overlay_loses_large_packets",
            "from host3 to host1",
            "to 1400",
        ],
    ] {
        let is_named = found
            .iter()
            .any(|finding| parts.iter().all(|part| finding.contains(part)));
        ensure!(is_named, "{parts:?} is not in {found:#?}");
    }
    site.fails("swarmer status --check")?;
    provider_drops(site, &[])?;
    wait_for(site, 0).map(drop)
}
