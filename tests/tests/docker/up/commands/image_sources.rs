//! Where the copy of an outside image comes from when the deploying server's engine does not have what it needs.

use std::sync::Arc;

use anyhow::{Result, ensure};
use harness::lab::Lab;
use harness::needs::Need;
use harness::{Cluster, process, swarm};

use super::super::{Project, is_possible, sh, until};
use super::logins::{FIRST, Registry};

const MIXED: &str = "services: { web: { image: 'HOST/multi:1', APP } }";
const DELETED: &str = r#"
services:
  db:
    image: HOST/db:1
    command: [sleep, "100000"]
    deploy: { labels: { swarmer.copy-image: "COPY" }, placement: { constraints: [node.hostname == s2] } }
  idle: { image: "HOST/idle:1", deploy: { replicas: 0, labels: { swarmer.copy-image: "COPY" } } }
"#;
/// Joins the tags `amd64` and `i686` into the tag `1`.
const INDEX: &str = r#"
type=application/vnd.docker.distribution.manifest
registry() { curl -sSf --noproxy '*' --cacert crt -u ci:first "$@"; }
part() {
    registry -H "Accept: $type.v2+json" -o part https://HOST/v2/multi/manifests/$1
    printf '{"mediaType":"%s","digest":"sha256:%s","size":%s,"platform":{"os":"linux","architecture":"%s"}}' \
        $type.v2+json $(sha256sum <part | cut -c-64) $(wc -c <part) $1
}
index="{\"schemaVersion\":2,\"mediaType\":\"$type.list.v2+json\",\"manifests\":[$(part amd64),$(part i686)]}"
registry -X PUT -H "Content-Type: $type.list.v2+json" -d "$index" https://HOST/v2/multi/manifests/1
"#;

pub(crate) fn check() -> Result<()> {
    let needs = ["docker-registry", "openssl", "setarch"].map(Need::Program);
    if !is_possible(&needs) {
        return Ok(());
    }
    let lab = Arc::new(Lab::new()?);
    let cluster = &Cluster::of(3).in_lab(&lab).docker().registry().start()?;
    let s1 = cluster.node("s1");
    let mut login = s1.swarmer(&["login", &s1.address().to_string()])?;
    process::run(login.env("SWARMER_TOKEN", cluster.token()))?;
    until(cluster, "all engines are managers", || {
        swarm::has_managers(s1, 3)
    })?;
    cluster.engine("s3").stop()?;
    cluster.engine("s3").resume_as_i686()?;
    until(cluster, "one node has another architecture", || {
        let format = "{{.Description.Platform.Architecture}} {{.Status.State}}";
        let found = sh(s1, &format!("docker node inspect -f '{format}' s3"))?;
        ensure!(found.contains("i686 ready"), "{found}");
        // An engine that led the Swarm was demoted before it stopped.
        swarm::has_managers(cluster.node("s3"), 3)
    })?;
    let outside = &Project::new(cluster, "outside")?;
    let mut registry = Registry::start(outside)?;
    registry.accept(FIRST)?;
    registry.log_in(FIRST)?;
    outside.write("host", &registry.host)?;
    check_architectures(outside, &registry)?;

    let project = &Project::new(cluster, "deleted")?;
    registry.push("db:1")?;
    registry.push("idle:1")?;
    project.up(DELETED, "false", "deleted is up")?;
    registry.process.kill()?;
    for node in cluster.nodes() {
        sh(node, "docker image prune -af")?;
    }
    // Only s2 has the database's image, and no node has the other one.
    for result in ["deleted is up", "nothing has changed"] {
        let said = project.up(DELETED, "true", result)?;
        ensure!(
            said.contains("idle:1 was not copied") && !said.contains("db:1 was"),
            "{said}"
        );
    }
    project.prints("registry ls", "5443/db").map(drop)
}

fn check_architectures(outside: &Project, registry: &Registry) -> Result<()> {
    let host = &registry.host;
    let s1 = outside.cluster.node("s1");
    registry.push("multi:amd64")?;
    let foreign = format!(
        "tar -c crt | docker import --platform linux/i686 - {host}/multi:i686\n\
         docker push -q {host}/multi:i686; docker rmi {host}/multi:i686"
    );
    outside.script(&(foreign + &INDEX.replace("HOST", host)), "")?;
    let project = &Project::new(outside.cluster, "mixed")?;
    let said = project.up(MIXED, "", "mixed is up")?;
    ensure!(!said.contains("warning: image"), "{said}");
    let architecture =
        |image: &str| format!("docker image inspect -f {{{{.Architecture}}}} {image}");
    let all = format!("{} $(docker images -aq)", architecture(""));
    ensure!(
        sh(s1, &format!("{all} | sort -u"))?.trim() == "amd64",
        "the engine keeps the other architecture"
    );
    let copy = project.image_in_swarm("mixed_web")?;
    let copy = format!(
        "{}:linux-amd64-i686",
        copy.split(":1@").next().unwrap_or_default()
    );
    let pull = format!(
        "docker pull -q --platform linux/i686 {copy} >&2; {}",
        architecture(&copy)
    );
    ensure!(sh(s1, &pull)?.trim() == "i686");
    Ok(())
}
