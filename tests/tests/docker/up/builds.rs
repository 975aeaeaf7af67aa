//! Images are built on a node or on the operator's machine, and only when their context has changed.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::process::run;

use super::{BASE, Cluster, Project};

/// Without replicas, the deploys do not wait for containers.
const COMPOSE: &str = "
x-app: &app
  build: { context: ., network: none, args: { WORD: hidden-argument }, secrets: [token] }
  deploy: { replicas: 0 }
services:
  one: *app
  two: *app
secrets:
  token: { file: ./token }
";

/// Waits until the OOM killer would choose it first, and then holds 60 MB, as a user other than root.
const LARGE_STEP: &str = "USER 1000:1000
RUN busybox timeout 30 sh -c 'until [ $(cat /proc/self/oom_score_adj) = 1000 ]; do sleep 0.1; done' && \\
    busybox dd if=/dev/zero bs=60M count=1 | sleep 30";

fn dockerfile(last: &str) -> String {
    format!("FROM {BASE}\nCOPY text /text\n{last}\n")
}

fn image(project: &Project<'_>, service: &str) -> Result<String> {
    let format = "{{.Spec.TaskTemplate.ContainerSpec.Image}}";
    let image = project.docker(&format!("service inspect -f {format} builds_{service}"))?;
    Ok(image.trim().to_owned())
}

/// The lab's machines share the host's memory, so the agents are shown a file in which only 30 MB are available.
fn check_memory_guard(project: &Project<'_>) -> Result<()> {
    let for_agents = |script: &str| -> Result<()> {
        for node in project.cluster.nodes() {
            let mut shell = Command::new("nsenter");
            shell.args(["--mount", "--target", &node.pid()?.to_string()]);
            run(shell.args(["sh", "-ec", script]).arg(node.folder()))?;
        }
        Ok(())
    };
    for_agents(
        "sed -E 's/(MemAvailable:).*/\\1 30000 kB/; s/(SwapFree:).*/\\1 0 kB/' /proc/meminfo >$0/meminfo
         mount --bind $0/meminfo /proc/meminfo",
    )?;
    project.write("Dockerfile", &dockerfile(LARGE_STEP))?;
    let output = project.fails("up --yes", "ran out of memory")?;
    ensure!(output.contains("--build-local"), "{output}");
    for_agents("umount --lazy /proc/meminfo")
}

pub(super) fn check(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "builds")?;
    project.write("compose.yaml", COMPOSE)?;
    project.write(".dockerignore", "*.log\ntoken")?;
    project.write("token", "hidden-secret")?;
    project.write("text", "first")?;
    project.write("Dockerfile", &dockerfile(""))?;

    let output = project.run("up --yes")?;
    ensure!(output.matches("Building builds/").count() == 1, "{output}");
    ensure!(!output.contains("hidden-"), "{output}");
    let first = image(&project, "one")?;
    ensure!(first == image(&project, "two")?, "the images differ");

    project.write("debug.log", "ignored")?;
    let output = project.run("up --yes")?;
    ensure!(!output.contains("Building"), "{output}");

    // A file that the Dockerfile does not use causes a build, which yields the same image.
    project.write("README", "unused")?;
    let output = project.run("up --yes")?;
    ensure!(output.contains("Building"), "{output}");
    ensure!(first == image(&project, "one")?, "{output}");

    project.write("Dockerfile", &dockerfile("COPY absent /"))?;
    let output = project.fails("up --yes", "the build of builds/one failed")?;
    ensure!(output.contains("\"/absent\": not found"), "{output}");
    ensure!(first == image(&project, "one")?, "{output}");

    check_memory_guard(&project)?;

    let step =
        "ARG WORD\nRUN --mount=type=secret,id=token echo $WORD $(cat /run/secrets/token) >>/text";
    project.write("Dockerfile", &dockerfile(step))?;
    let output = project.run("up --yes --build-local")?;
    ensure!(output.contains("on this machine"), "{output}");
    let uploaded = image(&project, "one")?;
    let text = project.docker(&format!("run --rm --network none {uploaded} cat /text"))?;
    ensure!(
        text.contains("firsthidden-argument hidden-secret"),
        "{text}"
    );
    project.run("down").map(drop)
}
