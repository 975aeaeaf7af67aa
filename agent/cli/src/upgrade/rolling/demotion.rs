//! Holds the upgrade until the cluster's status shows that the Swarm's leader was demoted.
//!
//! An agent polls its engine, so it reports a manager for some seconds after the demotion. The next server must not
//! leave then: the Swarm would lack two managers, and the demoted engine may need that server to be promoted again.

use std::time::{Duration, Instant};

/// After this time, the engine is assumed to have been promoted again between two polls.
const REPORTED_WITHIN: Duration = Duration::from_secs(60);

pub(super) struct Demotion {
    pub(super) server: String,
    pub(super) at: Instant,
}

impl Demotion {
    /// Whether a status with these Swarm managers may be older than the demotion.
    pub(super) fn is_unreported<'a>(
        &self,
        managers: impl IntoIterator<Item = &'a str>,
        now: Instant,
    ) -> bool {
        now < self.at + REPORTED_WITHIN && managers.into_iter().any(|name| name == self.server)
    }
}

#[cfg(test)]
mod tests {
    use swarmer_runtime::task::clock;

    use super::*;

    #[test]
    fn a_status_that_lists_the_demoted_server_as_a_manager_holds_the_upgrade() {
        let server = "s3".into();
        let at = clock::now();
        let demotion = Demotion { server, at };
        let soon = at + Duration::from_secs(8);
        assert!(demotion.is_unreported(["s1", "s2", "s3"], soon));
        assert!(demotion.is_unreported(["s1", "s3"], soon));
        assert!(!demotion.is_unreported(["s1", "s2"], soon));
        assert!(!demotion.is_unreported(["s1", "s2", "s3"], at + REPORTED_WITHIN));
    }
}
