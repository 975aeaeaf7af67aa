//! Decides about a task's container after a backup has paused it.
//!
//! Docker marks a paused container as unhealthy without sending an event. If the container's health checks
//! fail from then on, its status never changes, so Swarm gets no event and never replaces the task.

use std::time::Duration;

use serde_json::Value;

use crate::spec::json::string;
use crate::spec::labels::TASK_ID_LABEL;

/// Docker's defaults for health checks.
const RETRIES: u64 = 3;
const INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterPause {
    /// Swarm will notice future failures by itself, or the container is not a running task.
    Forget,
    Watch,
    /// The container has failed as many health checks as it may. Swarm would have stopped it.
    Stop,
}

/// `container` is the result of `docker inspect`, and `uptime` is the time since the container started.
pub fn after_pause(container: &Value, uptime: Duration) -> AfterPause {
    let state = &container["State"];
    let config = &container["Config"];
    let is_task = !string(&config["Labels"][TASK_ID_LABEL]).is_empty();
    if !is_task || state["Running"] != true || state["Health"]["Status"] != "unhealthy" {
        return AfterPause::Forget;
    }
    let setting = |name: &str| {
        config["Healthcheck"][name]
            .as_u64()
            .filter(|value| *value > 0)
    };
    let retries = setting("Retries").unwrap_or(RETRIES);
    let interval = setting("Interval").map_or(INTERVAL, Duration::from_nanos);
    // After a pause, Docker also counts the failures in the start period, which it otherwise ignores.
    let earliest = setting("StartPeriod").map_or(Duration::ZERO, |period| {
        let checks = interval.saturating_mul(retries.try_into().unwrap_or(u32::MAX));
        Duration::from_nanos(period).saturating_add(checks)
    });
    let failures = state["Health"]["FailingStreak"].as_u64().unwrap_or(0);
    if failures >= retries && uptime >= earliest && state["Paused"] != true {
        AfterPause::Stop
    } else {
        AfterPause::Watch
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::AfterPause::{Forget, Stop, Watch};
    use super::*;

    #[test]
    fn a_task_is_stopped_only_when_swarm_would_have_stopped_it() {
        let hung = json!({
            "State": {
                "Running": true, "Paused": false,
                "Health": { "Status": "unhealthy", "FailingStreak": 3 },
            },
            "Config": {
                "Labels": { TASK_ID_LABEL: "t" },
                "Healthcheck": { "Retries": 0, "StartPeriod": 0 },
            },
        });
        let seconds = |count: u64| json!(count * 1_000_000_000);
        for (field, value, expected) in [
            ("/State/Running", json!(true), Stop),
            ("/State/Running", json!(false), Forget),
            ("/State/Paused", json!(true), Watch),
            ("/State/Health", Value::Null, Forget),
            ("/State/Health/Status", json!("healthy"), Forget),
            ("/State/Health/FailingStreak", json!(2), Watch),
            ("/Config/Labels", Value::Null, Forget),
            ("/Config/Healthcheck/Retries", json!(4), Watch),
            ("/Config/Healthcheck/StartPeriod", seconds(10), Stop),
            ("/Config/Healthcheck/StartPeriod", seconds(11), Watch),
        ] {
            let mut container = hung.clone();
            *container.pointer_mut(field).unwrap() = value;
            let decision = after_pause(&container, Duration::from_secs(100));
            assert_eq!(decision, expected, "{container}");
        }
    }
}
