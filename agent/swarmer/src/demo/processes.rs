//! The processes of a demo without engines. They are found by their command lines, which name the demo's directory,
//! because no record has the PID of a node that the user has restarted by hand.

use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use swarmer_cli::client::demo::{command_lines, config_of, demo_of};
use swarmer_launcher::{log_to, tail};
use swarmer_runtime::task::clock;

use super::error::DemoError;
use super::record::DemoNode;

/// The time from SIGTERM to SIGKILL.
const GRACE: Duration = Duration::from_secs(2);
/// The time limit for a process to end after SIGKILL.
const KILLED: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The number of log lines in an error message.
const LAST_LINES: usize = 12;

pub(super) fn spawn(node: &DemoNode) -> Result<Child, DemoError> {
    let mut command = Command::new(node.program());
    command
        .args(node.command.iter().skip(1))
        .env("NO_COLOR", "1")
        .current_dir("/");
    log_to(&mut command, &node.log)
        .map_err(|error| DemoError::io("open", node.log.display(), error))?;
    command
        .spawn()
        .map_err(|error| DemoError::io("start", node.program().display(), error))
}

/// Starts a node again. Returns false if the node is already running.
pub(super) fn start_node(node: &DemoNode) -> Result<bool, DemoError> {
    match agent_of(node) {
        Some(_) => Ok(false),
        None => spawn(node).map(|_| true),
    }
}

/// Kills a node's agent, and waits until it has ended. Returns whether the node was running.
pub(super) async fn kill_node(node: &DemoNode) -> Result<bool, DemoError> {
    let begun = clock::now();
    let mut was_running = false;
    while let Some(pid) = agent_of(node) {
        if begun.elapsed() > KILLED {
            return Err(DemoError::Unkillable(pid.as_raw_nonzero().to_string()));
        }
        was_running = true;
        let _ = kill_process(pid, Signal::KILL);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(was_running)
}

fn agent_of(node: &DemoNode) -> Option<Pid> {
    let config = Path::new(node.command.last()?);
    let found = command_lines().find(|(_, line)| config_of(line) == Some(config));
    found.map(|(pid, _)| pid)
}

pub(super) fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => "unknown".to_owned(),
    }
}

/// The end of a node's log, for an error text.
pub(super) fn last_lines(log: &Path) -> String {
    let lines = tail(log, LAST_LINES).replace('\n', "\n  ");
    format!("  ({})\n  {lines}", log.display())
}

/// Stops every node of the demo in `directory`, however it was started. Returns how many there were.
pub(super) async fn stop_all(directory: &Path) -> Result<usize, DemoError> {
    let ended = running(directory).len();
    for (signal, patience) in [(Signal::TERM, GRACE), (Signal::KILL, KILLED)] {
        for pid in running(directory) {
            let _ = kill_process(pid, signal);
        }
        let begun = clock::now();
        while clock::now().saturating_duration_since(begun) < patience {
            if running(directory).is_empty() {
                return Ok(ended);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    let left: Vec<String> = running(directory)
        .into_iter()
        .map(|pid| pid.as_raw_nonzero().to_string())
        .collect();
    if left.is_empty() {
        Ok(ended)
    } else {
        Err(DemoError::Unkillable(left.join(" ")))
    }
}

/// The processes whose command line is that of a node of this demo.
fn running(directory: &Path) -> Vec<Pid> {
    let nodes = command_lines().filter(|(_, line)| is_node(line, directory));
    nodes.map(|(pid, _)| pid).collect()
}

fn is_node(line: &[u8], directory: &Path) -> bool {
    demo_of(line) == Some(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_agents_of_this_demo_are_found() {
        let directory = Path::new("/tmp/demo");
        let line = |words: &[&str]| words.join("\0").into_bytes();
        let node = [
            "/x/swarmer",
            "agent",
            "--config",
            "/tmp/demo/server-1/swarmer.yaml",
            "",
        ];
        assert!(is_node(&line(&node), directory));
        for other in [
            &[
                "/x/swarmer",
                "agent",
                "--config",
                "/tmp/demo2/server-1/swarmer.yaml",
            ][..],
            &["/x/swarmer", "agent", "--config", "/tmp/demo/swarmer.yaml"],
            &["vi", "/tmp/demo/server-1/swarmer.yaml"],
            &["vi", "x", "--config", "/tmp/demo/server-1/swarmer.yaml"],
            &["/x/swarmer", "agent", "--config"],
            &[""],
        ] {
            assert!(!is_node(&line(other), directory), "{other:?}");
        }
    }
}
