//! The reasons why this node is not a member yet, for the log and for users.

use std::time::Duration;

use tokio::sync::watch;

use swarmer_runtime::task::RepeatedLog;

/// What a node is waiting for before it becomes a member. Empty if there is no known reason.
pub type WaitStatus = watch::Sender<String>;

/// Collects the reasons of one round of attempts.
pub struct WaitReasons {
    log: RepeatedLog,
    round: Vec<String>,
    status: WaitStatus,
}

impl WaitReasons {
    pub fn new(status: WaitStatus) -> Self {
        Self {
            log: RepeatedLog::every(Duration::from_secs(10)),
            round: Vec::new(),
            status,
        }
    }

    pub fn add(&mut self, reason: &str) {
        if self.log.is_due(reason) {
            tracing::info!("waiting: {reason}");
        }
        if !self.round.iter().any(|known| known == reason) {
            self.round.push(reason.to_owned());
        }
    }

    /// Ends the round, and publishes its reasons as the node's [`WaitStatus`].
    pub fn publish(&mut self) {
        let reasons = std::mem::take(&mut self.round).join("; ");
        self.status.send_if_modified(|now| {
            let changed = *now != reasons;
            *now = reasons;
            changed
        });
    }
}
