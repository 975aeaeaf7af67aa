//! Decides how long maintenance waits for the containers of a drained node.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmer_core::model::{duration, list};

use super::swarm::SwarmService;
use crate::spec::Task;

/// Docker's grace period for a service that sets none.
pub const DEFAULT_GRACE: Duration = Duration::from_secs(10);
/// Assumed if the container's service or task no longer exists. Docker still kills it after its real grace period.
pub const UNKNOWN_GRACE: Duration = Duration::from_hours(1);
/// The time for the drain to reach the node, and for Docker to kill a container.
const MARGIN: Duration = Duration::from_secs(30);

/// The running container of a task that Swarm is expected to stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoppingContainer {
    pub service: String,
    pub grace: Duration,
}

impl Task {
    pub fn stop_grace_period(&self) -> Duration {
        let nanos = self.container().stop_grace_period();
        nanos.map_or(DEFAULT_GRACE, Duration::from_nanos)
    }

    /// Whether Swarm stops the task's container. A drain does not stop jobs.
    pub fn is_stopped_by_swarm(&self, is_drained: bool) -> bool {
        !self.is_wanted() || self.has_ended() || is_drained && !self.is_job()
    }
}

/// The grace period of a service's container. The `recorded` services lack those with the default, and also those
/// that were removed, whose containers got their signal earlier.
pub fn of_service(name: &str, recorded: &[SwarmService], was_signalled: bool) -> Duration {
    let service = recorded.iter().find(|service| service.name == name);
    match service.and_then(|service| service.stop_timeout) {
        Some(seconds) => Duration::from_secs(seconds),
        None if was_signalled => UNKNOWN_GRACE,
        None => DEFAULT_GRACE,
    }
}

/// Describes the containers that are still worth waiting for. One that has outlived its grace period is not being
/// stopped, so the wait always ends.
pub fn awaited(containers: &[StoppingContainer], waited: Duration) -> Option<String> {
    let names: BTreeSet<String> = containers
        .iter()
        .filter(|container| waited < container.grace.saturating_add(MARGIN))
        .map(|StoppingContainer { service, grace }| {
            format!("{service} (up to {})", duration::format(*grace))
        })
        .collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    (!names.is_empty()).then(|| format!("waiting for the containers of {} to stop", list(&names)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_container_is_awaited_up_to_its_own_grace_period() {
        let containers = [("web", 10), ("worker", 300), ("worker", 300)].map(|(name, seconds)| {
            StoppingContainer {
                service: name.to_owned(),
                grace: Duration::from_secs(seconds),
            }
        });
        for (seconds, names) in [
            (0, Some("web (up to 10s) and worker (up to 5m0s)")),
            (300, Some("worker (up to 5m0s)")),
            (330, None),
        ] {
            let expected =
                names.map(|names| format!("waiting for the containers of {names} to stop"));
            assert_eq!(awaited(&containers, Duration::from_secs(seconds)), expected);
        }
    }

    #[test]
    fn a_removed_service_keeps_more_than_the_default() {
        let recorded = [SwarmService {
            name: "worker".to_owned(),
            stop_timeout: Some(300),
            ..SwarmService::default()
        }];
        assert_eq!(of_service("worker", &recorded, true).as_secs(), 300);
        assert_eq!(of_service("web", &recorded, false), DEFAULT_GRACE);
        assert_eq!(of_service("removed", &recorded, true), UNKNOWN_GRACE);
    }

    #[test]
    fn a_drain_stops_every_task_but_those_of_jobs() {
        for (desired, state, job, is_drained, expected) in [
            ("running", "running", None, false, false),
            ("running", "running", None, true, true),
            ("remove", "running", None, false, true),
            ("running", "rejected", None, false, true),
            ("complete", "running", Some(1), true, false),
            ("shutdown", "running", Some(1), true, true),
        ] {
            let job = job.map(|index| json!({ "Index": index }));
            let task = Task(
                json!({ "DesiredState": desired, "Status": { "State": state }, "JobIteration": job }),
            );
            assert_eq!(task.is_stopped_by_swarm(is_drained), expected, "{task}");
        }
    }
}
