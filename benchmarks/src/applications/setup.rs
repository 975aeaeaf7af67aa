//! Three servers with real Docker Engines, proxies and an alert target, in a lab of their own.
//!
//! The cluster's leader is kept on the node whose engine leads the Swarm. That node has the most work to do.

use std::fs;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use harness::alert_receivers::{Kind, Receiver};
use harness::http::Connection;
use harness::lab::{Lab, Machine};
use harness::place::Place;
use harness::process::{self, Process};
use harness::{Cluster, Node, swarm, wait};
use serde_json::{Value, json};
use swarmer_launcher::services::{BUSYBOX, PROXY};

use super::stacks::{self, FIRST_VOLUME, IMAGE, STACKS};

const SERVERS: usize = 3;
const SETTLES_WITHIN: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// After this time the agents have finished the work that follows a deploy or their own start.
const SETTLING: Duration = Duration::from_secs(8);

pub(super) struct Setup {
    /// The build that the agents and the commands use.
    program: PathBuf,
    /// The number of services, without the scheduled job.
    services: usize,
    revision: usize,
    _proxies: Vec<Process>,
    _alert_target: Receiver,
    pub(super) cluster: Cluster,
}

impl Setup {
    pub(super) fn start(program: &Path) -> Result<Self> {
        let program = std::path::absolute(program)?;
        let lab = Lab::new().context("cannot create a lab: this benchmark needs root")?;
        let plan = Cluster::of(SERVERS).in_lab(&Arc::new(lab));
        let cluster = plan.docker().registry().prepare()?;
        cluster.run_with(Some(&program));
        cluster.start_all()?;
        cluster.wait_serving()?;
        let proxies = cluster.nodes().iter().map(|node| {
            let mut command = node.command("sh");
            command.args(["-c", PROXY]).arg(&program);
            Process::spawn("proxy", command, &node.folder().join("proxy.log"))
        });
        let first = cluster.node("s1");
        let address = first.address();
        let target = machine(first)?.inside(|| Receiver::start_on(Kind::Webhook, address))?;
        let url = target.url();
        let setup = Self {
            _proxies: proxies.collect::<Result<_>>()?,
            _alert_target: target,
            program,
            services: 0,
            revision: 0,
            cluster,
        };
        setup.until("all engines manage the Swarm", || {
            swarm::has_managers(setup.cluster.node("s1"), SERVERS)
        })?;
        setup.lead_from_swarm_leader()?;
        setup.push_image()?;
        setup.run(&["proxy", "on", "--ca", "cluster", "--yes"])?;
        setup.run(&["alert", "add", "bench", &url])?;
        setup.deploy("jobs", &stacks::scheduled_job())?;
        Ok(setup)
    }

    pub(super) fn leader(&self) -> Result<&Node> {
        self.cluster.leader()
    }

    /// Runs `swarmer` on the leader, as an operator.
    pub(super) fn run(&self, arguments: &[&str]) -> Result<String> {
        let leader = self.leader()?;
        let mut command = leader.command(&self.program);
        command.args(arguments).arg("--socket");
        process::run(command.arg(leader.settings().data_dir.join("swarmer.sock")))
    }

    /// Connects to the leader's API, as an operator.
    pub(super) fn connect(&self) -> Result<Connection<UnixStream>> {
        let socket = machine(self.leader()?)?.path("/var/lib/swarmer/swarmer.sock");
        Connection::open_socket(&socket, REQUEST_TIMEOUT)
    }

    fn get(&self, path: &str) -> Result<Value> {
        let path = format!("/v1/swarmer/{path}");
        self.connect()?.call("GET", &path, b"")?.json()
    }

    fn list(&self, path: &str) -> Result<Vec<Value>> {
        Ok(serde_json::from_value(self.get(path)?)?)
    }

    fn until(&self, fact: &str, mut check: impl FnMut() -> Result<()>) -> Result<()> {
        self.cluster.wait(fact, SETTLES_WITHIN, || {
            check().inspect_err(|_| wait::briefly(POLL))
        })
    }

    fn push_image(&self) -> Result<()> {
        let run = |script: &str| {
            process::run(self.leader()?.command("sh").args(["-ec", script])).map(drop)
        };
        run(&format!(
            "{BUSYBOX}\ntar -C $root -c . | docker import - {IMAGE}\nrm -r $root"
        ))?;
        self.until("the image is pushed", || {
            run(&format!("docker push -q {IMAGE}"))
        })
    }

    fn lead_from_swarm_leader(&self) -> Result<()> {
        let name = swarm::leader(self.cluster.node("s1"))?;
        self.cluster.make_leader(&name)?;
        self.cluster.wait_serving()
    }

    /// Restarts the agents with this build, unless they run it already, and waits until the cluster is idle.
    pub(super) fn switch_to(&mut self, program: &Path) -> Result<()> {
        let program = std::path::absolute(program)?;
        if program != self.program {
            self.cluster.run_with(Some(&program));
            self.program = program;
            for node in self.cluster.nodes() {
                node.terminate()?;
                node.start()?;
                self.cluster.wait_serving()?;
            }
        }
        self.lead_from_swarm_leader()?;
        self.until("the cluster is healthy", || self.check_health())?;
        wait::briefly(SETTLING);
        Ok(())
    }

