//! HTTPS from outside: one label leads from a name to a service's tasks, on every node that serves the web.

pub(crate) mod acme;
mod floating_ip;
mod from_outside;
mod grpc;
mod labels;
mod socket_io;
pub(crate) mod zone;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::lab::{self, Lab};
use harness::needs::Need;
use harness::place::Place;
use harness::process::{self, Process};
use harness::{Cluster, Node, binary, swarm, wait};
use serde_json::Value;
use swarmer_launcher::services::PROXY;

/// For engines to start, join and run tasks, on two busy cores.
const TAKES: Duration = Duration::from_secs(120);
const APP: &str = "entry-app/app";
const IMAGE: &str = "app:test";

pub(crate) fn needed() -> Vec<Need> {
    let own = [Need::Target(APP), Need::Program("curl")];
    [lab::ENGINE_NEEDS, &own].concat()
}

fn app() -> Result<PathBuf> {
    Ok(binary::target_directory()?.join(APP))
}

/// A cluster whose nodes run the entry, too, and have the app's image.
pub(crate) struct Web {
    /// The proxies end before the cluster.
    pub(crate) proxies: Vec<Process>,
    pub(crate) cluster: Cluster,
}

impl Web {
    pub(crate) fn start(servers: usize, workers: usize) -> Result<Self> {
        let lab = Arc::new(Lab::new()?);
        let plan = Cluster::of(servers).workers(workers);
        let cluster = plan.in_lab(&lab).docker().start()?;
        let proxies = cluster.nodes().iter().map(entry);
        let proxies = proxies.collect::<Result<_>>()?;
        let web = Self { proxies, cluster };
        for node in web.cluster.nodes() {
            web.import(node)?;
        }
        let count = web.cluster.nodes().len();
        web.wait("all engines are in the Swarm", || {
            briefly();
            let nodes = web.docker("node ls --format {{.Status}}")?;
            ensure!(nodes.matches("Ready").count() == count, "{nodes}");
            Ok(())
        })?;
        Ok(web)
    }

