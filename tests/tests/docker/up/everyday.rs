//! `logs`, `exec`, `run`, `restart`, `scale` and `port-forward` work by service name on another node's tasks.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::process::{self, Process};
use harness::{Cluster, wait};
use rustix::process::Signal;
use serde_json::Value;

use super::{BASE, Project};

const TAKES: Duration = Duration::from_secs(60);

/// The operator is on w1, and db is on s1. Its only network is internal, and it publishes no port.
const FILE: &str = r#"
services:
  db:
    image: BASE
    command: [sh, -c, "echo started $$HOSTNAME; exec httpd -f -p 5432 -h /data"]
    stop_signal: SIGKILL
    environment: { COLOUR: red }
    secrets: [password]
    volumes: ["data:/data"]
    networks: [back]
    deploy:
      endpoint_mode: dnsrr
      update_config: { order: start-first, monitor: 1s }
      placement: { constraints: [node.role == manager, node.labels.volume.daily_data == here] }
networks: { back: { internal: true } }
volumes: { data: {} }
secrets: { password: { file: password.txt } }
"#;

pub(super) fn check(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "daily")?;
    project.write("compose.yml", &FILE.replace("BASE", BASE))?;
    project.write("password.txt", "sesame")?;
    project.run("deploy compose.yml --name daily --yes")?;
    project.fails("exec bd ls", "Did you mean db?")?;
    project.fails("scale db=2", "would write to daily_data")?;
    k1_the_api_refuses_what_the_commands_refuse(cluster)?;
    exec_passes_bytes_and_the_exit_code(&project)?;
    run_has_the_service_s_resources(&project)?;
    a_run_holds_off_moves_until_it_is_interrupted_or_killed(&project)?;
    logs_and_forwarding_continue_through_a_restart(&project)?;
    let on_server = ["logs", "daily_db"];
    let logs = process::run(&mut cluster.node("s1").swarmer_as_root(&on_server)?)?;
    ensure!(logs.matches("daily_db-1 | started").count() == 2, "{logs}");
    wait::until("the killed run is removed", TAKES, || {
        let left = project.docker("ps --all --quiet --filter name=daily_db-run")?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    })
}

/// Starts a command in the background. The function returns what it has printed so far.
fn spawn(project: &Project<'_>, words: &[&str]) -> Result<(Process, impl Fn() -> String + use<>)> {
    let log = project
        .cluster
        .folder()
        .join(format!("daily-{}.log", words[0]));
    let process = Process::spawn(words[0], project.command(words)?, &log)?;
    Ok((process, move || {
        fs::read_to_string(&log).unwrap_or_default()
    }))
}

fn wait_for(text: &str, count: usize, printed: impl Fn() -> String) -> Result<()> {
    wait::until(&format!("{text:?} is printed"), TAKES, || {
        ensure!(printed().matches(text).count() == count, "{}", printed());
        Ok(())
    })
}

fn k1_the_api_refuses_what_the_commands_refuse(cluster: &Cluster) -> Result<()> {
    let url = "http://agent/v1/swarmer/swarm/services/daily_db?replicas=2&accept=data_missing";
    let request = format!("curl -isS -X PUT --unix-socket /var/lib/swarmer/swarmer.sock '{url}'");
    let response = super::sh(cluster.node("s1"), &request)?;
    ensure!(
        response.starts_with("HTTP/1.1 409") && response.contains(r#""code":"writer_added""#),
        "{response}"
    );
    Ok(())
}

fn exec_passes_bytes_and_the_exit_code(project: &Project<'_>) -> Result<()> {
    let bytes: Vec<u8> = (0..=255).collect();
    let mut exec = project.command(&["exec", "db", "sh", "-c", "cat; echo oops >&2; exit 7"])?;
    let output = process::with_input(&mut exec, &bytes)?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.code() == Some(7) && output.stdout == bytes,
        "{output:?}"
    );
    ensure!(errors.ends_with("oops\n"), "{errors}");
    Ok(())
}

fn run_has_the_service_s_resources(project: &Project<'_>) -> Result<()> {
    let script = "cat >/data/row; echo $COLOUR $SIZE $(cat /run/secrets/password) $(wget -qO- db:5432/row); exit 3";
    let mut run = project.command(&["run", "--rm", "-e", "SIZE=9", "db", "sh", "-c", script])?;
    let output = process::with_input(&mut run, b"seeded")?;
    let printed = process::printed(&output);
    ensure!(output.status.code() == Some(3), "{printed}");
    ensure!(output.stdout == b"red 9 sesame seeded\n", "{printed}");
    Ok(())
}

fn a_run_holds_off_moves_until_it_is_interrupted_or_killed(project: &Project<'_>) -> Result<()> {
    let script = "trap 'echo interrupted; exit 5' INT; echo waiting; while :; do sleep 1; done";
    let (mut run, printed) = spawn(project, &["run", "db", "sh", "-c", script])?;
    wait_for("waiting", 1, &printed)?;
    project.fails(
        "volume move daily_data w1",
        "`swarmer run` is using the volume",
    )?;
    run.signal(Signal::INT)?;
    ensure!(run.exit(TAKES)?.code() == Some(5), "{}", printed());
    let services = project.docker("service ls --quiet --filter label=swarmer:run-stack=daily")?;
    ensure!(services.trim().is_empty(), "{services}");

    let (mut run, printed) = spawn(project, &["run", "db", "sh", "-c", script])?;
    wait_for("waiting", 2, &printed)?;
    run.kill()?;
    // The session would expire by itself after 30 s.
    let server = project.cluster.node("s1");
    let sessions: Value = server.http_get("/v1/session/list")?.json()?;
    let session = sessions[0]["ID"]
        .as_str()
        .context("the run has no session")?;
    server.http_put(&format!("/v1/session/destroy/{session}"), "")?;
    Ok(())
}

fn logs_and_forwarding_continue_through_a_restart(project: &Project<'_>) -> Result<()> {
    let (_logs, logged) = spawn(project, &["logs", "-f"])?;
    let (_forward, forwarded) = spawn(project, &["port-forward", "db", "15432:5432"])?;
    wait_for("db-1 | started", 1, &logged)?;
    wait_for("Forwarding 127.0.0.1:15432 to daily_db:5432", 1, &forwarded)?;
    project.run("restart db")?;
    wait_for("db-1 | started", 2, &logged)?;
    let mut fetch = project.cluster.node("w1").command("busybox");
    let row = process::run(fetch.args(["wget", "-qO-", "http://127.0.0.1:15432/row"]))?;
    ensure!(row == "seeded", "{row}");

    let ids = project.docker("ps --all --quiet --filter name=daily_db.1")?;
    let ids: Vec<&str> = ids.split_whitespace().collect();
    let inspected = project.docker(&format!("inspect {}", ids.join(" ")))?;
    let containers: Value = serde_json::from_str(&inspected)?;
    let time =
        |index: usize, key: &str| containers[index]["State"][key].as_str().context("no time");
    ensure!(
        time(1, "FinishedAt")? < time(0, "StartedAt")?,
        "two containers wrote at once: {inspected}"
    );
    let service: Value = serde_json::from_str(&project.docker("service inspect daily_db")?)?;
    ensure!(
        service[0]["Spec"]["UpdateConfig"]["Order"] == "start-first",
        "{service}"
    );
    Ok(())
}
