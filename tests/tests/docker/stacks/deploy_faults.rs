//! What was deployed is remembered, without its secrets, and gets into the Swarm whole, whoever dies.

use std::fs;
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::faults::rounds;
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::process::Process;
use harness::{Cluster, Node, needs, process, swarm, wait};
use serde_json::Value;

use super::TAKES;
use super::changes::says;
use super::result_faults::Operator;

const PASSWORD: &str = "kq7-marked-vx3";
pub(crate) const IMAGE: &str = "registry.service.dev.test:5000/shop:1";

struct Shop(Cluster);

/// Three services, which all say which deploy they are of.
fn compose(number: u64) -> String {
    let service = |name: &str| {
        format!(
            "
  {name}:
    image: {IMAGE}
    command: [sh, -c, 'echo {PASSWORD} && exec sleep 9999']
    environment: {{PASSWORD: {PASSWORD}}}
    labels: {{password: {PASSWORD}}}
    configs: [settings]
    secrets: [password]
    stop_grace_period: 0s
    deploy: {{labels: {{password: {PASSWORD}}}, restart_policy: {{max_attempts: {number}}}}}"
        )
    };
    let services: String = ["web", "api", "cache"].map(service).concat();
    format!(
        "services:{services}\nconfigs: {{settings: {{file: settings}}}}\nsecrets: {{password: {{file: settings}}}}\n"
    )
}

impl Shop {
    fn swarmer(&self, arguments: &[&str]) -> Result<Output> {
        process::output(&mut self.0.node("s1").swarmer_as_root(arguments)?)
    }

    /// The command that deploys it through `server`.
    fn deploy(&self, server: &Node, number: u64) -> Result<Command> {
        let folder = self.0.folder();
        fs::write(folder.join("settings"), format!("password={PASSWORD}"))?;
        let file = folder.join("shop.yml");
        fs::write(&file, compose(number))?;
        let mut deploy = server.swarmer_as_root(&["deploy", "--timeout", "60s"])?;
        deploy.arg(&file);
        Ok(deploy)
    }

    fn history(&self) -> Result<Vec<Value>> {
        let history = self.swarmer(&["stack", "history", "shop", "--json"])?;
        ensure!(history.status.success(), "{}", process::printed(&history));
        Ok(serde_json::from_slice(&history.stdout)?)
    }

    /// Of which deploy the services are; an error if they are of several, or the history says otherwise.
    fn is_of_one(&self) -> Result<u64> {
        let services = swarm::ask(self.0.node("s1"), "/services")?;
        let services = services.as_array().context("no list")?;
        let attempts = |service: &Value| {
            let policy = &service["Spec"]["TaskTemplate"]["RestartPolicy"];
            policy["MaxAttempts"].as_u64().unwrap_or(0)
        };
        let all: Vec<u64> = services.iter().map(attempts).collect();
        let first = *all.first().context("no service")?;
        let history = self.history()?;
        let newest = history.first().context("no history")?;
        ensure!(
            all == [first; 3],
            "they are of the deploys {all:?}: {newest}"
        );
        let output = newest["changes"].to_string();
        let is_done = ["done", "running"]
            .map(Value::from)
            .contains(&newest["state"]);
        let said_number = format!("max_attempts: {first}\"");
        let is_it = output.contains(&said_number) || output.contains(&format!("-> {first}\""));
        ensure!(is_done && is_it, "{first} runs, but {newest:#}");
        Ok(first)
    }

    /// The newest deploy's instances have run for a while.
    fn runs(&self, number: u64) -> Result<()> {
        self.0.wait("all instances run", TAKES, || {
            let history = self.history()?;
            let newest = history.first().context("no history")?;
            ensure!(
                newest["number"] == number && newest["state"] == "running",
                "{newest:#}"
            );
            Ok(())
        })
    }

    fn hides_the_password(&self) -> Result<()> {
        let mut told = vec![serde_json::to_string(&self.history()?)?];
        for path in [
            "/v1/swarmer/events",
            "/v1/swarmer/services",
            "/v1/kv/?recurse",
            "/metrics",
        ] {
            told.push(self.0.node("s1").http_get(path)?.text());
        }
        told.extend(self.0.nodes().iter().map(Node::log));
        let leak = told.iter().find(|text| text.contains(PASSWORD));
        ensure!(leak.is_none(), "{leak:?}");
        for node in self.0.nodes() {
            let mut search = node.command("grep");
            search.args(["-rlaF", PASSWORD]);
            let found = process::output(search.arg(node.settings().data_dir))?;
            ensure!(
                found.status.code() == Some(1),
                "{}",
                process::printed(&found)
            );
        }
        Ok(())
    }

