//! A service with two replicated volumes on a worker, which reaches the cluster's record only through a server.

use anyhow::{Result, ensure};
use harness::phases::Phases;
use serde_json::{Value, json};

use crate::docker::replication::site::Site;

const FILE: &str = "/var/lib/docker/volumes/shop_files/_data/upload";

fn add_volume(file: &mut Value) {
    file["volumes"]["files"] = json!({});
    let service = &mut file["services"]["db"];
    service["volumes"]
        .as_array_mut()
        .unwrap()
        .push(json!("files:/files"));
    let constraints = service["deploy"]["placement"]["constraints"].as_array_mut();
    constraints
        .unwrap()
        .push(json!("node.labels.volume.shop_files == here"));
}

#[test]
#[ignore = "takes minutes: make soak"]
fn two_volumes_fail_over_from_a_worker_which_then_leaves() -> Result<()> {
    let phases = Phases::of("three servers and a worker run PostgreSQL");
    let Some(site) = Site::with_workers(1)? else {
        return Ok(());
    };
    site.run(|site| {
        phases.phase("a volume that the service gets later is replicated too");
        site.operator.run("volume move shop_db s2")?;
        site.operator
            .run("volume replicate shop_db --standby w1 --yes")?;
        site.deploy(add_volume)?;
        site.heals()?;
        let volumes = site.operator.run("volume ls")?;
        ensure!(volumes.matches("in sync on w1").count() == 2, "{volumes}");

        phases.phase("both volumes move to the worker, and fail over from it");
        site.operator.run("volume move shop_db w1")?;
        site.heals()?;
        site.guest("w1")
            .sh(&format!("echo picture >{FILE}; sync {FILE}"))?;
        site.power_off("w1")?;
        site.fails_over_from("w1")?;
        ensure!(site.guest("s2").sh(&format!("cat {FILE}"))? == "picture\n");
        site.power_on("w1")?;
        site.heals()?;

        phases.phase("the worker leaves with the volumes, and a server becomes the standby");
        site.operator.run("volume move shop_db w1")?;
        site.guest("w1").sh("swarmer leave --yes")?;
        site.until("two servers have the volumes", |volume| {
            volume["home"] != "w1" && volume["replication"]["standby"] != "w1"
        })?;
        let (owner, _) = site.in_sync()?;
        ensure!(site.guest(&owner).sh(&format!("cat {FILE}"))? == "picture\n");
        site.has_all_rows()?;

        phases.phase("removing the stack with its volumes sets their data aside");
        let removed = site.operator.run("down --name shop --volumes --yes")?;
        ensure!(removed.contains("shop_files/aside-"), "{removed}");
        Ok(())
    })
}
