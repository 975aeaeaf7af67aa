//! Replicates the volume of the project that [`super::check_up`] has deployed, with the real WireGuard and systemd.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::Project;
use super::compose::HOST;
use crate::wait;

const WITHIN: Duration = Duration::from_secs(900);
const PAGE: &str = "/var/lib/docker/volumes/shop_data/_data/index.html";
/// Each script lets ssh end first.
const RESTARTS: [(&str, &str); 2] = [
    ("a power cut", "echo b >/proc/sysrq-trigger"),
    ("an orderly reboot", "systemctl reboot"),
];

/// Waits until the cluster is healthy and the replicas are in sync. Returns the owner's name.
fn owner_in_sync(project: &Project) -> Result<String> {
    wait::until("the replicas are in sync", WITHIN, || {
        wait::briefly(Duration::from_secs(5));
        project.swarmer(&["status", "--check"])?;
        let volume: Value =
            serde_json::from_str(&project.swarmer(&["volume", "ls", "shop_data", "--json"])?)?;
        let replication = &volume["replication"];
        ensure!(
            replication["mounted"] == true && replication["risk"].is_null(),
            "{volume}"
        );
        Ok(volume["home"].as_str().unwrap_or_default().to_owned())
    })
}

/// Restarts the volume's node in both ways. The other nodes must serve what was written just before.
pub(super) fn check(project: &Project, machines: [(&str, &str); 3]) -> Result<()> {
    eprint!(
        "{}",
        project.swarmer(&["volume", "replicate", "shop_data", "--yes"])?
    );
    for (event, script) in RESTARTS {
        let owner = owner_in_sync(project)?;
        let (own, others): (Vec<_>, Vec<_>) =
            machines.into_iter().partition(|(name, _)| *name == owner);
        let address = own.first().context("no owner")?.1;
        let other = others[0].1;
        let received = project.run(address, "wg show swarmer-wg transfer | cut -f 2")?;
        ensure!(
            received.lines().any(|bytes| bytes != "0"),
            "WireGuard has received {received}"
        );
        project.run(
            address,
            &format!(
                "echo {event} >>{PAGE} && sync {PAGE} && systemd-run --on-active=2 sh -c '{script}'"
            ),
        )?;
        wait::until(&format!("the shop is back after {event}"), WITHIN, || {
            wait::briefly(Duration::from_secs(2));
            let volume: Value = serde_json::from_str(&project.swarmer(&[
                "volume",
                "ls",
                "shop_data",
                "--json",
            ])?)?;
            ensure!(volume["home"] != owner, "{volume}");
            let page = project.https(HOST, other)?;
            ensure!(page.contains(event), "{page}");
            Ok(())
        })?;
        owner_in_sync(project)?;
        if script.contains("reboot") {
            let log = project.run(
                address,
                "journalctl -b -1 -o cat -u swarmer-replication -u var-lib-docker.mount",
            )?;
            ensure!(
                log.contains("Stopped swarmer-replication") && !log.contains("Failed"),
                "{log}"
            );
        }
    }
    Ok(())
}
