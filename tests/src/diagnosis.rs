//! What a failed wait prints of each node: its process, its leader, the end of its log.

use std::fmt::Write;
use std::time::Duration;

use anyhow::Result;

use crate::node::Node;
use crate::process;

/// Of each log.
const LINES: usize = 12;
const TIMEOUT: Duration = Duration::from_millis(500);

pub fn of(nodes: &[Node]) -> String {
    let mut text = String::new();
    for node in nodes {
        let process = match (node.is_running(), node.pid()) {
            (true, Ok(pid)) => format!("runs as {pid}"),
            (false, Ok(_)) => "has exited".to_owned(),
            (_, Err(_)) => "was not started".to_owned(),
        };
        let leader = leader(node).unwrap_or_else(|error| format!("no answer ({error:#})"));
        let _ = writeln!(
            text,
            "\n{} ({} {}) {process}; its leader: {leader}; its log ends:",
            node.name(),
            node.role().as_str(),
            node.address(),
        );
        for line in process::tail(&node.log_path(), LINES).lines() {
            let _ = writeln!(text, "    {line}");
        }
    }
    text
}

fn leader(node: &Node) -> Result<String> {
    Ok(node
        .connect(TIMEOUT)?
        .call("GET", "/v1/status/leader", b"")?
        .text())
}
