//! The cluster keeps copies of outside images, and runs its stacks from them after their registry has gone.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::needs::Need;
use harness::phases::Phases;
use harness::{process, wait};

use super::super::{
    BUSYBOX, Check, Project, WITHIN, is_possible, run_in_parallel, sh, start_with, until,
};
use super::logins::{FIRST, Registry};
use crate::docker::recovery::all_lost::site::{S3, Site};

const COPIES: &str = "registry.service.dev.test:5000/swarmer-copies";
const VENDOR: &str = r#"
services:
  db: { image: "HOST/db:VERSION", APP, volumes: ["data:/data"] }
volumes: { data: }
"#;
/// With `COPY` as `false`, the services name their originals, as those that version 0.3.0 has deployed do.
const OLD: &str = r#"
services:
  db: { image: "HOST/old-db:1", APP, volumes: ["data:/data"], deploy: { labels: { swarmer.copy-image: "COPY" } } }
  web: { image: "HOST/old-web:1", APP, restart: always, deploy: { labels: { swarmer.copy-image: "COPY" } } }
  api: { image: "HOST/old-api:1", APP, deploy: { placement: { constraints: [node.role == worker] }, labels: { swarmer.copy-image: "COPY" } } }
  report:
    image: HOST/report:1
    command: [cat, /name]
    deploy: { labels: { swarmer.cron: "0 3 1 1 *", swarmer.copy-image: "COPY" } }
volumes: { data: }
"#;
const LARGE: &str = r#"
services:
  db: { image: "HOST/large:1", APP, volumes: ["data:/data"], deploy: { labels: { swarmer.copy-image: "false" } } }
volumes: { data: }
"#;

pub(crate) fn check() -> Result<()> {
    let needs = [
        Need::Program("docker-registry"),
        Need::Program("openssl"),
        Need::Target(S3),
    ];
    if !is_possible(&needs) {
        return Ok(());
    }
    let phases = Phases::of("three stacks run images of a private registry on the worker");
    let site = Site::start(1, 1)?;
    let cluster = &site.cluster;
    let s1 = site.cluster.node("s1");
    let mut login = cluster
        .node("w1")
        .swarmer(&["login", &s1.address().to_string()])?;
    process::run(login.env("SWARMER_TOKEN", cluster.token()))?;
    let outside = &Project::new(cluster, "outside")?;
    let mut registry = Registry::start(outside)?;
    registry.accept(FIRST)?;
    registry.log_in(FIRST)?;
    for name in "db:1 db:2 old-api:1 old-db:1 old-web:1 report:1 large:1".split(' ') {
        registry.push(name)?;
    }
    outside.write("host", &registry.host)?;
    outside.docker("node update --availability pause s1")?;
    let checks: &[(&str, Check)] = &[
        ("new services", |cluster| {
            deploy_vendor(&Project::new(cluster, "vendor")?)
        }),
        ("existing services", |cluster| {
            deploy_old(&Project::new(cluster, "old")?)
        }),
        ("access", |cluster| {
            deploy_large(&Project::new(cluster, "large")?)
        }),
    ];
    run_in_parallel(cluster, checks)?;
    outside.docker("node update --availability active s1")?;

    phases.phase("the registry is gone, and so are the server's local images");
    registry.process.kill()?;
    sh(s1, "docker image prune -af")?;
    let [vendor, old, large] = ["vendor", "old", "large"].map(|name| Project::new(cluster, name));
    let vendor = &vendor?;
    let old = &old?;
    let large = &large?;
    deploy_without_the_registry(vendor, old, large)?;

    phases.phase("the worker is drained");
    drain_the_worker(vendor, old)?;

    phases.phase("all machines are lost");
    restore(&site, old)?;

    phases.phase("a node that has the copy needs no registry at all");
    site.first().kill()?;
    let find = "docker ps -q -f name=old_web";
    let killed = sh(site.first(), &format!("docker kill $({find})"))?;
    wait::until("the service runs again", WITHIN, || {
        wait::briefly(Duration::from_millis(300));
        let found = sh(site.first(), find)?;
        ensure!(!found.trim().is_empty() && found != killed);
        Ok(())
    })
}

