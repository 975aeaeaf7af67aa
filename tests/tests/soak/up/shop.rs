//! A built web service with a database: an update under load, and the departure of the data's node.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use harness::{process, speed, wait};

use crate::docker::proxy::entry;
use crate::docker::up::{BASE, Project, is_possible, start, until};

const HOST: &str = "shop.example.com";
/// The database starts more slowly than its health check allows.
const COMPOSE: &str = r#"
services:
  web:
    build: ./web
    ports: ["8080:8080"]
    depends_on:
      db: { condition: service_healthy }
  db:
    image: ${BASE}
    command: [sh, -c, "sleep 10; echo start >>/data/rows; exec httpd -f -p 5432 -h /data"]
    stop_signal: SIGKILL
    healthcheck: { test: "wget -qO /dev/null http://127.0.0.1:5432/rows", interval: 1s, retries: 2 }
    volumes: [./data:/data]
"#;

fn write_dockerfile(project: &Project<'_>, page: &str) -> Result<()> {
    let command = r#"CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]"#;
    project.write(
        "web/Dockerfile",
        &format!("FROM {BASE}\nRUN echo {page} >/www/index.html\nEXPOSE 8080\n{command}\n"),
    )
}

#[test]
#[ignore = "takes minutes: make soak"]
fn a_project_is_updated_without_errors_and_its_data_survives_its_node() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let cluster = start(2)?;
    let _proxies = cluster
        .nodes()
        .iter()
        .map(entry)
        .collect::<Result<Vec<_>>>()?;
    let project = Project::new(&cluster, "shop")?;
    project.write("compose.yaml", COMPOSE)?;
    project.write(".env", &format!("BASE={BASE}"))?;
    write_dockerfile(&project, "one")?;
    project.run(&format!("up --host web={HOST} --ca cluster"))?;
    until(&cluster, "the page is served over HTTPS", || {
        project.https(HOST, "/")
    })?;
    let (took, second) = wait::timed(|| project.prints("up", "nothing has changed"));
    second?;
    speed::limit("an unchanged `up`", took, Duration::from_secs(3))?;

    write_dockerfile(&project, "two")?;
    let pages = pages_during(&project, || project.run("up").map(drop))?;
    let first = pages.first().map(|page| page.trim());
    let last = pages.last().map(|page| page.trim());
    ensure!((first, last) == (Some("one"), Some("two")), "{pages:?}");
    eprintln!(
        "    an unchanged `up` took {took:?}; none of {} requests failed",
        pages.len()
    );

    let volume = project.docker("service inspect shop_db --format {{range.Spec.TaskTemplate.ContainerSpec.Mounts}}{{.Source}}{{end}}")?;
    let volume = volume.trim();
    project.run(&format!("volume move {volume} w2"))?;
    project.in_volume(volume, "echo precious >>rows")?;
    process::run(&mut cluster.node("w2").swarmer_as_root(&["leave", "--yes"])?)?;
    until(
        &cluster,
        "the database has started on another node with its data",
        || {
            ensure!(project.owner(volume)?.name() != "w2");
            let rows = project.in_volume(volume, "cat rows")?;
            ensure!(rows.ends_with("precious\nstart\n"), "{rows}");
            Ok(())
        },
    )?;
    project.run("up").map(drop)
}

/// Requests the page until `act` has ended. Fails if any request does.
fn pages_during(project: &Project<'_>, act: impl FnOnce() -> Result<()>) -> Result<Vec<String>> {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let requests = scope.spawn(|| {
            let mut pages = Vec::new();
            while !is_over.load(Ordering::SeqCst) {
                pages.push(project.https(HOST, "/")?);
                wait::briefly(Duration::from_millis(20));
            }
            Ok(pages)
        });
        let result = act();
        is_over.store(true, Ordering::SeqCst);
        result.and(
            requests
                .join()
                .map_err(|_| anyhow!("the requests have panicked"))?,
        )
    })
}