    /// An image with nothing but the app.
    fn import(&self, node: &Node) -> Result<()> {
        std::fs::create_dir_all(counts(node)?)?;
        let mut tar = Command::new("tar");
        let folder = app()?.parent().context("no folder")?.to_owned();
        let packed = process::output(tar.arg("-C").arg(folder).args(["-c", "app"]))?;
        let mut import = node.command("docker");
        import.args(["import", "--change", r#"ENTRYPOINT ["/app"]"#]);
        import.args(["--change", "EXPOSE 8080", "-", IMAGE]);
        let done = process::with_input(&mut import, &packed.stdout)?;
        ensure!(done.status.success(), "{}", process::printed(&done));
        Ok(())
    }

    pub(crate) fn docker(&self, line: &str) -> Result<String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        self.cluster.engine(&self.manager()?).docker(&words)
    }

    /// A server whose engine manages the Swarm: of two servers, only one may.
    pub(crate) fn manager(&self) -> Result<String> {
        let mut servers = self.cluster.servers();
        let manager = servers.find(|server| swarm::manages(server).is_ok());
        Ok(manager
            .context("no engine manages the Swarm")?
            .name()
            .to_owned())
    }

    /// A service whose only tie to the outside is its labels.
    pub(crate) fn create(&self, name: &str, options: &str) -> Result<()> {
        let mount = "type=bind,source=/var/lib/counts,target=/counts";
        let line = format!(
            "service create -d --no-resolve-image --name {name} --mount {mount} {options} {IMAGE}"
        );
        self.docker(&line).map(drop)
    }

    /// As root on s1, who is an operator at the agent's socket.
    pub(crate) fn swarmer(&self, arguments: &[&str]) -> Result<String> {
        process::run(&mut self.cluster.node("s1").swarmer_as_root(arguments)?)
    }

    /// The cluster's CA, as a client would have it.
    fn ca(&self) -> Result<PathBuf> {
        let answer: Value = self.cluster.node("s1").http_get("/v1/swarmer/ca")?.json()?;
        let path = self.cluster.folder().join("ca.pem");
        std::fs::write(&path, answer["Certificate"].as_str().context("no CA")?)?;
        Ok(path)
    }

    /// `curl` from s1 to the entry of `node`. Fails if the status is an error.
    pub(crate) fn curl(&self, node: &str, url: &str, options: &[&str]) -> Result<String> {
        self.curl_trusting(&self.ca()?, node, url, options)
    }

    pub(crate) fn curl_trusting(
        &self,
        ca: &Path,
        node: &str,
        url: &str,
        options: &[&str],
    ) -> Result<String> {
        let mut curl = self.curl_command(ca, node, url)?;
        process::run(curl.arg("--fail-with-body").args(options).arg(url))
    }

    fn curl_command(&self, ca: &Path, node: &str, url: &str) -> Result<Command> {
        let (_, rest) = url.split_once("://").context("no protocol")?;
        let (host, _) = rest.split_once('/').context("no path")?;
        let at = self.cluster.node(node).address();
        let mut curl = self.cluster.node("s1").command("curl");
        curl.args(["-sS", "--max-time", "40", "--cacert"]);
        curl.arg(ca)
            .args(["--connect-to", &format!("{host}::{at}:")]);
        Ok(curl)
    }

    pub(crate) fn wait<T>(&self, fact: &str, look: impl FnMut() -> Result<T>) -> Result<T> {
        let logs = || {
            let nodes = self.cluster.nodes().iter();
            let logs = nodes.map(|node| process::tail(&node.folder().join("entry.log"), 8));
            logs.collect::<Vec<_>>().join("\n")
        };
        let waited = self.cluster.wait(fact, TAKES, look);
        waited.map_err(|error| anyhow::anyhow!("{error:#}\nentries:\n{}", logs()))
    }

    /// GET and POST in turn through these nodes, while `act` runs. Also counts what the app has got.
    pub(crate) fn load(
        &self,
        rate: u32,
        name: &str,
        nodes: &[&str],
        act: impl FnOnce() -> Result<()>,
    ) -> Result<Value> {
        let mut command = self.cluster.node("s1").command(app()?);
        command
            .arg("load")
            .arg(self.ca()?)
            .args(["600", &rate.to_string(), name]);
        command.args(
            nodes
                .iter()
                .map(|node| self.cluster.node(node).address().to_string()),
        );
        let mut process = Process::spawn_piped("load", command)?;
        act()?;
        drop(process.child().stdin.take());
        let mut printed = String::new();
        let output = process.child().stdout.take().context("no output")?;
        std::io::Read::read_to_string(&mut std::io::BufReader::new(output), &mut printed)?;
        let mut found: Value = serde_json::from_str(&printed).with_context(|| printed.clone())?;
        let mut got = self.received_posts()?;
        let all = got.len();
        got.sort_unstable();
        got.dedup();
        let sent = found["Posts"].as_array().cloned().unwrap_or_default();
        let is_lost = |id: &&Value| {
            id.as_str()
                .is_none_or(|id| got.binary_search(&id.to_owned()).is_err())
        };
        found["Twice"] = (all - got.len()).into();
        found["Lost"] = sent.iter().filter(is_lost).count().into();
        if let Some(found) = found.as_object_mut() {
            found.remove("Posts");
        }
        Ok(found)
    }

    /// The IDs of the POSTs that the app has received.
    fn received_posts(&self) -> Result<Vec<String>> {
        let mut got = Vec::new();
        for node in self.cluster.nodes() {
            for file in std::fs::read_dir(counts(node)?)? {
                let text = std::fs::read_to_string(file?.path())?;
                got.extend(text.lines().map(str::to_owned));
            }
        }
        Ok(got)
    }
}

/// Where the app's tasks on this node count their POSTs.
fn counts(node: &Node) -> Result<PathBuf> {
    let Place::Machine(machine) = node.place() else {
        anyhow::bail!("{} is not on a machine of a lab", node.name());
    };
    Ok(machine.path("/var/lib/counts"))
}

/// Starts the proxy on a node.
pub(crate) fn entry(node: &Node) -> Result<Process> {
    start_proxy(node, &binary::swarmer()?)
}

pub(crate) fn start_proxy(node: &Node, program: &Path) -> Result<Process> {
    let mut command = node.command("sh");
    command.args(["-c", PROXY]).arg(program);
    let name = format!("the proxy of {}", node.name());
    Process::spawn(&name, command, &node.folder().join("entry.log"))
}

pub(crate) fn briefly() {
    wait::briefly(Duration::from_millis(200));
}