fn deploy_without_the_registry(
    vendor: &Project<'_>,
    old: &Project<'_>,
    large: &Project<'_>,
) -> Result<()> {
    let cluster = old.cluster;
    let (took, said) = wait::timed(|| old.up(OLD, "true", "nothing has changed"));
    eprintln!("    an unchanged `up` with its copies took {took:?}");
    ensure!(
        !said?.contains("warning: image"),
        "an existing copy is made again"
    );
    // The new constraint sends a service that names its original to a node that lacks the image.
    old.up(&OLD.replace("worker", "manager"), "true", "old is up")?;
    ensure!(old.image_in_swarm("old_api")?.starts_with(COPIES));
    vendor.run("stack rollback --yes")?;
    vendor.prints("exec -T db cat /name", "I am db:1")?;
    sh(
        cluster.node("w1"),
        "docker container prune -f; docker image prune -af",
    )?;
    vendor.up(
        VENDOR,
        "2",
        "the cluster's copy from an earlier deploy is used",
    )?;
    vendor.prints("exec -T db cat /name", "I am db:2")?;
    large.fails("volume move large_data", "does not have the image")?;
    large.run("down")?;
    Ok(())
}

fn drain_the_worker(vendor: &Project<'_>, old: &Project<'_>) -> Result<()> {
    let cluster = old.cluster;
    let s1 = old.cluster.node("s1");
    old.in_volume("old_data", "echo first >orders")?;
    let web = old.tasks("old_web")?;
    old.docker("node update --availability drain w1")?;
    until(cluster, "all services run on the server", || {
        let names = sh(s1, "docker ps --format {{.Names}}")?;
        ensure!(
            ["vendor_db", "old_db", "old_web"]
                .iter()
                .all(|one| names.contains(one)),
            "{names}"
        );
        Ok(())
    })?;
    ensure!(old.tasks("old_web")? != web);
    old.prints("job run report", "I am report")?;
    old.prints("run -T report cat /name", "I am report")?;
    old.prints("why web", "now uses the cluster's copy")?;
    until(cluster, "a copy that no stack needs has expired", || {
        let listed = vendor.run("registry ls")?;
        ensure!(!listed.contains("/gone/"), "{listed}");
        ensure!(
            listed.matches("swarmer-copies/vendor/").count() == 2,
            "{listed}"
        );
        Ok(())
    })
}

impl Project<'_> {
    /// Deploys a file with the operator's login. `value` replaces `VERSION` and `COPY` in it.
    pub(super) fn up(&self, file: &str, value: &str, expected: &str) -> Result<String> {
        let host = std::fs::read_to_string(self.directory.join("../outside/host"))?;
        let file = file.replace("VERSION", value).replace("COPY", value);
        self.write_compose(&file.replace("HOST", &host))?;
        self.script(
            "DOCKER_CONFIG=$PWD/../outside/.docker swarmer up --yes --verbose",
            expected,
        )
    }

    pub(super) fn image_in_swarm(&self, service: &str) -> Result<String> {
        self.docker(&format!(
            "service inspect -f {{{{.Spec.TaskTemplate.ContainerSpec.Image}}}} {service}"
        ))
    }
}

/// A new service names its copy at once, and users see only their own name for it.
fn deploy_vendor(project: &Project) -> Result<()> {
    let mut said = project.up(VENDOR, "1", "vendor is up")?;
    let image = project.image_in_swarm("vendor_db")?;
    ensure!(image.starts_with(&format!("{COPIES}/vendor/")), "{image}");
    said += &project.up(VENDOR, "2", "/db:1 -> ")?;
    let tasks = project.tasks("vendor_db")?;
    said += &project.up(VENDOR, "2", "nothing has changed")?;
    for line in ["ps", "ps db", "stack history --json"] {
        said += &project.prints(line, ":5443/db:2")?;
    }
    ensure!(
        !said.contains("swarmer-copies") && !said.contains("warning: image"),
        "{said}"
    );
    project.run("registry prune * --keep 0 --yes")?;
    ensure!(
        project.tasks("vendor_db")? == tasks,
        "the service was restarted"
    );
    Ok(())
}

