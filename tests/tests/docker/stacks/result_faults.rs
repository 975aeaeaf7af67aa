//! The result of a deploy is true, whether the CLI, the executor or the Swarm's leader dies meanwhile.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use harness::faults::Faults;
use harness::process::Process;
use harness::{Cluster, Node, process, swarm, wait};
use serde_json::Value;

use super::TAKES;
use super::deploy_faults::IMAGE;
use super::results::{AFTER_MIGRATION, JOB, service};

/// Each round deploys all of them at once.
pub(crate) const STACKS: [&str; 4] = ["red", "green", "blue", "grey"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Good,
    LateJobFailure,
    Crashes,
    NeverHealthy,
    MissingImage,
    ImpossibleConstraint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Victim {
    Cli,
    Executor,
    SwarmLeader,
}

/// A migration, and two web replicas that wait for it. All containers have the label `version`.
fn compose(kind: Kind, version: &str) -> String {
    let label = format!("labels: {{version: {version}}}");
    let mut migrate = "sleep 3";
    let mut web = "exec sleep 9999";
    let mut image = IMAGE.to_owned();
    let mut check = "true";
    let mut placement = "";
    match kind {
        Kind::Good => {}
        Kind::LateJobFailure => migrate = "sleep 8; exit 1",
        Kind::Crashes => web = "sleep 3; exit 1",
        Kind::NeverHealthy => check = "false",
        Kind::MissingImage => image.push_str("99"),
        Kind::ImpossibleConstraint => {
            placement = "placement: {constraints: [node.labels.gpu == yes]}"
        }
    }
    let keys = format!(
        "{label}, {AFTER_MIGRATION}, healthcheck: {{test: '{check}', interval: 2s}}, \
         deploy: {{replicas: 2, {placement}}}"
    );
    let migrate = service("migrate", IMAGE, migrate, &format!("{label}, {JOB}"));
    format!("services:\n{migrate}{}", service("web", &image, web, &keys))
}

/// An operator who is logged in, and so reaches every server.
pub(crate) struct Operator<'c> {
    cluster: &'c Cluster,
    login: String,
}

struct Running {
    stack: &'static str,
    kind: Kind,
    version: String,
    /// The number that the deploy gets if the cluster accepts it.
    number: usize,
    cli: Process,
}

impl<'c> Operator<'c> {
    pub(crate) fn log_in(cluster: &'c Cluster) -> Result<Self> {
        let login = format!("{}/", cluster.folder().join("operator").display());
        let server = cluster.node("s1").rpc_address().to_string();
        let mut command = cluster
            .node("s1")
            .swarmer(&["login", &server, "--dir", &login])?;
        process::run(command.env("SWARMER_TOKEN", cluster.token()))?;
        Ok(Self { cluster, login })
    }

    fn swarmer(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = self.cluster.node("s1").swarmer(arguments)?;
        command.args(["--cluster", &self.login]);
        Ok(command)
    }

    /// Newest first.
    fn history(&self, stack: &str) -> Result<Vec<Value>> {
        self.cluster.wait("a server lists the deploys", TAKES, || {
            let history = process::run(&mut self.swarmer(&["stack", "history", stack, "--json"])?)?;
            Ok(serde_json::from_str(&history)?)
        })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.cluster.folder().join(name)
    }

    /// With `on`, root runs the command on that server, through its agent's socket.
    fn start(
        &self,
        stack: &'static str,
        kind: Kind,
        version: String,
        on: Option<&Node>,
    ) -> Result<Running> {
        let file = self.file(&format!("{stack}.yml"));
        fs::write(&file, compose(kind, &version))?;
        let timeout = if kind == Kind::Good { "3m" } else { "40s" };
        let words = ["deploy", "--timeout", timeout];
        let mut deploy =
            on.map_or_else(|| self.swarmer(&words), |on| on.swarmer_as_root(&words))?;
        deploy.arg(file);
        Ok(Running {
            number: self.history(stack)?.len() + 1,
            cli: Process::spawn("deploy", deploy, &self.file(&format!("{version}.log")))?,
            stack,
            kind,
            version,
        })
    }

