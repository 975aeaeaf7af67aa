//! `swarmer demo`, with its JSON output.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::http::Connection;
use harness::phases::Phases;
use harness::place::Place;
use harness::process::{self, Process};
use harness::scratch::Scratch;
use harness::{binary, dns, wait};
use serde::Deserialize;

/// From a kill or a start until the cluster has reacted, on two busy cores.
const HEALS_WITHIN: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
struct Demo {
    nodes: Vec<DemoNode>,
    ca: String,
    token: String,
    dir: String,
    dc: String,
    stack: String,
}

#[derive(Deserialize)]
struct DemoNode {
    name: String,
    role: String,
    address: IpAddr,
    pid: u32,
    http: SocketAddr,
    https: SocketAddr,
    dns: SocketAddr,
    rpc: SocketAddr,
}

impl Demo {
    fn name_of(&self, node: &DemoNode) -> String {
        format!("{}.node.{}.{}", node.name, self.dc, self.stack)
    }
}

impl DemoNode {
    fn put(&self, key: &str, value: &str) -> Result<()> {
        let timeout = Duration::from_secs(10);
        let mut connection = Connection::open(&Place::Loopback, self.http, timeout)?;
        connection
            .call("PUT", &format!("/v1/kv/{key}"), value.as_bytes())?
            .ok()?;
        Ok(())
    }

    /// The number of registries in the node's own copy of the catalog.
    fn registries(&self) -> Result<usize> {
        let mut connection =
            Connection::open(&Place::Loopback, self.http, Duration::from_secs(10))?;
        let response = connection.call("GET", "/v1/health/service/registry?passing&stale", b"")?;
        Ok(response.json::<Vec<serde_json::Value>>()?.len())
    }

    fn resolve(&self, name: &str) -> Result<Vec<IpAddr>> {
        dns::addresses(&Place::Loopback, self.dns, name)
    }

    fn command_line(&self) -> Result<Vec<String>> {
        let line = std::fs::read(format!("/proc/{}/cmdline", self.pid))?;
        let words = line
            .split(|byte| *byte == 0)
            .filter(|word| !word.is_empty());
        Ok(words
            .map(|word| String::from_utf8_lossy(word).into_owned())
            .collect())
    }
}

/// Stops the demo when it is dropped.
struct Running {
    folder: Scratch,
}

impl Running {
    fn command(&self) -> Result<Command> {
        let mut command = Command::new(binary::swarmer()?);
        command.arg("demo");
        Ok(command)
    }

    fn stop(&self) -> Result<Command> {
        let mut command = self.command()?;
        command
            .arg("stop")
            .arg("--dir")
            .arg(self.folder().join("demo"));
        Ok(command)
    }

    fn folder(&self) -> &Path {
        self.folder.path()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Ok(mut stop) = self.stop() {
            let _ = stop.output();
        }
    }
}

/// Every node must take writes, answer DNS and know all registries as soon as the command returns.
fn serves(demo: &Demo) -> Result<()> {
    let servers = demo
        .nodes
        .iter()
        .filter(|node| node.role == "server")
        .count();
    for node in &demo.nodes {
        ensure!(
            node.registries()? == servers,
            "the registries of {}",
            node.name
        );
        node.put(&format!("demo/{}", node.name), "yes")?;
        let found = node.resolve(&demo.name_of(&demo.nodes[0]));
        ensure!(
            found.is_ok_and(|found| found.len() == 1),
            "the DNS of {}",
            node.name
        );
        ensure!(
            node.https.ip() == node.address && node.rpc.ip() == node.address,
            "its address"
        );
    }
    Ok(())
}

/// `kill -9` of the first node, which the others survive; then a start by hand.
fn a_node_dies_and_comes_back(demo: &Demo, phases: &Phases, log: &Path) -> Result<()> {
    let (victim, others) = demo.nodes.split_first().context("no node")?;
    let own = demo.name_of(victim);
    phases.phase(&format!("{} is killed: the others go on", victim.name));
    let line = victim.command_line()?;
    process::run(Command::new("kill").args(["-9", &victim.pid.to_string()]))?;
    wait::until("it is out of DNS, and writes go on", HEALS_WITHIN, || {
        others[0].put("demo/after", "the kill")?;
        let found = others[0].resolve(&own)?;
        ensure!(found.is_empty(), "{own} is {found:?}");
        Ok(())
    })?;

    phases.phase("it is started again by hand, with the same command line");
    let mut by_hand = process::child_command(&line[0]);
    by_hand.args(&line[1..]);
    let mut again = Process::spawn("by hand", by_hand, log)?;
    wait::until("it is in DNS and takes writes", HEALS_WITHIN, || {
        ensure!(!others[0].resolve(&own)?.is_empty(), "{own} is not there");
        victim.put("demo/again", "yes")
    })
    .with_context(|| process::tail(log, 10))?;
    again.kill()
}

#[test]
fn a_detached_demo_serves_survives_a_kill_and_stops_completely() -> Result<()> {
    let phases = Phases::of("a detached demo serves, survives a kill, and stops completely");
    let running = Running {
        folder: Scratch::new("demo")?,
    };
    let mut start = running.command()?;
    start
        .args(["--detach", "--json", "--dir"])
        .arg(running.folder().join("demo"));
    // Fails if there is anything but the JSON on standard output.
    let demo: Demo = serde_json::from_str(&process::run(&mut start)?)?;
    let servers = demo.nodes.iter().filter(|node| node.role == "server");
    ensure!(
        servers.count() == 3 && demo.nodes.len() == 4,
        "three servers and a worker"
    );
    ensure!(
        !demo.token.is_empty() && Path::new(&demo.dir).is_dir(),
        "token and folder"
    );
    ensure!(Path::new(&demo.ca).is_file(), "a CA: {}", demo.ca);

    phases.phase("it serves as soon as the command returns");
    serves(&demo)?;
    a_node_dies_and_comes_back(&demo, &phases, &running.folder().join("by-hand.log"))?;

    phases.phase("`demo stop` ends all processes");
    process::run(&mut running.stop()?)?;
    wait::until("none of its agents runs", HEALS_WITHIN, || {
        for node in &demo.nodes {
            ensure!(
                node.command_line().is_err(),
                "{} runs as {}",
                node.name,
                node.pid
            );
        }
        Ok(())
    })
}
