//! `swarmer run` with the project's version of a service, with its variables, and with more volumes.

use anyhow::{Result, ensure};
use harness::Cluster;

use super::super::{Project, push, sh};

const NEXT: &str = "registry.service.dev.test:5000/base:2";
const FILE: &str = r#"
services:
  web: { image: IMAGE, APP, volumes: ["media:/media", "./site.conf:/site.conf:ro"] }
  console:
    image: BASE
    command: [sh, -c, "echo $$((6 * 7))-$$(cat /run/secrets/key) | tee /notes/last"]
    profiles: [tools]
    secrets: [key]
    networks: [tools]
    volumes: ["notes:/notes"]
volumes: { media: , notes: }
networks: { tools: }
secrets: { key: { file: key.txt } }
"#;

pub(super) fn check(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "guide")?;
    push(cluster, NEXT, "echo release-2 >$root/version", "")?;
    project.write_compose(&FILE.replace("IMAGE", "BASE"))?;
    project.write("site.conf", "first")?;
    project.write("key.txt", "sesame")?;
    project.write(".env", "ADMIN=ann\n")?;
    project.run("up")?;
    let said = project.script(
        "swarmer run --rm -e ADMIN web sh -c 'echo [$ADMIN] | tee /media/row'",
        "[ann]",
    )?;
    ensure!(
        !said.contains("warning"),
        "an unchanged project differs: {said}"
    );
    mounts_volumes_and_local_paths(&project)?;

    project.prints("run --rm console", "42-sesame")?;
    project.script("swarmer run console cat /notes/last", "42-sesame")?;
    project.fails("run consol", "has no service")?;

    let tasks = project.tasks("guide_web")?;
    project.write_compose(&FILE.replace("IMAGE", NEXT))?;
    project.write("site.conf", "second")?;
    let said = project.prints("run web cat /site.conf", "differs in: configs, image.")?;
    ensure!(said.contains("first"), "{said}");
    project.prints(
        "run --from-project web cat /version /media/row /site.conf",
        "release-2\n[ann]\nsecond",
    )?;
    ensure!(
        project.tasks("guide_web")? == tasks,
        "the run has changed the service"
    );
    let files = project.docker("config ls")? + &project.docker("secret ls")?;
    ensure!(
        !files.contains("-run-") && files.matches("guide_").count() == 1,
        "{files}"
    );
    Ok(())
}

/// The stack does not exist at first, and later its source code changes.
pub(super) fn check_build(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "source")?;
    project.write_compose("services: { app: { build: ./app, APP } }")?;
    project.write(
        "app/Dockerfile",
        &format!("FROM {}\nCOPY code /code\n", super::BASE),
    )?;
    project.write("app/code", "version-1")?;
    project.prints("run app cat /code", "version-1")?;
    project.run("up")?;
    let said = project.prints("run app cat /code", "version-1")?;
    ensure!(!said.contains("warning"), "{said}");
    project.write("app/code", "version-2")?;
    let said = project.prints("run app cat /code", "differs in: image.")?;
    ensure!(
        said.contains("version-1") && !said.contains("Would build"),
        "{said}"
    );
    project
        .prints("run --from-project app cat /code", "version-2")
        .map(drop)
}

fn mounts_volumes_and_local_paths(project: &Project<'_>) -> Result<()> {
    project.write("exchange/in.txt", "sent")?;
    let mounts = "-v media:/again:ro -v ./exchange:/exchange -v $PWD/key.txt:/new/key:ro";
    let command = "cat /again/row /exchange/in.txt /new/key >/exchange/out.txt; echo changed >/new/key; ! touch /again/x";
    project.script(
        &format!("swarmer run {mounts} web sh -c '{command}'; cat exchange/out.txt key.txt"),
        "[ann]\nsentsesamesesame",
    )?;
    sh(
        project.owner("guide_media")?,
        "docker volume create restored; echo old >/var/lib/docker/volumes/restored/_data/row",
    )?;
    project.prints("run -v restored:/old web cat /old/row", "old")?;
    project.fails(
        "run -v meida:/again web true",
        "no available node has a volume \"meida\"",
    )?;
    project
        .fails(
            "run -d -v ./exchange:/exchange web true",
            "runs in the background",
        )
        .map(drop)
}
