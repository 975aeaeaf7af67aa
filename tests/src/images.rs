//! A client of the registry: `images.py`.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use crate::needs::Need;
use crate::process::{self, Process};
use crate::{Cluster, Node, Role, cluster};
use anyhow::{Context, Result, ensure};

pub const NEEDS: &[Need] = &[Need::Program("python3")];
const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/images.py");

pub struct Client {
    ca: PathBuf,
    token: String,
    /// The agents' own: certificates are compared with its clock.
    environment: BTreeMap<String, String>,
}

/// Pushes until it is dropped.
pub struct Pusher {
    _process: Process,
}

/// The images that were acknowledged, each a line of the client.
#[derive(Clone, Default)]
pub struct Acknowledged(Arc<(Mutex<Vec<String>>, AtomicUsize)>);

impl Acknowledged {
    /// Images that were acknowledged elsewhere.
    pub fn of(lines: &str) -> Self {
        let images = Self::default();
        lines.lines().for_each(|line| images.add(line.to_owned()));
        images
    }

    pub fn count(&self) -> usize {
        self.0.1.load(Ordering::Relaxed)
    }

    fn add(&self, line: String) {
        let mut lines = self.0.0.lock().unwrap_or_else(PoisonError::into_inner);
        lines.push(line);
        self.0.1.store(lines.len(), Ordering::Relaxed);
    }

    pub fn text(&self) -> String {
        let lines = self.0.0.lock().unwrap_or_else(PoisonError::into_inner);
        lines.join("\n") + "\n"
    }
}

/// Where the node's registry port is.
pub fn registry(node: &Node) -> String {
    format!("{}:{}", node.address(), node.settings().ports.registry)
}

impl Client {
    pub fn of(cluster: &Cluster) -> Result<Self> {
        let server = cluster.node("s1");
        let answer = server.http_get("/v1/swarmer/ca")?;
        let answer: serde_json::Value = answer.json()?;
        let ca = cluster.folder().join("ca.pem");
        std::fs::write(&ca, answer["Certificate"].as_str().context("no CA")?)?;
        let token = cluster::derive_token(cluster.token(), Role::Worker)?;
        let environment = server.settings().environment;
        Ok(Self {
            ca,
            token,
            environment,
        })
    }

    fn program(&self, act: &str) -> Command {
        let mut command = process::child_command("python3");
        command.args([PROGRAM, act]).arg(&self.ca).arg(&self.token);
        command.envs(&self.environment);
        command
    }

    /// A curl command that requests `path` from the node's registry port, and fails on an HTTP error.
    pub fn curl(&self, node: &Node, path: &str) -> Command {
        let mut curl = process::child_command("curl");
        curl.args(["-sS", "--fail-with-body", "--cacert"])
            .arg(&self.ca);
        curl.arg("-u").arg(format!("x:{}", self.token));
        curl.arg(format!("https://{}{path}", registry(node)));
        curl
    }

    /// Pushes images to the repository `name` through these nodes.
    pub fn push<'n>(
        &self,
        name: &str,
        nodes: impl IntoIterator<Item = &'n Node>,
        acknowledged: &Acknowledged,
    ) -> Result<Pusher> {
        let addresses: Vec<String> = nodes.into_iter().map(registry).collect();
        self.push_to(name, &addresses, acknowledged)
    }

    pub fn push_to(
        &self,
        name: &str,
        addresses: &[String],
        acknowledged: &Acknowledged,
    ) -> Result<Pusher> {
        let mut command = self.program("push");
        command.arg(name).args(addresses).stderr(Stdio::null());
        let mut process = Process::spawn_piped(name, command)?;
        let output = process.child().stdout.take().context("no output")?;
        let acknowledged = acknowledged.clone();
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                acknowledged.add(line);
            }
        });
        Ok(Pusher { _process: process })
    }

    /// Pushes an image before its layer, and again after it. Fails unless the tag appears then, and only then.
    pub fn push_early(&self, node: &Node) -> Result<()> {
        let mut command = self.program("early");
        process::run(command.arg(registry(node))).map(drop)
    }

    /// Fails unless each of these nodes answers with all of these images.
    pub fn check<'n>(
        &self,
        images: &Acknowledged,
        nodes: impl IntoIterator<Item = &'n Node>,
    ) -> Result<()> {
        let mut command = self.program("check");
        command.args(nodes.into_iter().map(registry));
        run(&mut command, images)
    }
}

/// Fails unless the folder of a server's registry has all of these images.
pub fn check_disk(images: &Acknowledged, folder: &std::path::Path) -> Result<()> {
    let mut command = process::child_command("python3");
    command.args([PROGRAM, "disk"]).arg(folder);
    run(&mut command, images)
}

fn run(command: &mut Command, images: &Acknowledged) -> Result<()> {
    let output = process::with_input(command, images.text().as_bytes())?;
    ensure!(output.status.success(), "{}", process::printed(&output));
    Ok(())
}
