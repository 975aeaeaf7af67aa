//! A deploy succeeds only if the application runs. Each case has its own stack, and all share one cluster.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::process::Output;
use std::thread;

use anyhow::{Context as _, Result, anyhow, ensure};
use harness::{Cluster, process, swarm};
use serde_json::Value;

use super::TAKES;
use super::changes::says;

pub(crate) const JOB: &str = "deploy: {mode: replicated-job, restart_policy: {condition: none}}";
pub(crate) const AFTER_MIGRATION: &str =
    "depends_on: {migrate: {condition: service_completed_successfully}}";
const IMAGE: &str = "busybox:1";

/// One service of a Compose file.
pub(crate) fn service(name: &str, image: &str, script: &str, keys: &str) -> String {
    format!(
        "  {name}: {{image: '{image}', command: [sh, -c, '{script}'], stop_grace_period: 0s, {keys}}}\n"
    )
}

struct Stack<'c> {
    cluster: &'c Cluster,
    name: &'static str,
}

impl Stack<'_> {
    fn swarmer(&self, line: &str) -> Result<Output> {
        let words: Vec<&str> = line.split_whitespace().collect();
        process::output(&mut self.cluster.node("s1").swarmer_as_root(&words)?)
    }

    /// Each service is given by its name, its shell script and further keys.
    fn deploy(&self, services: &[(&str, &str, &str)], options: &str) -> Result<Output> {
        let services = services.iter();
        let services = services.map(|(name, script, keys)| service(name, IMAGE, script, keys));
        let file = self.cluster.folder().join(format!("{}.yml", self.name));
        let services: String = services.collect();
        fs::write(
            &file,
            format!("services:\n{services}volumes: {{files: }}\n"),
        )?;
        let timeout = if options.contains("--timeout") {
            ""
        } else {
            "--timeout 2m"
        };
        self.swarmer(&format!("deploy {} {options} {timeout}", file.display()))
    }

    /// The results of its deploys, oldest first.
    fn results(&self) -> Result<Vec<String>> {
        let history = self.swarmer(&format!("stack history {} --json", self.name))?;
        let history: Vec<Value> = serde_json::from_slice(&history.stdout)?;
        let results = history
            .iter()
            .rev()
            .filter_map(|deploy| deploy["result"].as_str());
        Ok(results.map(str::to_owned).collect())
    }

    fn has_results(&self, expected: &[&str]) -> Result<()> {
        self.cluster.wait("the results are stored", 2 * TAKES, || {
            let results = self.results()?;
            ensure!(results == expected, "{results:?}, not {expected:?}");
            Ok(())
        })
    }

    /// `NAME=SCRIPT` for each of its services in the Swarm.
    fn has_services(&self, expected: &[&str]) -> Result<()> {
        let all = harness::wait::until("Docker lists the services", TAKES, || {
            swarm::ask(self.cluster.node("s1"), "/services")
        })?;
        let own = all
            .as_array()
            .context("no list")?
            .iter()
            .filter_map(|service| {
                let name = service["Spec"]["Name"].as_str()?.strip_prefix(self.name)?;
                let script =
                    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Args"][2].as_str()?;
                Some(format!("{}={script}", name.strip_prefix('_')?))
            });
        let mut own: Vec<String> = own.collect();
        own.sort();
        ensure!(own == expected, "{own:?}, not {expected:?}");
        Ok(())
    }
}

