//! What this process remembers about a machine that is being upgraded. A resumed upgrade starts without it.

use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use swarmer_plan::spec::grace::StoppingContainer;
use swarmer_plan::upgrade::rolling::Watcher;
use swarmer_plan::upgrade::rolling::in_place::{CommandState, HostState, Progress};
use swarmer_runtime::task::clock;
use tokio::process::{Child, Command};

use crate::failure::Failure;

/// How long a `--replace` command may outlive the `swarmer upgrade` that started it.
const LAST_COMMAND: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct CurrentNode {
    pub(super) watcher: Watcher,
    /// How often in a row the user's check has failed.
    pub(super) misses: u32,
    /// When the node was asked to leave.
    pub(super) asked: Option<Instant>,
    /// When the upgrade began to wait for the node's jobs.
    pub(super) waits_for_runs: Option<Instant>,
    /// When the upgrade began to wait for the node's containers.
    pub(super) waits_for_containers: Option<Instant>,
    /// The containers that were last seen stopping.
    pub(super) stopping: Vec<StoppingContainer>,
    /// The volume that was last asked to move.
    pub(super) moving: Option<String>,
    /// When this process resumed an upgrade that was replacing the machine.
    inherited: Option<Instant>,
    maker: Option<Child>,
    /// How the `--in-place` command has ended.
    exit: Option<ExitStatus>,
    /// The states of the `--in-place` command and of its host, and when either changed last.
    observed: Option<(CommandState, HostState, Instant)>,
}

impl CurrentNode {
    pub(super) fn inherited() -> Self {
        Self {
            inherited: Some(clock::now()),
            ..Self::default()
        }
    }

    pub(super) fn is_inherited(&self) -> bool {
        self.inherited.is_some()
    }

    /// Whether the earlier `--replace` command may still be creating the machine.
    pub(super) fn may_come(&self) -> bool {
        let since = self.inherited.map(|since| since.elapsed());
        since.is_some_and(|since| since < LAST_COMMAND)
    }

    /// Starts the operator's command that replaces or updates the machine `name`.
    pub(super) fn make(&mut self, command: &str, name: &str) -> Result<(), Failure> {
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).env("SWARMER_NODE", name);
        shell.stdin(Stdio::null()).kill_on_drop(true);
        let shell = shell.spawn();
        self.maker = Some(shell.map_err(|error| Failure::file("run", "sh", error))?);
        Ok(())
    }

    pub(super) fn is_making(&self) -> bool {
        self.maker.is_some()
    }

    /// Returns the exit status of the operator's command once, when it has ended.
    pub(super) fn made(&mut self) -> Result<Option<ExitStatus>, Failure> {
        let Some(maker) = &mut self.maker else {
            return Ok(None);
        };
        let ended = maker
            .try_wait()
            .map_err(|error| Failure::file("run", "sh", error))?;
        if ended.is_some() {
            self.maker = None;
        }
        Ok(ended)
    }

    /// The state of the `--in-place` command. `stored` applies unless this process has started the command.
    pub(super) fn command_state(&mut self, stored: Progress) -> Result<CommandState, Failure> {
        self.exit = self.made()?.or(self.exit);
        Ok(match self.exit {
            Some(exit) => CommandState::of_exit(exit.code()),
            None if self.is_making() => CommandState::Running,
            None => stored.into(),
        })
    }

    pub(super) fn exit_text(&self) -> String {
        self.exit.map_or_default(|exit| exit.to_string())
    }

    /// Records the current states, and returns how long both have lasted.
    pub(super) fn unchanged_for(&mut self, command: CommandState, host: HostState) -> Duration {
        self.observed
            .take_if(|seen| (seen.0, seen.1) != (command, host));
        let (.., since) = self.observed.get_or_insert((command, host, clock::now()));
        since.elapsed()
    }

    /// Ends a command that is still running, such as an `ssh` that has not noticed the reboot.
    pub(super) fn kill_command(&mut self) {
        let shell = self.maker.take();
        if let Some(pid) = shell.as_ref().and_then(Child::id) {
            kill_tree(pid);
        }
    }

    /// Waits until the operator's command has ended.
    pub(super) async fn finish(&mut self) {
        if let Some(mut maker) = self.maker.take() {
            // A resumed upgrade checks the command's effect.
            let _ = maker.wait().await;
        }
    }
}

/// Kills a process and its descendants. They have no process group of their own, so that `ssh` can prompt on the
/// terminal and receives Ctrl-C.
fn kill_tree(pid: u32) {
    // macOS has no /proc, and a small Linux host may have no pgrep.
    let children =
        std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).or_else(|_| {
            let listed = std::process::Command::new("pgrep")
                .args(["-P", &pid.to_string()])
                .output();
            listed.map(|listed| String::from_utf8_lossy_owned(listed.stdout))
        });
    if let Some(pid) = Pid::from_raw(pid.cast_signed()) {
        // The process may have ended by itself.
        let _ = kill_process(pid, Signal::KILL);
    }
    let children = children.unwrap_or_default();
    for child in children.split_whitespace().flat_map(str::parse) {
        kill_tree(child);
    }
}
