//! Images in a registry outside the cluster, whose password changes.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use harness::process::Process;
use harness::{Cluster, wait};
use swarmer_launcher::services::BUSYBOX;

use super::super::{Project, sh, until};

/// The registry's passwords with their bcrypt hashes.
pub(crate) const FIRST: (&str, &str) = (
    "first",
    "$2b$04$75oaBqQfQF2scfrEgwbGVO1BnbPaaENlinn5fiDy4M2Axa3CRZW5K",
);
const SECOND: (&str, &str) = (
    "second",
    "$2b$04$yrg6RgyEpceAywcmlA37Ze/nvKMYJVaLws6SCyhGIk1wEYGxZ85KG",
);
/// Without copies in the cluster, so that the nodes need the login.
const FILE: &str = r#"
services:
  web: { image: HOST/web:1, APP, deploy: { NO_COPY, placement: { constraints: [node.labels.private == here] } } }
  db:
    image: HOST/db:1
    command: [sleep, "100000"]
    environment: { A: b }
    healthcheck: { test: "true", interval: 1s }
    secrets: [key]
    volumes: ["data:/data", "./registry.yml:/registry.yml:ro"]
    deploy: { resources: { limits: { memory: 50M } } }
  idle: { image: HOST/idle:1, APP, deploy: { NO_COPY, replicas: 0, placement: { constraints: [node.role == worker] } } }
  tool: { image: HOST/tool:1, profiles: [tools], deploy: { placement: { constraints: [node.role == worker] } } }
  report:
    image: HOST/report:1
    command: [cat, /name]
    labels: { swarmer.cron: "0 3 1 1 *" }
    deploy: { NO_COPY, placement: { constraints: [node.role == worker] } }
volumes: { data: }
secrets: { key: { file: crt } }
"#;
const STACK_FILE: &str = "services: { web: { image: HOST/db:1, command: [sleep, '100000'] } }";

pub(crate) struct Registry<'c> {
    project: &'c Project<'c>,
    pub(crate) host: String,
    pub(crate) process: Process,
}

impl<'c> Registry<'c> {
    pub(crate) fn start(project: &'c Project<'c>) -> Result<Self> {
        let cluster = project.cluster;
        let directory = project.directory.display();
        let server = cluster.node("s1");
        let address = cluster.node("s1").address();
        let host = format!("{address}:5443");
        let names = format!("-subj /CN=outside -addext subjectAltName=IP:{address}");
        project.script(&format!("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes {names} -keyout key -out crt; touch users"), "")?;
        for node in cluster.nodes() {
            sh(
                node,
                &format!("install -D {directory}/crt /etc/docker/certs.d/{host}/ca.crt"),
            )?;
        }
        let config = format!(
            "version: 0.1\nstorage: {{ filesystem: {{ rootdirectory: {directory}/store }} }}\n\
             auth: {{ htpasswd: {{ realm: outside, path: {directory}/users }} }}\n\
             http: {{ addr: ':5443', tls: {{ certificate: {directory}/crt, key: {directory}/key }} }}\n"
        );
        project.write("registry.yml", &config)?;
        let mut command = server.command("docker-registry");
        command
            .arg("serve")
            .arg(project.directory.join("registry.yml"));
        let process = Process::spawn("registry", command, &cluster.folder().join("outside.log"))?;
        Ok(Self {
            project,
            host,
            process,
        })
    }

    /// The registry accepts only this password from now on.
    pub(crate) fn accept(&self, (_, hash): (&str, &str)) -> Result<()> {
        self.project.write("users", &format!("ci:{hash}\n"))
    }

    pub(crate) fn log_in(&self, (password, _): (&str, &str)) -> Result<()> {
        let line = format!(
            "echo {password} | docker login -u ci --password-stdin {}",
            self.host
        );
        until(self.project.cluster, "the login works", || {
            self.project.script(&line, "Succeeded")
        })
        .map(drop)
    }

    /// Pushes an image whose file `/name` has its name, and leaves no copy on the node.
    pub(crate) fn push(&self, name: &str) -> Result<()> {
        let image = format!("{}/{name}", self.host);
        let config = self.project.directory.join(".docker");
        let script = format!(
            "{BUSYBOX}\necho I am {name} >$root/name\ntar -C $root -c . | docker import - {image}\nrm -r $root\n\
             docker --config {} push -q {image}\ndocker rmi {image}",
            config.display()
        );
        sh(self.project.cluster.node("s1"), &script).map(drop)
    }
}

pub(super) fn check(cluster: &Cluster) -> Result<()> {
    let project = &Project::new(cluster, "private")?;
    let mut registry = Registry::start(project)?;
    registry.accept(FIRST)?;
    registry.log_in(FIRST)?;
    for name in ["web:1", "db:1", "idle:1", "tool:1", "report:1"] {
        registry.push(name)?;
    }
    let file = FILE.replace("NO_COPY", "labels: { swarmer.copy-image: 'false' }");
    project.write_compose(&file.replace("HOST", &registry.host))?;
    project.docker("node update --label-add private=here s1")?;
    let token = project.run("token create deployer --stack private")?;
    let token = token
        .split_whitespace()
        .find(|word| word.starts_with("swarmer-deployer-"));
    let token = token.context("no token")?;
    let server = cluster.node("s1").address();
    let pipeline = format!(
        "unset SWARMER_CLUSTER; export SWARMER_HTTP=https://{server} SWARMER_TOKEN={token}"
    );
    project.script(&format!("{pipeline}; swarmer up --yes"), "private is up")?;
    project.write("stack.yml", &STACK_FILE.replace("HOST", &registry.host))?;
    project.script(
        "swarmer deploy stack.yml --name classic",
        "classic is deployed",
    )?;

    // The pipeline's login has expired before the job's first run.
    registry.accept(SECOND)?;
    project.script("swarmer job run report", "I am report")?;
    let tasks = project.tasks("private_web private_db classic_web")?;
    let config = project.directory.join(".docker/config.json");
    let stale = fs::read(&config)?;
    registry.log_in(SECOND)?;
    let said = project.script("swarmer up", "new login")?;
    project.script("swarmer deploy stack.yml --name classic", "new login")?;
    ensure!(!said.contains("keeps its earlier"), "{said}");
    project.script("swarmer run tool cat /name", "I am tool")?;
    let valid = fs::read(&config)?;
    fs::write(&config, stale)?;
    project.script("swarmer up", "your login does not replace")?;
    ensure!(
        project.tasks("private_web private_db classic_web")? == tasks,
        "the new login has restarted the service"
    );

    // The other node pulls with the new login, also for an operator who has none.
    fs::remove_file(&config)?;
    project.script("swarmer run idle cat /name", "I am idle")?;
    project.docker("node update --label-add private=here w1")?;
    project.docker("node update --label-rm private s1")?;
    until(cluster, "the service runs on the worker", || {
        project
            .prints("exec web cat /name", "I am web")
            .and_then(|_| project.prints("ps web", "healthy"))
    })?;
    ensure!(
        sh(cluster.node("w1"), "docker ps")?.contains("private_web"),
        "the service has not moved"
    );

    fs::write(&config, valid)?;
    registry.process.kill()?;
    let (took, said) = wait::timed(|| project.script("swarmer up", "private is up"));
    eprintln!("    an unchanged `up` without its registry took {took:?}");
    ensure!(
        !said?.contains("new login"),
        "an unchanged login counts as new"
    );
    Ok(())
}
