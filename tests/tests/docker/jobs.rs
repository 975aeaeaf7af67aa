//! Scheduled jobs run on real Docker Engines at their due times and on request, and report how each run ended.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::{Cluster, Node, needs, process, swarm};
use serde_json::Value;

const IMAGE: &str = "busybox:1";
pub(crate) const TIMEOUT: Duration = Duration::from_secs(90);
pub(crate) const EVERY_MINUTE: &str = "swarmer.cron: '* * * * *'";
const LEAP_DAY: &str = "swarmer.cron: '0 3 29 2 *', swarmer.cron.timezone: Europe/Berlin";
/// Appends the name of the run's Swarm service to a file on its node, which counts runs without the scheduler's help.
pub(crate) const RECORD_RUN: &str = "echo $${TASK%%.*} | tee -a /host/job-runs";

pub(crate) fn service(name: &str, labels: &str, script: &str) -> String {
    format!(
        "  {name}:
    image: {IMAGE}
    command: [sh, -c, '{script}']
    environment: {{TASK: '{{{{.Task.Name}}}}'}}
    volumes: ['/run:/host']
    stop_grace_period: 0s
    deploy: {{labels: {{{labels}}}}}
"
    )
}

/// Runs a command as root, checks its exit code, and returns all that it printed.
fn swarmer(node: &Node, line: &str, code: i32, expected: &[&str]) -> Result<String> {
    let words: Vec<&str> = line.split(' ').collect();
    let output = process::output(&mut node.swarmer_as_root(&words)?)?;
    let printed = process::printed(&output);
    ensure!(output.status.code() == Some(code), "{line}: {printed}");
    for part in expected {
        ensure!(printed.contains(part), "{line}: no {part:?} in:\n{printed}");
    }
    Ok(printed)
}

pub(crate) fn deploy(cluster: &Cluster, services: &[String]) -> Result<()> {
    let file = cluster.folder().join("shop.yml");
    fs::write(&file, format!("services:\n{}", services.concat()))?;
    let line = format!("deploy {} --prune --yes --timeout 2m", file.display());
    swarmer(cluster.node("s1"), &line, 0, &["shop is deployed"]).map(drop)
}

/// Newest first.
pub(crate) fn history(node: &Node, job: &str) -> Result<Vec<Value>> {
    let history = process::run(&mut node.swarmer_as_root(&["job", "history", job, "--json"])?)?;
    Ok(serde_json::from_str(&history)?)
}

fn swarm_services(node: &Node) -> Result<Vec<String>> {
    let all = swarm::ask(node, "/services")?;
    let all = all.as_array().context("no list of services")?.iter();
    let names = all.filter_map(|service| service["Spec"]["Name"].as_str());
    Ok(names.map(str::to_owned).collect())
}

/// The names that the containers of all runs have written, sorted.
pub(crate) fn recorded_runs(cluster: &Cluster) -> Result<Vec<String>> {
    let mut runs = Vec::new();
    for node in cluster.nodes() {
        let read = "touch /run/job-runs; cat /run/job-runs";
        let text = process::run(node.command("sh").args(["-c", read]))?;
        runs.extend(text.lines().map(str::to_owned));
    }
    runs.sort();
    Ok(runs)
}

pub(crate) fn start(servers: usize, lab: &Arc<Lab>) -> Result<Cluster> {
    let cluster = Cluster::of(servers).in_lab(lab).docker().start()?;
    for node in cluster.servers() {
        let has_managers = || swarm::has_managers(node, servers);
        cluster.wait("all engines manage the Swarm", 2 * TIMEOUT, has_managers)?;
        cluster.engine(node.name()).import_busybox(IMAGE)?;
    }
    Ok(cluster)
}

fn shop(export: &str) -> [String; 4] {
    let fails_once = "test -e /host/tried && echo sent $$((6 * 7)) || { touch /host/tried; echo no mail server >&2; exit 7; }";
    let with_timeout = format!("{LEAP_DAY}, swarmer.cron.timeout: 3s");
    [
        service("tick", EVERY_MINUTE, RECORD_RUN),
        service("report", LEAP_DAY, fails_once),
        service("stuck", &with_timeout, "sleep 999"),
        service("export", LEAP_DAY, &format!("echo {export}; sleep 999")),
    ]
}

