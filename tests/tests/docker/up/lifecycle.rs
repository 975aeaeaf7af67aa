//! A project from its first `swarmer up` to `swarmer down --volumes`.

use anyhow::{Context as _, Result, ensure};
use harness::Cluster;

use super::{BASE, Project, WITH_VOLUME, sh, until};
use crate::docker::proxy::entry;

const HOST: &str = "blog.example.com";
const COMPOSE: &str = r#"
services:
  web:
    image: ${BASE}
    command: [sh, -c, "echo $$GREETING >/www/index.html; exec httpd -f -p 8080 -h /www"]
    stop_signal: SIGKILL
    environment: [GREETING]
    ports: ["8080:8080"]
    depends_on:
      migrate: { condition: service_completed_successfully }
  migrate:
    image: ${BASE}
    command: [sh, -c, "wget -qO- http://db:5432/rows && exit ${MIGRATION_EXIT:-0}"]
    depends_on:
      db: { condition: service_healthy }
  db:
    image: ${DATABASE}
    command: [sh, -c, "echo row >>/data/rows; exec httpd -f -p 5432 -h /data"]
    stop_signal: SIGKILL
    ports: ["5432:5432"]
    healthcheck: { test: "wget -qO /dev/null http://127.0.0.1:5432/rows", interval: 1s }
"#;

fn set_variables(project: &Project<'_>, more: &str) -> Result<()> {
    project.write(
        ".env",
        &format!("BASE={BASE}\nDATABASE={WITH_VOLUME}\n{more}"),
    )
}

pub(super) fn check(cluster: &Cluster) -> Result<()> {
    let _proxies = cluster
        .nodes()
        .iter()
        .map(entry)
        .collect::<Result<Vec<_>>>()?;
    let project = Project::new(cluster, "blog")?;
    project.write("compose.yaml", COMPOSE)?;
    set_variables(&project, "GREETING=one")?;
    bad_input_changes_nothing(&project)?;

    project.prints(
        &format!("up --host web={HOST} --ca cluster"),
        "https://blog.example.com",
    )?;
    let serves = |page: &str| {
        let found = until(cluster, "the page is served over HTTPS", || {
            project.https(HOST, "/")
        })?;
        ensure!(found.trim() == page, "{found}");
        Ok(())
    };
    serves("one")?;
    let ports =
        project.docker("service inspect blog_web blog_db --format {{.Spec.EndpointSpec.Ports}}")?;
    ensure!(
        !ports.contains("8080") && !ports.contains("5432"),
        "published without consent: {ports}"
    );
    let volume = project.docker("service inspect blog_db --format {{range.Spec.TaskTemplate.ContainerSpec.Mounts}}{{.Source}}{{end}}")?;
    let volume = volume.trim();
    project
        .in_volume(volume, "echo precious >>rows")
        .context("the image's VOLUME is pinned")?;

    let versions = || {
        project.docker("service inspect blog_web blog_migrate blog_db --format {{.Version.Index}}")
    };
    let before = versions()?;
    project.prints("up", "nothing has changed")?;
    ensure!(
        versions()? == before,
        "an unchanged `up` has written a service"
    );

    set_variables(&project, "GREETING=two\nMIGRATION_EXIT=1")?;
    project.fails("up", "blog_migrate")?;
    serves("one")?;

    set_variables(&project, "GREETING=two")?;
    project.run(&format!("volume backup {volume}"))?;
    project.run("down")?;
    project.run("up")?;
    serves("two")?;
    project.in_volume(volume, "grep precious rows")?;
    down_with_volumes(&project, volume)
}

fn bad_input_changes_nothing(project: &Project<'_>) -> Result<()> {
    project.fails(&format!("up --host web={HOST}"), "--ca")?;
    project.fails(
        &format!("up --host wbe={HOST} --ca cluster"),
        "wbe matches no service",
    )?;
    project.fails("up --publish web:1", "matches no port")?;
    project.write(
        "missing.yaml",
        &format!("services: {{ db: {{ image: {BASE}9 }} }}"),
    )?;
    let refused =
        format!("up -f compose.yaml -f missing.yaml --host web={HOST} --ca cluster --publish db");
    project.fails(&refused, "does not exist")?;
    project.prints(
        &format!("up --dry-run --host web={HOST} --ca cluster --publish db"),
        "db (new)",
    )?;
    project.prints("proxy", "The proxy is disabled")?;
    project
        .prints("stack history blog", "no recorded deploys")
        .map(drop)
}

fn down_with_volumes(project: &Project<'_>, volume: &str) -> Result<()> {
    let owner = project.owner(volume)?;
    let key = project.run(&format!("volume key {volume}"))?;
    project.fails("down --volumes", "--yes")?;
    project.docker("service inspect blog_db")?;
    let text = project.prints("down --volumes --yes", "was set aside as")?;
    let place = text
        .lines()
        .find_map(|line| line.split_once(&format!("as {}:", owner.name())));
    let (_, place) = place.context("the output has no path")?;
    sh(
        owner,
        &format!(
            "grep precious {place}/rows; test ! -e /var/lib/docker/volumes/{volume}/_data/rows"
        ),
    )?;
    ensure!(
        project.run(&format!("volume key {volume}"))? == key,
        "the key has changed"
    );
    project
        .prints(&format!("volume ls {volume}"), "cluster")
        .map(drop)
}