    /// Fails unless the cluster is in the state that the figures describe.
    pub(super) fn check_health(&self) -> Result<()> {
        let leader = self.leader()?;
        let swarm_leader = swarm::leader(leader)?;
        ensure!(
            swarm_leader == leader.name(),
            "{} leads the cluster, but {swarm_leader} leads the Swarm",
            leader.name()
        );
        let services = self.list("swarm/services/")?.into_iter();
        let healthy = services
            .filter(|service| service["health"] == "healthy")
            .count();
        ensure!(healthy == self.services, "{healthy} services are healthy");
        let volumes = self.list("volumes/")?.into_iter();
        let pinned = volumes.filter(|volume| volume["home"] != "").count();
        ensure!(pinned == self.services / 2, "{pinned} volumes are pinned");
        self.run(&["status", "--check"]).map(drop)
    }

    pub(super) fn deploy(&self, stack: &str, content: &Value) -> Result<String> {
        let file = self.cluster.folder().join(format!("{stack}.yml"));
        fs::write(&file, format!("{content:#}"))?;
        self.run(&["deploy", &file.to_string_lossy()])
    }

    fn deploy_applications(&self, stack: &str) -> Result<String> {
        let count = self.services / STACKS.len();
        self.deploy(stack, &stacks::applications(stack, count, self.revision))
    }

    /// Deploys the first stack without a change.
    pub(super) fn deploy_again(&self) -> Result<()> {
        self.deploy_applications(STACKS[0]).map(drop)
    }

    /// The deploys of the first stack. A deploy that changes nothing is not recorded.
    pub(super) fn history(&self) -> Result<Value> {
        self.get(&format!("stacks/{}", STACKS[0]))
    }

    /// Deploys this many services, with their scheduled backups turned off. Each service is then updated once,
    /// because Docker lists the previous specification too, which doubles the size of its responses.
    pub(super) fn grow_to(&mut self, services: usize) -> Result<()> {
        // The engines of a small machine would miss the Swarm's heartbeats if 180 containers started at once.
        let at_once = if services > 50 { 2 } else { STACKS.len() };
        self.services = services;
        for stacks in STACKS.chunks(at_once) {
            self.deploy_together(stacks)?;
        }
        self.revision += 1;
        self.deploy_together(&STACKS)
    }

    fn deploy_together(&self, stacks: &[&str]) -> Result<()> {
        thread::scope(|scope| {
            let deploys = stacks.iter();
            let deploys = deploys.map(|stack| scope.spawn(|| self.deploy_applications(stack)));
            let deploys: Vec<_> = deploys.collect();
            // The first backup of a volume is due a minute after it was pinned.
            while deploys.iter().any(|deploy| !deploy.is_finished()) {
                wait::briefly(POLL);
                self.until("the backups are turned off", || self.stop_backups())?;
            }
            deploys.into_iter().try_for_each(|deploy| {
                let result = deploy.join().map_err(|_| anyhow!("a deploy panicked"))?;
                result.map(drop)
            })
        })
    }

    /// Backs up one volume, which creates its repository, and then schedules its backups.
    pub(super) fn start_backups(&self, interval: Duration) -> Result<()> {
        let every = format!("{}s", interval.as_secs());
        self.run(&["volume", "backup", FIRST_VOLUME, "--every", &every])
            .map(drop)
    }

    pub(super) fn stop_backups(&self) -> Result<()> {
        let off = json!({ "every": 0 }).to_string();
        for volume in self.list("volumes/")? {
            if let Some(name) = volume["name"].as_str().filter(|_| volume["every"] != 0) {
                let path = format!("/v1/swarmer/volumes-copy/{name}");
                self.connect()?.call("PUT", &path, off.as_bytes())?.ok()?;
            }
        }
        Ok(())
    }

    /// Counts the backups of all volumes between two times, which are counted from the Unix epoch.
    pub(super) fn backups_between(&self, start: Duration, end: Duration) -> Result<usize> {
        let time = |backup: &Value| Duration::from_millis(backup["time"].as_u64().unwrap_or(0));
        let mut count = 0;
        for volume in self.list("volumes/")? {
            let is_recent = time(&volume["newest"]) >= start;
            if let Some(name) = volume["name"].as_str().filter(|_| is_recent) {
                let details = self.get(&format!("volumes/{name}"))?;
                let backups = details["copies"].as_array().context("no backups")?.iter();
                count += backups
                    .filter(|backup| (start..end).contains(&time(backup)))
                    .count();
            }
        }
        Ok(count)
    }
}

fn machine(node: &Node) -> Result<Arc<Machine>> {
    match node.place() {
        Place::Machine(machine) => Ok(machine),
        Place::Loopback => bail!("{} is not in a lab", node.name()),
    }
}
