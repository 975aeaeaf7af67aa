//! A libvirt machine gets a new root disk, and keeps its data disk. Run by `make test-box`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::phases::Phases;
use harness::vagrant::{self, Project};
use harness::{needs, vm, wait};
use serde_json::Value;

const ADDRESS: &str = "192.168.101.101";
const ACTS_WITHIN: Duration = Duration::from_secs(600);
const RECIPE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../packer/libvirt-replace-root.sh"
);
/// Each container adds its name to a file in the volume.
const SERVICE: &str = "docker service create -q --name db --no-resolve-image --stop-grace-period 1s \
    --mount type=volume,source=data,target=/data busybox:test sh -c 'hostname >>/data/starts; exec sleep 99999'";

#[test]
#[ignore = "boots machines: make test-box"]
fn a_node_keeps_its_identity_images_and_volumes_under_a_new_root() -> Result<()> {
    if !needs::met(vagrant::MACHINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("swarmer upgrade --in-place swaps a machine's root disk");
    let project = Project::with_libvirt()?;
    for other in ["  - { name: node-2", "  - { name: node-3"] {
        project.edit(other, "#")?;
    }
    let box_file = vagrant::box_file()?;
    let box_file = box_file.to_str().context("the box's path is no text")?;
    let up = project.vagrant(&["up", "--provider=libvirt"], &[("SWARMER_BOX", box_file)])?;
    ensure!(up.success, "{}", up.output);
    project.swarmer(&["status", "--wait-healthy", "--timeout", "10m"])?;
    project.import_busybox(ADDRESS, "busybox:test")?;
    project.run(ADDRESS, SERVICE)?;
    wait::until("the volume is pinned", ACTS_WITHIN, || {
        project.swarmer(&["volume", "pin", "data"])
    })?;
    let node = identity(&project)?;
    let starts = read_volume(&project)?;

    phases.phase("a file that is not a disk image stops the upgrade before the machine is touched");
    let upgrade = |disk: &str| {
        let command = format!("{RECIPE} vagrant-dev-{{name}} {disk}");
        let options = ["--bake", "5s", "--yes"];
        project.swarmer(&[&["upgrade", "--in-place", &command], options.as_slice()].concat())
    };
    let refusal = upgrade(box_file).err().context("the box was accepted")?;
    let refusal = format!("{refusal:#}");
    ensure!(refusal.contains("not a complete qcow2 image"), "{refusal}");
    project.run(ADDRESS, "true")?;

    phases.phase("the new root is the plain disk, which has no user for Vagrant");
    let printed = upgrade(&vm::image()?.to_string_lossy())?;
    eprintln!("{printed}");
    ensure!(printed.contains("the host has rebooted"));
    let login = project.run(ADDRESS, "true").err();
    let login = format!("{:#}", login.context("the old root still runs")?);
    ensure!(login.contains("Permission denied"), "{login}");
    ensure!(identity(&project)? == node);
    wait::until("the service writes to its old file", ACTS_WITHIN, || {
        let now = read_volume(&project)?;
        ensure!(now.starts_with(&starts) && now != starts, "{now}");
        Ok(())
    })
}

/// The node's IDs in the cluster and in the Swarm.
fn identity(project: &Project) -> Result<(Value, String)> {
    let status: Value = serde_json::from_str(&project.swarmer(&["status", "--json"])?)?;
    let id = status["members"][0].get("id").context("no member")?;
    Ok((id.clone(), docker(project, "node ls --quiet")?))
}

fn read_volume(project: &Project) -> Result<String> {
    docker(
        project,
        "run --rm --volume data:/data:ro busybox:test cat /data/starts",
    )
}

fn docker(project: &Project, arguments: &str) -> Result<String> {
    let line = format!("docker vagrant:dev -- {arguments}");
    project.swarmer(&line.split(' ').collect::<Vec<_>>())
}
