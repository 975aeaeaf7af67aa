//! The one server of the stored cluster, with its Docker Engine, its proxy and an ACME CA.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::http::Connection;
use harness::lab::{self, Machine};
use harness::needs::Need;
use harness::pebble::{self, Pebble};
use harness::place::Place;
use harness::process::{Process, run};
use harness::{Cluster, Node, binary, wait};
use serde_json::Value;

/// For the engine to start and run tasks, on two busy cores.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Longer than the cluster's CA is valid, so that a stored certificate is never renewed during a test.
const CERTIFICATE_LIFETIME: Duration = Duration::from_hours(20 * 365 * 24);
const HOSTS: [&str; 5] = [
    "shop.example.com",
    "own.example.com",
    "blog.example.com",
    "www.blog.example.com",
    "ui.example.com",
];

pub(super) fn needs() -> Vec<Need> {
    let programs = ["restic", "xz", "jq"].map(Need::Program);
    [lab::ENGINE_NEEDS, pebble::NEEDS, &programs].concat()
}

pub(crate) fn machine(node: &Node) -> Result<Arc<Machine>> {
    match node.place() {
        Place::Machine(machine) => Ok(machine),
        Place::Loopback => bail!("{} is not on a machine of a lab", node.name()),
    }
}

pub(super) struct Server {
    /// The processes end before the cluster is dropped.
    _proxy: Process,
    pub(super) pebble: Pebble,
    pub(super) cluster: Cluster,
}

impl Server {
    /// Starts Pebble, the proxy and the agents of a prepared cluster.
    pub(super) fn start(cluster: Cluster) -> Result<Self> {
        let server = Self::without_agent(cluster)?;
        server.cluster.start_all()?;
        server.cluster.wait_serving()?;
        Ok(server)
    }

    /// Starts only Pebble and the proxy.
    pub(super) fn without_agent(cluster: Cluster) -> Result<Self> {
        let pebble = Pebble::start(&cluster, &HOSTS, CERTIFICATE_LIFETIME)?;
        let bin = cluster.folder().join("bin");
        fs::create_dir_all(&bin)?;
        symlink(binary::swarmer()?, bin.join("swarmer"))?;
        let serve = format!(
            "mkdir -p /run/swarmer-entry; exec swarmer {} serve",
            proxy_command()?
        );
        let log = cluster.folder().join("proxy.log");
        let proxy = Process::spawn("proxy", shell(&cluster, &serve), &log)?;
        Ok(Self {
            _proxy: proxy,
            pebble,
            cluster,
        })
    }

    pub(super) fn node(&self) -> &Node {
        self.cluster.node("s1")
    }

    pub(super) fn shell(&self, script: &str) -> Command {
        shell(&self.cluster, script)
    }

    /// Runs a shell script as root on the server, and returns its standard output.
    pub(super) fn sh(&self, script: &str) -> Result<String> {
        run(&mut self.shell(script))
    }

    /// Runs `swarmer --json` with these arguments.
    pub(super) fn json(&self, arguments: &str) -> Result<Value> {
        let printed = self.sh(&format!("swarmer --json {arguments}"))?;
        serde_json::from_str(&printed).with_context(|| format!("{arguments}: {printed}"))
    }

    /// Sends a request like `GET /v1/swarmer/entry` as an operator. An empty response is `null`.
    pub(super) fn request(&self, request: &str, body: &str) -> Result<Value> {
        let (method, path) = request.split_once(' ').context("no method")?;
        let socket = machine(self.node())?.path("/var/lib/swarmer/swarmer.sock");
        let mut connection = Connection::open_socket(&socket, TIMEOUT)?;
        let response = connection.call(method, path, body.as_bytes())?;
        if response.ok().context(request.to_owned())?.body.is_empty() {
            Ok(Value::Null)
        } else {
            response.json()
        }
    }

    /// The HTTP status of a GET below `/v1/swarmer/`, with the token in the file `secrets/TOKEN`.
    pub(super) fn status_with_token(&self, token: &str, path: &str) -> Result<String> {
        let address = self.node().address();
        self.sh(&format!(
            r#"swarmer ca show >cluster-ca.pem
               curl -sS -o /dev/null -w '%{{http_code}}' --cacert cluster-ca.pem \
                   -H "X-Consul-Token: $(cat secrets/{token})" 'https://{address}:8501/v1/swarmer/{path}'"#
        ))
    }

    pub(super) fn wait<T>(&self, fact: &str, mut check: impl FnMut() -> Result<T>) -> Result<T> {
        self.cluster.wait(fact, TIMEOUT, || {
            check().inspect_err(|_| wait::briefly(Duration::from_millis(300)))
        })
    }

    /// Waits until the proxy serves `page` for `host`, with a certificate that the CA in the file `ca` signed.
    pub(super) fn serves(&self, host: &str, ca: &Path, page: &str) -> Result<()> {
        let ca = ca.display();
        self.wait(&format!("{host} serves {page:?}"), || {
            let found = self.sh(&format!("curl -sSf -m 5 --cacert {ca} https://{host}/"))?;
            ensure!(found.trim() == page, "{found}");
            Ok(())
        })
    }
}

/// The fixture of 0.2.0 is generated with that release's program, whose command for the proxy has another name.
fn proxy_command() -> Result<&'static str> {
    let version = run(Command::new(binary::swarmer()?).arg("--version"))?;
    Ok(if version.trim() == "swarmer 0.2.0" {
        "entry"
    } else {
        "proxy"
    })
}

/// A shell on the server, in the cluster's scratch directory. It has the agent's environment, and so its clock.
fn shell(cluster: &Cluster, script: &str) -> Command {
    let node = cluster.node("s1");
    let directory = cluster.folder().display();
    let mut command = node.command("sh");
    command.envs(node.settings().environment);
    command.envs([("NO_PROXY", "*"), ("no_proxy", "*")]);
    let script = format!("cd {directory}; PATH={directory}/bin:$PATH; {script}");
    command.arg("-ec").arg(script);
    command
}
