//! What this command remembers of a machine in hand. Another that goes on does without it.

use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use tokio::process::{Child, Command};

use crate::failure::Failure;
use swarmer_core::plan::upgrade::rolling::Watcher;
use swarmer_runtime::task::clock;

/// The command that was to make a machine may outlive the one that ran it for so long.
const LAST_COMMAND: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct CurrentNode {
    pub(super) watcher: Watcher,
    /// How often in a row the user's check has failed.
    pub(super) misses: u32,
    /// When the node was asked to leave.
    pub(super) asked: Option<Instant>,
    /// The volume that was last asked to move.
    pub(super) moving: Option<String>,
    /// When this command took it over from another that was just replacing it.
    inherited: Option<Instant>,
    maker: Option<Child>,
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

    /// Whether the other command's may still be making the machine.
    pub(super) fn may_come(&self) -> bool {
        let since = self.inherited.map(|since| since.elapsed());
        since.is_some_and(|since| since < LAST_COMMAND)
    }

    /// Runs the user's command that makes the next machine in place of `name`.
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

    /// How the user's command has ended; `None`: it has not, or none was run.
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

    /// Until the user's command has ended.
    pub(super) async fn finish(&mut self) {
        if let Some(mut maker) = self.maker.take() {
            // Whether it has made the machine is seen when the roll goes on.
            let _ = maker.wait().await;
        }
    }
}
