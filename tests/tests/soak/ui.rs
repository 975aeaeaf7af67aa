//! The web UI on a phone, with long lists, and in an operator's hands.

use std::io::{BufRead as _, BufReader};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use harness::images::{self, Acknowledged, Client};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::process::{self, Process};
use harness::{Cluster, binary, needs};

use crate::docker::ui::{ACTS_WITHIN, NEEDS, Root, browser, uses};

#[test]
#[ignore = "make release-check"]
fn stacks_tasks_and_deploys_are_shown_in_every_state() -> Result<()> {
    if !needs::met(NEEDS) {
        return Ok(());
    }
    let cluster = Cluster::of(1).start()?;
    uses("applications", cluster.node("s1"))
}

#[test]
#[ignore = "make release-check"]
fn every_page_fits_a_phone() -> Result<()> {
    if !needs::met(NEEDS) {
        return Ok(());
    }
    let cluster = Cluster::of(1).start()?;
    uses("widths", cluster.node("s1"))
}

#[test]
#[ignore = "make release-check"]
fn ten_thousand_instances_are_one_list() -> Result<()> {
    if !needs::met(NEEDS) {
        return Ok(());
    }
    let cluster = Cluster::of(1).start()?;
    uses("many", cluster.node("s1"))
}

#[test]
#[ignore = "make release-check"]
fn an_operator_removes_an_image_and_a_dead_node() -> Result<()> {
    if !needs::met(&[NEEDS, images::NEEDS].concat()) {
        return Ok(());
    }
    let phases = Phases::of("an operator removes an image and a dead node");
    let cluster = Cluster::of(3).workers(1).registry().start()?;
    let pushed = Acknowledged::default();
    let pusher = Client::of(&cluster)?.push("app", [cluster.node("s1")], &pushed)?;
    cluster.wait("an image is there", ACTS_WITHIN, || {
        ensure!(pushed.count() > 0, "none yet");
        Ok(())
    })?;
    drop(pusher);

    phases.phase("from a machine that is no node, over TLS");
    let mut page = Command::new(binary::swarmer()?);
    page.arg("ui").arg(cluster.log_in()?);
    let mut page = Process::spawn_piped("swarmer ui", page)?;
    let output = page.child().stdout.take().context("no output")?;
    let address = BufReader::new(output).lines().next().context("no line")??;
    let (url, key) = address.split_once("/ui/").context("no address")?;
    process::run(browser("upgrade", url)?.arg(key))?;
    cluster.node("w1").kill()?;
    process::run(browser("operator", url)?.arg(key))?;
    let members = cluster.node("s1").members()?;
    ensure!(!members.contains(&"w1".to_owned()), "{members:?}");

    phases.phase("from a phone");
    let mut code = Command::new(binary::swarmer()?);
    let output = process::run(code.args(["ui", "--code", "--json"]).arg(cluster.log_in()?))?;
    let output: serde_json::Value = serde_json::from_str(&output)?;
    let address = output["Address"].as_str().context("no address")?;
    let (url, code) = address.split_once("/ui/").context("no page")?;
    process::run(browser("phone", url)?.arg(code))?;

    phases.phase("with a viewer's token");
    let mut create = Command::new(binary::swarmer()?);
    create.args(["token", "create", "viewer", "--cluster"]);
    let token = process::run(create.arg(cluster.log_in()?))?;
    process::run(browser("token", url)?.arg(token.trim())).map(drop)
}

#[test]
#[ignore = "make release-check"]
fn an_operator_sees_why_a_service_does_not_run_and_repairs_it() -> Result<()> {
    if !needs::met(&[NEEDS, lab::ENGINE_NEEDS].concat()) {
        return Ok(());
    }
    let phases = Phases::of("an operator sees why a service does not run, and repairs it");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).workers(1).in_lab(&lab).docker().start()?;
    let server = cluster.node("s1");
    let nodes = |state: &str| {
        let listed = cluster.engine("s1").docker(&["node", "ls"])?;
        ensure!(listed.matches(state).count() > 0, "{listed}");
        Ok(listed.matches("Ready").count())
    };
    cluster.wait("both engines are in the Swarm", ACTS_WITHIN, || {
        ensure!(nodes("Ready")? == 2, "one is");
        Ok(())
    })?;
    for name in ["s1", "w1"] {
        cluster.engine(name).import_busybox("busybox:test")?;
    }
    // A failover would make Swarm forget the worker's task, and the last phase needs that task.
    let create = "service create -d --no-resolve-image --name greeter --env A=b --label swarmer.failover=off --env SERVICE_NAME=hi -p 8080 --mount src=greetings,dst=/data,volume-opt=type=ramfs,volume-opt=device=greetings";
    let says = "while true; do echo hello; sleep 1; done";
    let create: Vec<&str> = create
        .split(' ')
        .chain(["busybox:tset", "sh", "-c", says])
        .collect();
    cluster.engine("s1").docker(&create)?;

    phases.phase("as root on the node");
    let root = Root::on(server)?;
    let person = |act: &str| root.does(act, &[]);
    person("deploy")?;
    person("run")?;
    person("drain")?;
    let scaled = process::output(&mut server.swarmer_as_root(&["scale", "greeter=2"])?)?;
    let warning = process::printed(&scaled);
    ensure!(
        !scaled.status.success()
            && warning.contains("2 replicas of greeter would write to greetings"),
        "{warning}"
    );
    person("typo")?;
    let repair = "service update -d --no-resolve-image --image busybox:test greeter";
    let repair: Vec<&str> = repair.split(' ').collect();
    cluster.engine("s1").docker(&repair)?;
    person("swarm")?;
    // What it did not change is as it was.
    let format = "{{json .Spec.TaskTemplate.ContainerSpec.Env}} {{json .Spec.Labels}} {{.Spec.Mode.Replicated.Replicas}}";
    let spec = ["service", "inspect", "greeter", "--format", format];
    let spec = cluster.engine("s1").docker(&spec)?;
    ensure!(
        spec.trim() == r#"["A=b","SERVICE_NAME=hi"] {"swarmer.failover":"off"} 2"#,
        "{spec}"
    );

    phases.phase("the worker loses power: the rest of the log is there");
    cluster.engine("w1").kill()?;
    cluster.wait("the Swarm notices", ACTS_WITHIN, || nodes("Down").map(drop))?;
    person("log")
}