/// Runs all cases side by side, because each spends most of its time waiting.
pub(super) fn are_true(cluster: &Cluster) -> Result<()> {
    type Case = fn(&Stack<'_>) -> Result<()>;
    let cases: [(&str, Case); 9] = [
        ("order", a_failed_migration_leaves_the_old_version),
        ("again", an_unchanged_file_runs_a_failed_job_again),
        ("retry", the_retry_of_a_crash_loop_fails_too),
        ("undone", the_server_rolls_back_without_the_terminal),
        ("data", the_command_reports_a_rollback_and_why_there_is_none),
        ("hotfix", a_colleagues_change_is_not_rolled_back),
        ("newer", a_superseded_deploy_does_not_roll_back),
        ("policy", a_rollback_by_docker_is_a_failure),
        ("late", a_crash_that_docker_reports_late_is_a_failure),
    ];
    thread::scope(|scope| {
        let running = cases
            .map(|(name, case)| scope.spawn(move || case(&Stack { cluster, name }).context(name)));
        let mut ended = running.into_iter().map(|case| case.join());
        ended.try_for_each(|case| case.map_err(|_| anyhow!("a case has panicked"))?)
    })
}

fn a_failed_migration_leaves_the_old_version(stack: &Stack<'_>) -> Result<()> {
    let first = [
        ("migrate", "true", JOB),
        ("web", "sleep 1001", AFTER_MIGRATION),
        ("old", "sleep 1000", ""),
    ];
    let output = [
        "This waits until order_migrate has completed.",
        "order is deployed",
    ];
    says(&stack.deploy(&first, "")?, true, &output)?;
    // The log has a text that the command does not have.
    let fails = "sleep 6; echo no table $$((40 + 2)) $$PASSWORD >&2; exit 7";
    let keys = format!("{JOB}, environment: {{PASSWORD: kq7-marked}}");
    let second = [
        ("migrate", fails, &*keys),
        ("web", "sleep 1002", AFTER_MIGRATION),
    ];
    let failed = stack.deploy(&second, "--prune --yes --rollback-on-failure")?;
    let output = [
        "deploy 2 of order failed: order_migrate has failed, and Docker will not restart it",
        "non-zero exit (7)",
        "  | no table 42 (hidden)",
        "a rollback cannot revert the effects of job order_migrate",
    ];
    says(&failed, false, &output)?;
    ensure!(failed.status.code() == Some(1), "{}", failed.status);
    let migrate = format!("migrate={}", fails.replace("$$", "$"));
    stack.has_services(&[&migrate, "old=sleep 1000", "web=sleep 1001"])?;
    says(
        &stack.swarmer("stack history order")?,
        true,
        &["  | no table 42"],
    )?;
    let mut search = stack.cluster.node("s1").command("grep");
    let data = stack.cluster.node("s1").settings().data_dir;
    let found = process::output(search.args(["-rlaF", "no table 42"]).arg(data))?;
    ensure!(found.stdout.is_empty(), "the log is stored in clear text");
    let back = stack.swarmer("stack rollback order --yes --timeout 1m")?;
    says(&back, true, &["order already runs deploy 1"])?;
    stack.has_results(&["succeeded", "failed", "succeeded"])
}

fn an_unchanged_file_runs_a_failed_job_again(stack: &Stack<'_>) -> Result<()> {
    // It fails the first time only. The service is a job only because another one waits for it.
    let keys = "volumes: ['/run:/host'], deploy: {restart_policy: {condition: none}}";
    let script = "echo >>/host/runs; test $$(wc -l </host/runs) = 2";
    let services = [
        ("migrate", script, keys),
        ("web", "sleep 1001", AFTER_MIGRATION),
    ];
    says(
        &stack.deploy(&services, "")?,
        false,
        &["again_migrate has failed"],
    )?;
    let output = ["has failed, so it runs again", "again is deployed"];
    says(&stack.deploy(&services, "")?, true, &output)?;
    says(
        &stack.deploy(&services, "")?,
        true,
        &["2 services are unchanged"],
    )?;
    let runs = process::run(
        stack
            .cluster
            .node("s1")
            .command("wc")
            .args(["-l", "/run/runs"]),
    )?;
    ensure!(runs.starts_with("2 "), "{runs}");
    stack.has_results(&["failed", "succeeded"])
}

fn the_retry_of_a_crash_loop_fails_too(stack: &Stack<'_>) -> Result<()> {
    let keys = "deploy: {restart_policy: {delay: 2s}}";
    for _ in 0..2 {
        let failed = stack.deploy(&[("web", "sleep 1; exit 3", keys)], "--timeout 15s")?;
        says(&failed, false, &["the deploy timed out: retry_web"])?;
        ensure!(failed.status.code() == Some(3), "{}", failed.status);
    }
    let back = stack.swarmer("stack rollback retry --yes")?;
    says(&back, false, &["has no earlier deploy"])?;
    says(&stack.swarmer("stack rm retry --yes")?, true, &[])?;
    stack.has_results(&["failed", "failed"])
}

fn the_server_rolls_back_without_the_terminal(stack: &Stack<'_>) -> Result<()> {
    says(&stack.deploy(&[("web", "sleep 1001", "")], "")?, true, &[])?;
    let broken = [("web", "exit 3", ""), ("extra", "sleep 1000", "")];
    let started = stack.deploy(&broken, "--detach --rollback-on-failure")?;
    says(&started, true, &["not verified yet"])?;
    stack.has_results(&["succeeded", "rolled_back", "succeeded"])?;
    stack.has_services(&["web=sleep 1001"])
}

fn the_command_reports_a_rollback_and_why_there_is_none(stack: &Stack<'_>) -> Result<()> {
    let fast = "deploy: {restart_policy: {delay: 1s}}";
    says(
        &stack.deploy(&[("web", "sleep 1001", fast)], "")?,
        true,
        &[],
    )?;
    let back = stack.deploy(&[("web", "exit 3", fast)], "--rollback-on-failure")?;
    let output = "the deploy of data failed, and the stack was rolled back to deploy 1";
    says(&back, false, &[output, "non-zero exit (3)"])?;
    stack.has_services(&["web=sleep 1001"])?;
    let with_data = format!("{fast}, volumes: ['files:/data']");
    let stays = stack.deploy(&[("web", "exit 3", &with_data)], "--rollback-on-failure")?;
    let output = [
        "Docker paused the update",
        "a rollback cannot revert the data in data_files",
        "`swarmer stack rollback data`",
    ];
    says(&stays, false, &output)?;
    says(&stack.swarmer("stack rm data --yes")?, true, &[])
}

fn a_superseded_deploy_does_not_roll_back(stack: &Stack<'_>) -> Result<()> {
    says(&stack.deploy(&[("web", "sleep 1001", "")], "")?, true, &[])?;
    let never = "healthcheck: {test: 'false', interval: 1h}";
    thread::scope(|scope| {
        let slow =
            scope.spawn(|| stack.deploy(&[("web", "sleep 1002", never)], "--rollback-on-failure"));
        stack.has_results(&["succeeded", "in_progress"])?;
        says(&stack.deploy(&[("web", "sleep 1003", "")], "")?, true, &[])?;
        let slow = slow
            .join()
            .map_err(|_| anyhow!("the deploy has panicked"))??;
        says(
            &slow,
            false,
            &["superseded: deploy 3 has replaced this one"],
        )
    })?;
    stack.has_results(&["succeeded", "superseded", "succeeded"])?;
    stack.has_services(&["web=sleep 1003"])
}

fn a_colleagues_change_is_not_rolled_back(stack: &Stack<'_>) -> Result<()> {
    says(&stack.deploy(&[("web", "sleep 1001", "")], "")?, true, &[])?;
    let never = [(
        "web",
        "sleep 1002",
        "healthcheck: {test: 'false', interval: 1h}",
    )];
    says(
        &stack.deploy(&never, "--detach --rollback-on-failure")?,
        true,
        &[],
    )?;
    let history = |expected: &[&str]| {
        stack
            .cluster
            .wait("the history explains the deploy", TAKES, || {
                says(&stack.swarmer("stack history hotfix")?, true, expected)
            })
    };
    history(&["has not passed its health check"])?;
    let update = [
        "service",
        "update",
        "-d",
        "--no-resolve-image",
        "--args",
        "sh -c 'sleep 1003'",
        "hotfix_web",
    ];
    stack.cluster.engine("s1").docker(&update)?;
    history(&[
        "changed by somebody else",
        "was not rolled back automatically",
    ])?;
    stack.has_services(&["web=sleep 1003"])
}

fn a_crash_that_docker_reports_late_is_a_failure(stack: &Stack<'_>) -> Result<()> {
    // Nobody reads this socket, so Docker waits 10 s for the log before it reports the exit.
    let socket = stack.cluster.folder().join("syslog");
    let _stalled = UnixDatagram::bind(&socket)?;
    let keys = format!(
        "logging: {{driver: syslog, options: {{syslog-address: 'unixgram://{}'}}}}, deploy: {{restart_policy: {{condition: none}}}}",
        socket.display()
    );
    let failed = stack.deploy(&[("web", "sleep 2; seq 2000; exit 5", &keys)], "")?;
    says(&failed, false, &["late_web has failed", "exit (5)"])
}

fn a_rollback_by_docker_is_a_failure(stack: &Stack<'_>) -> Result<()> {
    // Docker rolls back only if it notices the crash while it monitors the update, and a busy engine is late.
    let keys =
        "deploy: {update_config: {failure_action: rollback, order: start-first, monitor: 60s}}";
    says(
        &stack.deploy(&[("web", "sleep 1001", keys)], "")?,
        true,
        &[],
    )?;
    let failed = stack.deploy(&[("web", "exit 4", keys)], "")?;
    let output = [
        "policy_web failed to update and was rolled back",
        "exit (4)",
    ];
    says(&failed, false, &output)?;
    says(
        &stack.deploy(&[("web", "sleep 1001", keys)], "")?,
        true,
        &[],
    )?;
    // Deploys 1 and 3 are the same version.
    let back = stack.swarmer("stack rollback policy --yes")?;
    says(&back, false, &["has no earlier deploy"])?;
    stack.has_results(&["succeeded", "failed", "succeeded"])
}
