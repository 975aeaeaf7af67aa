//! Tells a polling loop on a manager that the Swarm has not changed, without asking the engine.
//!
//! A manager writes each change of a service, a task or a node to its Raft log before any listing shows that change.

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use swarmer_runtime::task::clock;

use super::copies::last_change;
use crate::docker::LocalEngine;

/// A listing may lack a change that is younger than this, because the change is not committed yet.
const COMMITS_WITHIN: Duration = Duration::from_secs(10);
/// After this time the caller lists again anyway, and the engine is asked whether its directory has moved.
const TRUSTED_FOR: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(crate) struct SwarmActivity {
    /// Docker's data directory, and when the engine reported it.
    root: Option<(PathBuf, Instant)>,
    last_change: Option<SystemTime>,
}

impl SwarmActivity {
    /// Whether a listing that followed the previous call is still current.
    pub(crate) async fn is_unchanged(&mut self, engine: &LocalEngine) -> bool {
        if self
            .root
            .as_ref()
            .is_none_or(|(_, asked)| asked.elapsed() >= TRUSTED_FOR)
        {
            self.root = engine.data_root().await.map(|root| (root, clock::now()));
            self.last_change = None;
        }
        let changed = self
            .root
            .as_ref()
            .and_then(|(root, _)| last_change(root.to_str()?));
        self.observe(changed, clock::wall())
    }

    fn observe(&mut self, changed: Option<SystemTime>, now: SystemTime) -> bool {
        let committed = changed.filter(|time| {
            now.duration_since(*time)
                .is_ok_and(|age| age >= COMMITS_WITHIN)
        });
        std::mem::replace(&mut self.last_change, committed) == committed && committed.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_is_current_only_if_it_was_made_well_after_the_last_change() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let mut activity = SwarmActivity::default();
        for (changed, now, expected) in [
            (None, 1, false),
            (None, 2, false),
            (Some(3), 4, false),
            (Some(3), 13, false),
            (Some(3), 15, true),
            (Some(16), 40, false),
            (Some(16), 42, true),
            (Some(16), 5, false),
        ] {
            assert_eq!(
                activity.observe(changed.map(at), at(now)),
                expected,
                "at {now}"
            );
        }
    }
}
