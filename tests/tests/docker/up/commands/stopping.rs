//! `swarmer stop`, `start` and `cp`, the control of scheduled jobs, and short names.

use anyhow::{Result, ensure};
use harness::Cluster;

use super::super::{Project, sh, until};

const FILE: &str = r#"
services:
  db: { image: BASE, APP, volumes: ["data:/data"] }
  web:
    image: BASE
    command: [sh, -c, "echo welcome >/www/index.html; exec httpd -f -p 80 -h /www"]
    stop_signal: SIGKILL
    depends_on: [db]
    deploy: { replicas: 2 }
  agent: { image: BASE, APP, deploy: { mode: global } }
volumes: { data: }
"#;
const WITH_JOB: &str = r#"
services:
  web: { image: BASE, APP, environment: { RELEASE: NUMBER }, volumes: ["media:/media"] }
  report:
    image: BASE
    command: [sh, -c, "echo begun; exec sleep 100000"]
    stop_signal: SIGKILL
    labels: { swarmer.cron: "0 3 1 1 *" }
volumes: { media: }
"#;
/// Both services ignore SIGTERM.
const STOPS_SLOWLY: &str = r#"
services:
  db: &db
    image: BASE
    command: [sleep, "100000"]
    stop_grace_period: 5s
    deploy: { placement: { constraints: [node.hostname == w1] } }
  web: { <<: *db, stop_grace_period: 5m, depends_on: [db] }
"#;
const NEEDS_A_LABEL: &str = r#"
services:
  db:
    image: BASE
    command: [sleep, "100000"]
    stop_grace_period: 15s
    deploy: { placement: { constraints: [node.labels.database == yes] } }
"#;
const NEVER_HEALTHY: &str = r#"
services:
  web:
    image: BASE
    command: [sleep, "100000"]
    stop_signal: SIGKILL
    healthcheck: { test: [CMD, "false"], start_period: 1h }
"#;

pub(super) fn check_interrupted_start(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "undone")?;
    project.write_compose(NEVER_HEALTHY)?;
    project.run("up --detach")?;
    let has_task = || {
        ensure!(!project.tasks("undone_web")?.trim().is_empty());
        Ok(())
    };
    until(cluster, "the service is deployed", has_task)?;
    project.run("stop")?;
    std::thread::scope(|scope| {
        let start = scope.spawn(|| project.fails("start", "another command has stopped it again"));
        until(cluster, "the service starts", has_task)?;
        project.run("stop")?;
        start.join().unwrap().map(drop)
    })
}

/// Swarm reports the task as rejected while its container still runs, as when a volume begins to move.
pub(super) fn check_rejected(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "rejected")?;
    project.write_compose(NEEDS_A_LABEL)?;
    project.docker("node update --label-add database=yes w1")?;
    project.run("up")?;
    project.docker("node update --label-rm database w1")?;
    until(cluster, "the task is rejected", || {
        let tasks = project.docker("service ps rejected_db")?;
        ensure!(tasks.contains("Rejected"), "{tasks}");
        Ok(())
    })?;
    project.run("stop")?;
    let running = sh(cluster.node("w1"), "docker ps -q --filter name=rejected_db")?;
    ensure!(running.is_empty(), "the database still runs: {running}");
    Ok(())
}

/// Swarm replaces the database's task while `swarmer stop` still waits for the web server.
pub(super) fn check_crash(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "crash")?;
    let node = cluster.node("w1");
    let containers = |name: &str| sh(node, &format!("docker ps -q --filter name=crash_{name}"));
    let kill = |name| sh(node, &format!("docker kill {}", containers(name)?));
    project.write_compose(STOPS_SLOWLY)?;
    project.run("up")?;
    std::thread::scope(|scope| {
        let stop = scope.spawn(|| project.run("stop"));
        until(cluster, "the web server is stopping", || {
            ensure!(project.tasks("crash_web")?.trim().is_empty());
            Ok(())
        })?;
        let crashed = kill("db")?;
        until(cluster, "the database runs again", || {
            let running = containers("db")?;
            ensure!(!running.is_empty() && !running.contains(&crashed));
            project.prints("ps db", "1/1")
        })?;
        kill("web")?;
        stop.join().unwrap()
    })?;
    let running = containers("db")?;
    ensure!(running.is_empty(), "the database still runs: {running}");
    Ok(())
}

