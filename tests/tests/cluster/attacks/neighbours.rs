//! What a neighbour in the admin network can do without a token: nothing that others notice.

use std::io::{BufRead, BufReader};

use anyhow::{Context, Result, ensure};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::Process;
use harness::{Cluster, Node};

const PROGRAM: &str = include_str!("neighbour.py");
const NEEDS: &[Need] = &[Need::Program("python3")];
/// Its own addresses: on loopback a client can have any.
const NEIGHBOUR: &str = "127.66.0.1";
const OTHER: &str = "127.66.0.2";

/// Returns when the neighbour holds all that it got; it gives that back when it is dropped.
fn neighbour(node: &Node, act: &str, from: &str, ports: &[u16]) -> Result<Process> {
    let mut command = node.place().command("python3");
    command.args(["-c", PROGRAM, act, from, &node.address().to_string()]);
    command.args(ports.iter().map(u16::to_string));
    let mut process = Process::spawn_piped("neighbour", command)?;
    let output = process.child().stdout.take().context("its output")?;
    let mut line = String::new();
    BufReader::new(output).read_line(&mut line)?;
    ensure!(line == "ready\n", "{act} from {from} failed");
    Ok(process)
}

#[test]
fn a_thousand_silent_connections_leave_every_port_usable_for_others() -> Result<()> {
    if !needs::met(NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a thousand silent connections leave every port usable for others");
    let cluster = Cluster::of(1).registry().start()?;
    let node = cluster.node("s1");
    let ports = node.settings().ports;
    let all = [
        ports.rpc,
        ports.https,
        ports.registry,
        ports.dns,
        ports.http,
    ];
    let _silent = neighbour(node, "silent", NEIGHBOUR, &all)?;
    phases.phase("the neighbour holds what it got of five thousand connections");
    neighbour(node, "greet", OTHER, &all[..3])?;
    node.kv_put("through", "the crowd")?;
    let dig = node.dig_with("s1.node.dev.test", "A", &["+tcp"])?;
    ensure!(dig.answers.len() == 1, "no answer over TCP:\n{}", dig.text);
    Ok(())
}

#[test]
fn a_neighbour_fills_neither_memory_nor_log() -> Result<()> {
    if !needs::met(NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a neighbour fills neither memory nor log");
    let cluster = Cluster::of(1).registry().start()?;
    let node = cluster.node("s1");
    let ports = node.settings().ports;
    for (act, port) in [
        ("frames", ports.rpc),
        ("heads", ports.https),
        ("heads", ports.registry),
        ("noise", ports.rpc),
    ] {
        let memory = node.resident_memory()?;
        let log = node.log().len();
        let held = neighbour(node, act, NEIGHBOUR, &[port])?;
        let memory = node.resident_memory()?.saturating_sub(memory);
        let log = node.log().len().saturating_sub(log);
        phases.phase(&format!(
            "{act} on port {port}: {} MiB, {log} bytes of log",
            memory >> 20
        ));
        ensure!(memory < 40 << 20, "{act}: it grew by {memory} bytes");
        ensure!(log < 10_000, "{act}: {log} bytes of log");
        drop(held);
    }
    cluster.still_serves()
}
