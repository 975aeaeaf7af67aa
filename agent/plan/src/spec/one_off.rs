//! The names and labels of the Swarm services that `swarmer run` and scheduled jobs create.

use super::labels::MAY_FINISH;
use crate::spec::Spec;

/// The ID of the session that keeps the service alive, [`DETACHED`] or [`SCHEDULED`].
pub const RUN_LABEL: &str = "swarmer:run";
pub const DETACHED: &str = "detached";
pub const SCHEDULED: &str = "job";
/// The stack of the original service. Docker's own stack label would make deploys prune the run.
pub const RUN_STACK_LABEL: &str = "swarmer:run-stack";

const INFIX: &str = "-run-";
const DIGITS: usize = 12;
/// Swarm's limit for the name of a service.
const LONGEST_NAME: usize = 63;
pub const LONGEST_PREFIX: usize = LONGEST_NAME - INFIX.len() - DIGITS;

pub fn run_name(service: &str, random: u64) -> String {
    run_name_with(service, &format!("{:0DIGITS$x}", random >> 16))
}

/// `id` must have 12 hexadecimal digits.
pub fn run_name_with(service: &str, id: &str) -> String {
    let prefix: String = service.chars().take(LONGEST_PREFIX).collect();
    format!("{prefix}{INFIX}{id}")
}

/// Whether the service belongs to a `swarmer run` or is a run of a scheduled job. The name decides, because nodes
/// report no service labels.
pub fn is_run(service: &str) -> bool {
    service.rsplit_once(INFIX).is_some_and(|(_, suffix)| {
        suffix.len() == DIGITS && suffix.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

/// The service of which this is a run, or else the service itself.
pub fn without_run(service: &str) -> &str {
    let parts = service.rsplit_once(INFIX).filter(|_| is_run(service));
    parts.map_or(service, |(name, _)| name)
}

pub fn is_run_of(run: &str, service: &str) -> bool {
    let prefix = |name: &str| name.rsplit_once(INFIX).map(|(prefix, _)| prefix.to_owned());
    is_run(run) && prefix(run) == prefix(&run_name(service, 0))
}

impl Spec {
    /// Whether a service may be meant to run once: Docker never restarts it, and nothing shows that it is a server.
    pub fn is_one_shot(&self) -> bool {
        self.is_never_restarted() && !self.is_server()
    }

    /// Whether the service has ports, a health check or a host name.
    pub fn is_server(&self) -> bool {
        let check = self.container().health_test().next();
        self.is_public() || check.is_some_and(|kind| kind != "NONE")
    }

    /// Writing the template of a scheduled job runs nothing, so it does not count.
    pub fn is_never_restarted(&self) -> bool {
        self.restart_condition() == "none" && !self.is_job_template() && !self.is_supervised()
    }

    /// Whether the servers restart the service in Swarm's place: see `deploys::supervision`.
    pub fn is_supervised(&self) -> bool {
        self.restart_condition() == "none" && self.has_label(MAY_FINISH)
    }

    /// Leaves the restarts of a service that may be a one-off command to Swarm.
    pub fn end_supervision(&mut self) {
        if self.is_supervised() {
            self.set_restart_condition("any");
        }
        self.remove_label(MAY_FINISH);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_run_is_recognised_and_fits_swarm_s_limit() {
        assert_eq!(run_name("shop_web", 1 << 16), "shop_web-run-000000000001");
        let long = run_name(&"a".repeat(63), u64::MAX);
        assert_eq!((long.len(), is_run(&long)), (63, true));
        assert!(is_run_of(&long, &"a".repeat(63)) && !is_run_of(&long, "a"));
        for other in ["shop_web", "shop_dry-run-1", "shop_test-run-nightlybuild"] {
            assert!(!is_run(other), "{other}");
        }
    }
}