#[test]
fn a_job_runs_at_its_due_time_and_on_request() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a job runs at its due time and on request");
    let cluster = start(1, &Arc::new(Lab::new()?))?;
    let node = cluster.node("s1");

    phases.phase("a deploy schedules the jobs, and starts none");
    deploy(&cluster, &shop("first"))?;
    swarmer(node, "job history shop_report", 0, &["has not run yet"])?;
    swarmer(node, "job ls", 0, &["shop_tick", "-02-29 03:00 CET"])?;
    swarmer(node, "ps shop_report", 0, &["shop_report is scheduled"])?;
    swarmer(node, "job logs report", 1, &["Did you mean shop_report?"])?;
    for line in ["scale shop_report=1", "restart shop_report"] {
        swarmer(node, line, 1, &["`swarmer job run shop_report`"])?;
    }
    swarmer(node, "job run shop_export --detach", 0, &["Started run"])?;
    swarmer(node, "job run shop_stuck --detach", 0, &[])?;

    phases.phase("a failed run is a finding until one succeeds");
    a_failure_is_reported_until_a_run_succeeds(&cluster)?;

    phases.phase("neither a second request nor a deploy or rollback disturbs a run");
    let shows_output = || swarmer(node, "job logs shop_export", 0, &["first", "is running"]);
    cluster.wait("the output is shown", TIMEOUT, shows_output)?;
    swarmer(node, "job run shop_export", 1, &["is still running"])?;
    deploy(&cluster, &shop("second"))?;
    swarmer(node, "stack rollback shop --yes", 0, &[])?;
    shows_output()?;
    ensure!(history(node, "shop_export")?.len() == 1, "a second run");

    phases.phase("a timeout stops a run, and a due time starts one");
    cluster.wait("the run has timed out", TIMEOUT, || {
        swarmer(node, "job history shop_stuck", 0, &["timed out"])
    })?;
    let first = cluster.wait("a scheduled run has succeeded", TIMEOUT, || {
        let first = history(node, "shop_tick")?.pop().context("no run yet")?;
        ensure!(first["state"] == "succeeded", "{first}");
        Ok(first["id"].as_str().context("no ID")?.to_owned())
    })?;
    let name = format!("shop_tick-run-{first}");
    swarmer(node, &format!("job logs shop_tick {first}"), 0, &[&name])?;
    let recorded = recorded_runs(&cluster)?;
    let count = recorded.iter().filter(|run| **run == name).count();
    ensure!(count == 1, "{recorded:?}");

    phases.phase("removing the stack ends its runs and its schedules");
    swarmer(node, "down --name shop", 0, &["shop is down"])?;
    cluster.wait("nothing is left", TIMEOUT, || {
        let left = swarm_services(node)?;
        ensure!(left.is_empty(), "{left:?}");
        swarmer(node, "job ls", 0, &["No scheduled jobs"]).map(drop)
    })
}

fn a_failure_is_reported_until_a_run_succeeds(cluster: &Cluster) -> Result<()> {
    let node = cluster.node("s1");
    let finding_is = |expected: bool| {
        cluster.wait("the finding is up to date", TIMEOUT, || {
            let status = node.http_get("/v1/swarmer/status")?.json::<Value>()?;
            let findings = status["findings"].as_array().context("no findings")?;
            let found = findings
                .iter()
                .any(|finding| finding["subject"] == "job shop_report");
            ensure!(found == expected, "{findings:?}");
            Ok(())
        })
    };
    swarmer(node, "job run shop_report", 1, &["no mail server"])?;
    finding_is(true)?;
    swarmer(node, "ps shop", 0, &["shop_report is failing"])?;
    swarmer(node, "job run -p shop report", 0, &["sent 42"])?;
    finding_is(false)?;
    let runs = history(node, "shop_report")?;
    let codes: Vec<_> = runs.iter().map(|run| run["exit_code"].as_i64()).collect();
    ensure!(codes == [Some(0), Some(7)], "{runs:?}");
    let failed = runs[1]["id"].as_str().context("no ID")?;
    let line = format!("job logs shop_report {failed}");
    swarmer(node, &line, 0, &["no mail server"]).map(drop)
}
