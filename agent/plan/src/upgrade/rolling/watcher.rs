//! Whether the cluster is well while new machines are watched.

use std::collections::BTreeMap;

/// So long something may fail while a new machine is watched, in milliseconds: an election is no failure.
const BRIEFLY: u64 = 15_000;

/// Watches that nothing new fails for longer than a moment.
#[derive(Debug, Default)]
pub struct Watcher {
    since: BTreeMap<String, u64>,
}

impl Watcher {
    /// What has failed for too long; empty: all is well enough.
    pub fn look(&mut self, obstacles: &[String], now: u64) -> Vec<String> {
        self.since.retain(|what, _| obstacles.contains(what));
        for what in obstacles {
            self.since.entry(what.clone()).or_insert(now);
        }
        let late = self
            .since
            .iter()
            .filter(|(_, since)| now.saturating_sub(**since) >= BRIEFLY);
        late.map(|(what, _)| what.clone()).collect()
    }
}