pub(super) fn check(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "halt")?;
    project.write_compose(FILE)?;
    project.run("up --host web:80=halt.example.com --ca cluster")?;
    copies_both_ways(&project)?;
    project.run("scale web=3")?;
    let said = project.run("stop")?;
    ensure!(
        said.find("halt_web was") < said.find("halt_db was"),
        "{said}"
    );
    for node in cluster.nodes() {
        let running = sh(node, "docker ps --format {{.Names}}")?;
        ensure!(!running.contains("halt_"), "{running}");
    }
    ensure!(
        project.run("ps halt")?.matches("is stopped").count() == 3,
        "a service is not stopped"
    );
    project.script(
        "echo offline >row; swarmer cp row db:/data/; swarmer cp db:/data/row - | tar -xO",
        "offline",
    )?;
    project.fails("cp row db:/etc", "in none of its volumes")?;
    let (_, status) = project.attempt("status")?;
    let mut findings = status.lines().filter(|line| !line.contains("backup"));
    ensure!(!findings.any(|line| line.contains("halt_")), "{status}");

    let detached = "swarmer run -d db 2>errors || { cat errors; false; }";
    let run = project.script(detached, "halt_db-run-")?;
    project.fails("start web", "would write to halt_data while halt_db-run-")?;
    project.fails("up", "would write to halt_data while halt_db-run-")?;
    project.docker(&format!("service rm {}", run.trim()))?;
    project.prints("start web", "halt_db was started\nhalt_web was started")?;
    project.prints("ps web", "3/3")?;
    until(cluster, "the site is back", || {
        project.https("halt.example.com", "/")
    })?;
    project.prints("start agent", "halt_agent was started")?;
    project.prints("ps agent", "2 (global)")?;
    project.run("stop web agent")?;
    project.run("up")?;
    project.prints("ps web", "2/2")?;
    project.prints("ps agent", "2 (global)")?;
    project.prints("exec db cat /data/row", "offline").map(drop)
}

fn copies_both_ways(project: &Project<'_>) -> Result<()> {
    let make = "mkdir -p tree/empty; head -c 30000000 /dev/urandom >'tree/a b'; chmod 750 'tree/a b'; ln -s ../row tree/link";
    let copy = "swarmer cp tree db:/data; swarmer cp db:/data/tree copy; swarmer cp copy/. db:/data/tree/empty";
    let compare =
        "diff -r --no-dereference tree copy; swarmer exec db stat -c %a '/data/tree/empty/a b'";
    project.script(&format!("{make}; {copy}; {compare}"), "750")?;
    let each = "for i in 1 2; do swarmer cp --index $i web:/renamed got$i; done; cat got1 got2";
    project.script(
        &format!("echo one >note; swarmer cp note web:/renamed; {each}"),
        "one\none",
    )?;
    project.script(
        "tar -c note | swarmer cp - db:/data; swarmer cp db:/data/note tree; cat tree/note",
        "one",
    )?;
    project.fails("cp db:/missing .", "/missing")?;
    project
        .fails("cp note db:/missing/", "does not exist")
        .map(drop)
}

pub(super) fn check_jobs(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "cms")?;
    project.write_compose(&WITH_JOB.replace("NUMBER", "1"))?;
    project.run("up")?;
    project.run("job run -d report")?;
    until(cluster, "the run has begun", || {
        project.prints("job logs report", "begun")
    })?;
    project.prints("job stop report", "Stopped run")?;
    project.prints("job stop report", "is not running")?;
    project.prints("job logs report", "begun")?;
    project.prints("ps report", "scheduled")?;
    project.prints("job pause report", "is paused")?;
    project.write_compose(&WITH_JOB.replace("NUMBER", "2"))?;
    project.run("up")?;
    project.prints("stack rollback --dry-run", "Rollback of cms to deploy 1")?;
    project.prints("job ls", "paused")?;
    project.prints("job resume report", "The next run is due")?;

    project.run("job run -d report")?;
    project.run("stop report")?;
    until(cluster, "the schedule is stopped", || {
        project.prints("job history report", "Next run: stopped")
    })?;
    ensure!(
        project
            .run("job history report")?
            .matches("stopped on request")
            .count()
            == 2,
        "a run continues"
    );
    project.prints("stack rollback 1 --yes", "cms_report stays stopped")?;
    project.run("start")?;
    until(cluster, "the schedule continues", || {
        project.prints("job ls report", "-01-01 03:00")
    })?;

    for (line, expected) in [
        ("ps web", "cms_web"),
        ("why web", "cms_web"),
        ("why cms", "the schedule of job cms_report was paused"),
        ("volume pin media", "cms_media is pinned"),
        ("volume ls media", "BACKUP"),
        ("volume backup media", "cms_media is backed up"),
        ("stack history", "rollback to 1"),
    ] {
        project.prints(line, expected)?;
    }
    project.fails("why wbe", "there is no node, service or stack")?;
    // A name that selected something in version 0.3.0 keeps its meaning.
    project.docker(&format!(
        "service create -d --name report --replicas 0 {}",
        super::BASE
    ))?;
    ensure!(
        !project.run("ps report")?.contains("cms_report"),
        "the short name has won"
    );
    Ok(())
}