    fn goes_back(&self) -> Result<()> {
        let back = self.swarmer(&["stack", "rollback", "shop", "--yes"])?;
        let output = [
            "Rollback of shop to deploy 1",
            "max_attempts: 2 -> 1",
            "was rolled back to deploy 1",
        ];
        says(&back, true, &output)?;
        ensure!(self.is_of_one()? == 1, "it is not back");
        let missing = self.swarmer(&["stack", "rollback", "shop", "77", "--yes"])?;
        says(&missing, false, &["shop has no deploy 77"])?;
        let removed = self.swarmer(&["stack", "rm", "shop", "--yes"])?;
        says(&removed, true, &["Removed the stack shop"])?;
        let again = self.swarmer(&["stack", "rollback", "shop", "3", "--yes"])?;
        says(&again, true, &["was rolled back to deploy 3"])?;
        let listed = self.swarmer(&["stack", "ls"])?;
        says(&listed, true, &["shop   3         4"])
    }

    /// The agent that took a deploy, the leader or the command dies while it is carried out.
    fn survives(&self, round: u64) -> Result<()> {
        let number = 100 + round;
        let taker = self.0.node("s2");
        let mut command = self.deploy(taker, number)?;
        command.arg("--detach");
        let mut deploy = Process::spawn("deploy", command, &self.0.folder().join("deploy.log"))?;
        wait::briefly(Duration::from_millis(400 + round * 377 % 1600));
        let victim = match round % 3 {
            0 => Some(taker),
            1 => Some(self.0.leader()?),
            _ => None,
        };
        match victim {
            Some(agent) => {
                agent.kill()?;
                wait::briefly(Duration::from_secs(round % 4));
                agent.start()?;
            }
            None => deploy.kill()?,
        }
        let what = "all services are of one deploy, as the history says";
        let is_of = self.0.wait(what, TAKES, || self.is_of_one())?;
        eprintln!("    deploy {number}: the Swarm has {is_of}");
        let _ = deploy.kill();
        Ok(())
    }
}

/// Three servers with a registry that has the image.
pub(crate) fn start_cluster(lab: &Arc<Lab>) -> Result<Cluster> {
    let cluster = Cluster::of(3).in_lab(lab).docker().registry().start()?;
    for node in ["s1", "s2", "s3"] {
        let has_managers = || swarm::has_managers(cluster.node(node), 3);
        cluster.wait("all engines manage the Swarm", 3 * TAKES, has_managers)?;
    }
    cluster.engine("s1").import_busybox(IMAGE)?;
    let push = || cluster.engine("s1").docker(&["push", IMAGE]).map(drop);
    cluster.wait("the image is pushed", TAKES, push)?;
    Ok(cluster)
}

#[test]
fn d1_a_deploy_survives_who_asked_and_who_carries_it_out() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a deploy survives who asked, and who carries it out");
    let lab = Arc::new(Lab::new()?);
    let shop = Shop(start_cluster(&lab)?);

    phases.phase("two deploys, and the history has both, without secrets");
    for number in [1, 2] {
        let deployed = process::output(&mut shop.deploy(shop.0.node("s2"), number)?)?;
        says(&deployed, true, &["shop is deployed"])?;
        shop.runs(number)?;
    }
    shop.hides_the_password()?;

    phases.phase("back to the first, also after the stack was removed");
    shop.goes_back()?;

    phases.phase("kills while a deploy is carried out");
    let first = process::output(&mut shop.deploy(shop.0.node("s2"), 99)?)?;
    says(&first, true, &["-> 99"])?;
    for round in 0..rounds(3, 50) as u64 {
        shop.survives(round)?;
    }
    shop.0.wait_serving()?;

    phases.phase("the order of a deploy, and the command that waits, survive the executor");
    Operator::log_in(&shop.0)?.order_survives_the_executor()?;
    shop.0.wait_serving()?;
    shop.hides_the_password()?;
    shop.0.still_serves()
}
