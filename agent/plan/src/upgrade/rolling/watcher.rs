//! Whether the cluster is well while new machines are watched.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmer_core::model::UnixMillis;

/// So long something may fail while a new machine is watched: an election is no failure.
const BRIEFLY: Duration = Duration::from_secs(15);

/// Watches that nothing new fails for longer than a moment.
#[derive(Debug, Default)]
pub struct Watcher {
    since: BTreeMap<String, UnixMillis>,
}

impl Watcher {
    /// What has failed for too long; empty: all is well enough.
    pub fn look(&mut self, obstacles: &[String], now: UnixMillis) -> Vec<String> {
        self.since.retain(|what, _| obstacles.contains(what));
        for what in obstacles {
            self.since.entry(what.clone()).or_insert(now);
        }
        self.since
            .iter()
            .filter(|(_, since)| now - **since >= BRIEFLY)
            .map(|(what, _)| what.clone())
            .collect()
    }
}