    /// The server that the CLI asks first. It accepts the deploys, and so becomes their executor.
    fn first_server(&self) -> Result<&'c Node> {
        let files = fs::read_dir(&self.login)?.flatten();
        let text: String = files
            .filter_map(|entry| fs::read_to_string(entry.path()).ok())
            .collect();
        let listed = |node: &'c Node| Some((text.find(&format!("{}:8501", node.address()))?, node));
        let first = self
            .cluster
            .servers()
            .filter_map(listed)
            .min_by_key(|(at, _)| *at);
        Ok(first.context("the login lists no server")?.1)
    }

    /// Counts a version's containers by what each engine says itself, not by the Swarm's tasks.
    fn containers(&self, version: &str, filter: &str) -> Result<usize> {
        let label = format!("label=version={version}");
        let mut count = 0;
        for node in self.cluster.nodes() {
            let list = ["ps", "-aq", "--filter", &label, "--filter", filter];
            count += self
                .cluster
                .engine(node.name())
                .docker(&list)?
                .lines()
                .count();
        }
        Ok(count)
    }

    /// Fails unless the migration has exited with code 0, and both replicas stay healthy.
    fn runs(&self, version: &str, stays: Duration) -> Result<()> {
        ensure!(
            self.containers(version, "exited=0")? >= 1,
            "no migration has completed"
        );
        wait::holds_for("both replicas are healthy", stays, || {
            let healthy = self.containers(version, "health=healthy")?;
            ensure!(healthy == 2, "{healthy} replicas are healthy");
            Ok(())
        })
    }

    /// Compares the stored result and the exit code with the containers. Returns the result.
    fn verify(&self, deploy: &mut Running, victim: Victim) -> Result<String> {
        let code = deploy.cli.exit(5 * TAKES)?.code();
        let result = self.cluster.wait("the deploy has ended", 4 * TAKES, || {
            let history = self.history(deploy.stack)?;
            let own = history
                .iter()
                .find(|entry| entry["number"] == deploy.number);
            let result = own.map_or(Some("not accepted"), |own| own["result"].as_str());
            ensure!(result != Some("in_progress"), "{own:?}");
            Ok(result.context("no result")?.to_owned())
        })?;
        let version = &deploy.version;
        let printed = deploy.cli.log_end(20);
        let has_succeeded = result == "succeeded";
        let is_right = code.is_none_or(|code| (code == 0) == has_succeeded);
        ensure!(is_right, "exit code {code:?}, but {result}:\n{printed}");
        let stays = Duration::from_secs(4);
        if has_succeeded {
            // Containers of a killed engine are replaced first.
            self.cluster
                .wait("it runs", 2 * TAKES, || self.runs(version, stays))?
        } else {
            ensure!(
                self.runs(version, stays).is_err(),
                "it runs, but {result}:\n{printed}"
            )
        }
        // An engine takes its containers with it, and a migration must not run twice.
        let may_fail = victim == Victim::SwarmLeader;
        let is_expected =
            has_succeeded == (deploy.kind == Kind::Good) || !has_succeeded && may_fail;
        ensure!(is_expected, "{:?}, but {result}:\n{printed}", deploy.kind);
        if !has_succeeded {
            eprintln!("      {}", deploy.cli.log_end(2).replace('\n', " "));
        }
        Ok(format!("{result}, exit code {code:?}"))
    }

    /// The agent that the CLI talks to, and which executes the deploy, dies during the migration and stays down.
    pub(super) fn order_survives_the_executor(&self) -> Result<()> {
        let executor = self.first_server()?;
        let mut deploy = self.start("red", Kind::Good, "first".to_owned(), Some(executor))?;
        self.cluster
            .wait("the migration has been written", TAKES, || {
                let history = Value::from(self.history("red")?);
                ensure!(
                    history[0]["waiting"]
                        .to_string()
                        .contains("red_web waits until"),
                    "{history}"
                );
                Ok(())
            })?;
        executor.kill()?;
        let status = deploy.cli.exit(2 * TAKES);
        executor.start()?;
        ensure!(
            status.is_ok_and(|status| status.success()),
            "{}",
            deploy.cli.log_end(20)
        );
        self.runs("first", Duration::ZERO)?;
        let tasks = swarm::ask(self.cluster.node("s1"), "/tasks")?;
        let tasks = tasks.as_array().context("no list")?.iter();
        let tasks =
            tasks.filter(|task| task["Spec"]["ContainerSpec"]["Labels"]["version"] == "first");
        let (jobs, replicas): (Vec<_>, Vec<_>) =
            tasks.partition(|task| task["JobIteration"].is_object());
        ensure!(jobs.len() == 1, "the migration ran {} times", jobs.len());
        let completed = time(&jobs[0]["Status"]["Timestamp"])?;
        for replica in replicas {
            ensure!(
                time(&replica["CreatedAt"])? > completed,
                "web began before the migration had completed"
            );
        }
        Ok(())
    }

    pub(crate) fn round(&self, round: usize, kinds: Vec<Kind>, faults: &mut Faults) -> Result<()> {
        let victim = [Victim::SwarmLeader, Victim::Executor, Victim::Cli][round % 3];
        let leader = swarm::leader(self.cluster.node("s1"))?;
        let deploys = STACKS.into_iter().zip(kinds);
        let deploys =
            deploys.map(|(stack, kind)| self.start(stack, kind, format!("{stack}{round}"), None));
        let mut deploys = deploys.collect::<Result<Vec<_>>>()?;
        if victim == Victim::Cli {
            // A command that dies before the cluster has its deploy would test nothing.
            for deploy in deploys
                .iter()
                .filter(|deploy| deploy.kind != Kind::MissingImage)
            {
                self.cluster.wait("the deploy is accepted", TAKES, || {
                    ensure!(
                        self.history(deploy.stack)?.len() >= deploy.number,
                        "not yet"
                    );
                    Ok(())
                })?;
            }
        }
        let after = Duration::from_millis(faults.below(12_000));
        wait::briefly(after);
        let outage = Duration::from_secs(faults.below(15));
        match victim {
            Victim::Cli => deploys
                .iter_mut()
                .try_for_each(|deploy| deploy.cli.kill())?,
            Victim::Executor => {
                self.first_server()?.kill()?;
                wait::briefly(outage);
                self.first_server()?.start()?;
            }
            Victim::SwarmLeader => {
                self.cluster.engine(&leader).kill()?;
                wait::briefly(outage);
                self.cluster.engine(&leader).power_on()?;
            }
        }
        self.wait_for_the_managers()?;
        for deploy in &mut deploys {
            let result = self
                .verify(deploy, victim)
                .with_context(|| deploy.version.clone())?;
            let version = &deploy.version;
            let kind = deploy.kind;
            eprintln!("    {version}: {kind:?}, {victim:?} killed after {after:?}: {result}");
        }
        self.cluster.wait_serving()
    }

    fn wait_for_the_managers(&self) -> Result<()> {
        self.cluster
            .wait("all engines manage the Swarm", 3 * TAKES, || {
                wait::briefly(Duration::from_millis(500));
                self.cluster
                    .servers()
                    .try_for_each(|server| swarm::has_managers(server, 3))
            })
    }

    /// The time from the last task's becoming healthy until the CLI has exited.
    pub(crate) fn reporting_delay(&self, version: usize) -> Result<Duration> {
        let script = format!("exec sleep 900{version}");
        let services = ["one", "two"]
            .map(|name| service(name, IMAGE, &script, ""))
            .concat();
        fs::write(self.file("quick.yml"), format!("services:\n{services}"))?;
        process::run(self.swarmer(&["deploy"])?.arg(self.file("quick.yml")))?;
        let reported = SystemTime::now();
        let tasks = swarm::ask(self.cluster.node("s1"), "/tasks")?;
        let tasks = tasks.as_array().context("no list")?.iter();
        let tasks = tasks.filter(|task| task["Spec"]["ContainerSpec"]["Args"][2] == script);
        let healthy = tasks.map(|task| time(&task["Status"]["Timestamp"]));
        let healthy = healthy.collect::<Result<Vec<_>>>()?.into_iter().max();
        Ok(reported.duration_since(healthy.context("no task")?)?)
    }
}

fn time(timestamp: &Value) -> Result<SystemTime> {
    let text = timestamp.as_str().context("no timestamp")?;
    let millis = process::run(Command::new("date").args(["+%s%3N", "-d", text]))?;
    Ok(SystemTime::UNIX_EPOCH + Duration::from_millis(millis.trim().parse()?))
}