/// A service that names its original gets a copy without a restart, also from an `up` that changes nothing.
fn deploy_old(project: &Project) -> Result<()> {
    project.up(OLD, "false", "old is up")?;
    ensure!(!project.run("registry ls")?.contains("swarmer-copies/old/"));
    let tasks = project.tasks("old_db old_web")?;
    project.up(OLD, "true", "old is up")?;
    let listed = project.run("registry ls")?;
    let mut words = listed.split_whitespace();
    let copy =
        words.find(|word| word.starts_with("swarmer-copies/old/") && word.contains("old-web"));
    project.run(&format!("registry rm {} --yes", copy.context("no copy")?))?;
    project.up(OLD, "true", "nothing has changed")?;
    project.prints("registry ls", "old-web")?;
    let image = project.image_in_swarm("old_db")?;
    ensure!(!image.starts_with(COPIES), "{image}");
    ensure!(
        project.tasks("old_db old_web")? == tasks,
        "a copy has restarted a service"
    );
    Ok(())
}

/// The label opts out, and neither a deployer nor a worker can use or change a copy.
fn deploy_large(project: &Project) -> Result<()> {
    project.up(LARGE, "", "large is up")?;
    let s1 = project.cluster.node("s1");
    let w1 = project.cluster.node("w1");
    let unneeded = format!("{COPIES}/gone/{}/tool:linux-amd64", "0f".repeat(32));
    let push = format!("docker tag 10.77.0.1:5000/tool:1 {unneeded}; docker push {unneeded} 2>&1");
    sh(s1, &push)?;
    let refusal = sh(w1, &format!("{push} || true"))?;
    ensure!(refusal.contains("a worker cannot change"), "{refusal}");

    let token = project.run("token create deployer --stack other")?;
    let token = token
        .split_whitespace()
        .find(|word| word.starts_with("swarmer-deployer-"));
    let copy = until(project.cluster, "another stack has a copy", || {
        project.image_in_swarm("vendor_db")
    })?;
    project.write(
        "other.yml",
        &format!("services: {{ web: {{ image: '{}' }} }}", copy.trim()),
    )?;
    let script = format!(
        "unset SWARMER_CLUSTER; export SWARMER_HTTP=https://{} SWARMER_TOKEN={}\n! swarmer deploy other.yml --name other",
        s1.address(),
        token.context("no token")?
    );
    project
        .script(&script, "one of the cluster's copies")
        .map(drop)
}

/// `backup verify` names the one image without a copy, and the restored cluster runs the others.
fn restore(site: &Site, project: &Project) -> Result<()> {
    project.docker(
        "service create -d --no-resolve-image --replicas 0 --name by-hand 10.77.0.1:5000/tool:1",
    )?;
    project.run("volume backup old_data")?;
    site.back_up()?;
    let said = project.prints("backup verify", "by-hand: 10.77.0.1:5000/tool:1")?;
    ensure!(!said.contains(":5443"), "{said}");
    site.lose_all_machines()?;
    site.restore()?;
    until(&site.cluster, "the restored services run", || {
        let script = "docker ps --format {{.Names}}; docker exec $(docker ps -q -f name=old_db) cat /data/orders";
        let found = sh(site.first(), script)?;
        ensure!(
            ["vendor_db", "old_web", "first"]
                .iter()
                .all(|one| found.contains(one)),
            "{found}"
        );
        Ok(())
    })
}

/// The containerd image store downloads only the first of two archives of one layer.
pub(crate) fn check_skipped_layer() -> Result<()> {
    if !is_possible(&[Need::Program("docker-registry"), Need::Program("openssl")]) {
        return Ok(());
    }
    let cluster = &start_with(1, 0, "")?;
    let project = &Project::new(cluster, "outside")?;
    let registry = Registry::start(project)?;
    registry.accept(FIRST)?;
    registry.log_in(FIRST)?;
    project.write("host", &registry.host)?;
    let publish = format!(
        "{BUSYBOX}\ninstall -d -o 7 -m 750 $root/data; chmod 755 $root; db={}/db
        for level in 1 9; do
            tar -C $root -c . | gzip -$level | docker import -c 'USER 7' -c 'WORKDIR /data' -c \"ENV LEVEL=$level\" - $db:$level
            docker push -q $db:$level; docker rmi $db:$level
        done; docker pull -q $db:1", registry.host);
    project.script(&publish, "")?;
    project.up(VENDOR, "9", "outside is up")?;
    ensure!(project.image_in_swarm("outside_db")?.starts_with(COPIES));
    let found = project.inside(
        "db",
        "echo $LEVEL $PWD $(busybox id -u) $(busybox stat -c %u:%a .)",
    )?;
    ensure!(found == "9 /data 7 7:750", "{found}");
    ensure!(!project.docker("image ls")?.contains("part-"));
    Ok(())
}
