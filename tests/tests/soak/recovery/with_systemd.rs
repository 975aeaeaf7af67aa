//! The off-site backup and the restore on machines with systemd, where the package's units confine the agent and
//! start the engine.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::new_token;
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::systemd::{self, BootedMachine};
use harness::{process, wait};

const WITHIN: Duration = Duration::from_secs(120);
const HEALTHY: &str = "swarmer status --wait-healthy --timeout 1s";
const ROWS: &str = "/var/lib/docker/volumes/data/_data/rows";
/// Mounts another file system than the machine's root on `/mnt`, now and at every boot.
const MOUNT_SHARE: &str = "mkdir /var/lib/containerd/share && \
    echo /var/lib/containerd/share /mnt none bind > /etc/fstab && mount /mnt";

fn eventually(machine: &BootedMachine, fact: &str, line: &str) -> Result<String> {
    wait::until(fact, WITHIN, || {
        wait::briefly(Duration::from_millis(200));
        machine.run(line)
    })
    .with_context(|| machine.journal().unwrap_or_default())
}

/// Returns an archive of `/mnt`, which holds the repository and the recovery key.
fn back_up_a_cluster() -> Result<Vec<u8>> {
    let token = new_token()?;
    let mut machine = BootedMachine::new(&format!(
        "stack: test\ndc: dev\nrole: server\nexpect: 1\nadmin_network: ADDRESS\ntoken: {token}\n\
         dns: {{ recursors: [] }}\n"
    ))?;
    machine.power_on()?;
    eventually(&machine, "the cluster is healthy", HEALTHY)?;
    machine.run(&format!("{MOUNT_SHARE} && systemctl restart swarmer"))?;
    eventually(&machine, "the cluster is healthy", HEALTHY)?;
    machine.run(&format!(
        "docker volume create data && echo saved > {ROWS} && swarmer kv put motto kept && \
         echo hidden | docker secret create password - && \
         docker service create -d --no-resolve-image --name db --replicas 0 --secret password \
         --mount source=data,target=/data --constraint node.labels.volume.data==here none"
    ))?;
    eventually(&machine, "the volume is pinned", "swarmer volume ls data")?;
    machine.run(
        "swarmer backup to /mnt/prod && swarmer backup now && swarmer backup verify && \
         swarmer backup key > /mnt/recovery.key",
    )?;
    let archive = process::output(machine.command("tar")?.args(["-cC", "/mnt", "."]))?;
    ensure!(archive.status.success(), "tar has failed");
    Ok(archive.stdout)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_machine_with_only_the_package_restores_the_cluster() -> Result<()> {
    if !needs::met(&[systemd::NEEDS, &[Need::Program("restic")]].concat()) {
        return Ok(());
    }
    let phases = Phases::of("a machine with systemd restores a cluster");
    phases.phase("a server backs up to a mounted share, and is lost");
    let archive = back_up_a_cluster()?;

    phases.phase("a machine without a configuration boots");
    let mut machine = BootedMachine::new("")?;
    machine.power_on()?;
    eventually(&machine, "Docker runs", "docker info")?;
    machine.run(MOUNT_SHARE)?;
    let unpacked = process::with_input(machine.command("tar")?.args(["-xC", "/mnt"]), &archive)?;
    ensure!(unpacked.status.success(), "{}", process::printed(&unpacked));

    phases.phase("one command restores the cluster, and starts the agent and the proxy");
    machine.run("systemctl stop swarmer-entry")?;
    let printed = machine
        .run("timeout 300 swarmer restore /mnt/prod --key-file /mnt/recovery.key --yes 2>&1")
        .with_context(|| machine.journal().unwrap_or_default())?;
    ensure!(printed.contains("Starting the agent"), "{printed}");
    machine.run("systemctl is-active swarmer-entry")?;
    let contents = format!(
        "cat {ROWS} && swarmer kv get motto && docker secret ls --format {{{{.Name}}}} && \
         docker service ls --format {{{{.Name}}}}"
    );
    let expected = ["saved", "kept", "password", "db"];
    let restored = machine.run(&contents)?;
    ensure!(restored.split_whitespace().eq(expected), "{restored}");

    phases.phase("the machine reboots, is healthy, and makes the next backup");
    machine.power_off()?;
    machine.power_on()?;
    eventually(&machine, "the cluster is healthy", HEALTHY)?;
    let rebooted = machine.run(&contents)?;
    ensure!(rebooted.split_whitespace().eq(expected), "{rebooted}");
    machine.run("swarmer backup now && swarmer backup verify")?;
    Ok(())
}
