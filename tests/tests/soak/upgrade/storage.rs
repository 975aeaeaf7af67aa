//! The storage of the previous release is adopted where it is, also after a rollback.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, ensure};
use harness::lab::Lab;
use harness::phases::Phases;
use harness::{Cluster, binary, process};

use crate::docker::up::{BASE, Project, WITH_VOLUME, is_possible, set_up, sh, until};

/// A service for each kind of storage. Each writes a line whenever it starts.
fn stack_file(kinds: &[(&str, &str, &str)], mode: &str) -> String {
    let services = kinds.iter().map(|(name, image, keys)| {
        let command = "[sh, -c, 'hostname >>/data/starts; exec sleep 86400']";
        format!("  {name}: {{ image: {image}, command: {command}, stop_signal: SIGKILL, {mode} {keys} }}\n")
    });
    format!(
        "services:\n{}volumes: {{ rows: {{}}, own: {{}} }}\n",
        String::from_iter(services)
    )
}

/// Each container that has ever run, with its node, its state and its data.
fn containers(cluster: &Cluster) -> Result<Vec<String>> {
    let list = "for id in $(docker ps -aq -f label=com.docker.swarm.task | sort); do
        echo $(hostname) $(docker inspect -f '{{.Name}} {{.State.StartedAt}}' $id) $(docker exec $id cat /data/starts 2>&1)
    done";
    cluster.nodes().iter().map(|node| sh(node, list)).collect()
}

fn change_programs(cluster: &Cluster, program: Option<&Path>) -> Result<()> {
    for node in cluster.nodes() {
        node.terminate()?;
        node.run_with(program);
        node.start()?;
        cluster.wait_serving()?;
    }
    Ok(())
}

/// Deploys with the `old` program, and with plain Docker. Returns each project with the command that deploys it.
fn deploy_each_kind<'c>(
    cluster: &'c Cluster,
    old: &Path,
) -> Result<Vec<(Project<'c>, &'static str)>> {
    let mut projects = Vec::new();
    for (name, command, mode) in [
        ("shop", "up", "restart: always,"),
        ("wiki", "deploy compose.yaml", ""),
    ] {
        let directory = format!("/var/lib/{name}");
        for node in cluster.nodes() {
            sh(node, &format!("mkdir {directory}"))?;
        }
        let single = "deploy: { endpoint_mode: dnsrr }";
        let kinds = [
            (
                "named",
                BASE,
                &*format!("volumes: ['rows:/data'], {single}"),
            ),
            (
                "host",
                BASE,
                &format!("volumes: ['{directory}:/data'], {single}"),
            ),
            ("anonymous", BASE, &format!("volumes: [/data], {single}")),
            ("image", WITH_VOLUME, single),
            (
                "global",
                BASE,
                "volumes: ['own:/data'], deploy: { mode: global, endpoint_mode: dnsrr }",
            ),
            (
                "replicas",
                WITH_VOLUME,
                "deploy: { replicas: 2, endpoint_mode: dnsrr }",
            ),
        ];
        let project = Project::new(cluster, name)?;
        project.write("compose.yaml", &stack_file(&kinds, mode))?;
        process::run(project.program(old).args(command.split(' ')).arg("--yes"))?;
        projects.push((project, command));
    }
    let create = "docker service create -q --endpoint-mode dnsrr --stop-signal SIGKILL --name";
    let command = "sh -c 'hostname >>/data/starts; exec sleep 86400'";
    sh(
        cluster.node("s1"),
        &format!(
            "{create} plain --mount source=plain,target=/data {BASE} {command}; {create} loose {WITH_VOLUME} {command}"
        ),
    )?;
    Ok(projects)
}

#[test]
#[ignore = "make release-check"]
fn v10_an_upgrade_and_its_rollback_restart_move_and_lose_nothing() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let phases =
        Phases::of("each kind of storage survives an upgrade, its rollback and another upgrade");
    let old = binary::previous_release()?;
    let lab = Arc::new(Lab::new()?);
    let cluster = &Cluster::of(1)
        .workers(1)
        .in_lab(&lab)
        .docker()
        .registry()
        .prepare()?;
    cluster.run_with(Some(&old));
    cluster.start_all()?;
    cluster.wait_serving()?;
    set_up(cluster)?;
    let projects = deploy_each_kind(cluster, &old)?;
    let before = containers(cluster)?;
    let is_unchanged = || {
        let now = containers(cluster)?;
        ensure!(now == before, "{now:#?}, not {before:#?}");
        Ok(())
    };

    phases.phase("the upgrade");
    change_programs(cluster, None)?;
    let wiki = &projects[1].0;
    until(cluster, "the storage is adopted", || {
        for stack in ["shop", "wiki"] {
            let host = wiki.docker(&format!("service inspect {stack}_host"))?;
            ensure!(host.contains("node.labels.swarmer.machine."), "{host}");
            let named = wiki.docker(&format!("service inspect {stack}_named"))?;
            ensure!(named.contains("node.labels.volume."), "{named}");
        }
        Ok(())
    })?;
    is_unchanged()?;

    for (program, phase) in [(Some(&*old), "the rollback"), (None, "the second upgrade")] {
        phases.phase(phase);
        change_programs(cluster, program)?;
        until(cluster, "the nodes are back", || {
            process::run(wiki.program(&old).args(["volume", "ls"]))
        })?;
        for (project, command) in projects.iter().filter(|_| program.is_none()) {
            project.run(command)?;
        }
        is_unchanged()?;
    }

    phases.phase("the next tasks find the data");
    let kinds = ["named", "host", "anonymous", "image"];
    let services = kinds
        .iter()
        .flat_map(|kind| [format!("shop_{kind}"), format!("wiki_{kind}")]);
    for service in &Vec::from_iter(services.chain(["plain".to_owned()])) {
        wiki.run(&format!("restart {service}"))?;
        let starts = wiki.inside(service, "cat /data/starts")?;
        ensure!(starts.lines().count() == 2, "{service}: {starts}");
    }
    wiki.fails("restart loose --yes", "anonymous_data_lost")
        .map(drop)
}
