//! The long tests that belong to [`crate::docker::upgrade`].

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::lab::{self, Lab};
use harness::needs::{self};
use harness::phases::Phases;
use harness::process::{self};
use harness::{swarm, wait};
use serde_json::json;

use super::swarm::old_swarm;
use crate::docker::upgrade::{Cloud, SETTLES_WITHIN};

#[test]
#[ignore = "takes many minutes: make soak"]
fn an_undo_names_the_fields_that_services_have_lost() -> Result<()> {
    let needed = [lab::ENGINE_NEEDS, &[lab::IMAGE_ENGINE]].concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let phases = Phases::of("an undo brings an older engine, which drops fields of services");
    let lab = Arc::new(Lab::new()?);
    let cluster = old_swarm(&lab, None)?;
    let cloud = Cloud::of(&cluster, Some(&lab))?;
    let (code, output) = cloud.upgrade(None, &[], None)?;
    eprintln!("{output}");
    ensure!(code == Some(0), "{code:?}: {output}");
    let leads = [
        "handing the Swarm's leadership over",
        "leads the Swarm until",
    ];
    ensure!(leads.iter().any(|one| output.contains(one)), "{output}");

    phases.phase("a service gets a field that only the newer engine knows");
    swarm::change(cluster.node("s1"), "web", |spec| {
        spec["Mode"]["Replicated"]["Replicas"] = json!(2);
        spec["TaskTemplate"]["ContainerSpec"]["Privileges"] = json!({ "NoNewPrivileges": true });
    })?;
    cluster.wait("both instances run", SETTLES_WITHIN, || {
        wait::briefly(Duration::from_millis(250));
        let services = swarm::services(cluster.node("s1"))?;
        ensure!(services[0].running == 2, "{services:?}");
        Ok(())
    })?;
    cloud.old_engine.store(true, Ordering::Relaxed);
    let (code, output) = cloud.upgrade(None, &["undo", "--spread"], None)?;
    eprintln!("{output}");
    ensure!(code == Some(0), "{code:?}: {output}");
    let field = "web: TaskTemplate.ContainerSpec.Privileges.NoNewPrivileges";
    ensure!(output.contains(field), "{output}");
    ensure!(
        output.contains("rebalancing the tasks of service web"),
        "{output}"
    );
    let services = swarm::services(cluster.node("s1"))?;
    ensure!(services[0].running == 2, "{services:?}");
    let status = ["upgrade", "status", "--cluster", &cloud.operator];
    let status = process::run(&mut cloud.swarmer(&status)?)?;
    ensure!(status.contains(field), "{status}");
    Ok(())
}
