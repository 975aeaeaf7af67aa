//! Decides which tasks are drained: they receive no new requests, because Swarm is about to stop them.
//!
//! A Swarm manager sets a task's desired state to `shutdown` before the task's node sends the stop signal. The
//! engine waits 2 s in between if the task has an overlay network, and about 0.1 s otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::UnixMillis;
use swarmer_core::state::Record;

use crate::spec::Task;
use crate::spec::json::items;
use crate::spec::task::TaskState;

pub const DRAINING: Record<Draining> = Record::new("entry/draining");
/// A container has received its stop signal long before its entry expires.
const EXPIRY: Duration = Duration::from_secs(30);
/// A service's last task keeps serving for this part of the engine's 2 s. Otherwise a service
/// with one replica would serve nothing during updates that follow each other immediately.
const LAST_TASK_GRACE: Duration = Duration::from_millis(800);
const POLL_WITH_OVERLAY: Duration = Duration::from_millis(250);
const POLL_WITHOUT_OVERLAY: Duration = Duration::from_millis(30);
/// An update in which no task has changed for this long is stuck or delayed, and is polled at the slower rate.
const STUCK_AFTER: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Draining {
    /// Container IDs, with the time at which each entry expires.
    pub containers: BTreeMap<String, UnixMillis>,
}

impl Draining {
    /// Adds the containers, and removes the expired entries.
    pub fn update(&mut self, stopping: &BTreeSet<String>, now: UnixMillis) {
        self.containers.retain(|_, expires| *expires > now);
        for id in stopping {
            self.containers.entry(id.clone()).or_insert(now + EXPIRY);
        }
    }
}

/// The containers to drain, with the IDs of their nodes.
pub fn stopping_containers(tasks: &[Task], now: UnixMillis) -> BTreeMap<String, String> {
    let has_grace = |task: &&Task| {
        has_overlay(task)
            && (task.updated()..task.updated() + LAST_TASK_GRACE).contains(&now)
            && !running(tasks)
                .any(|other| other.service_id() == task.service_id() && other.is_wanted())
    };
    let stopping = running(tasks).filter(|task| !task.is_wanted() && !has_grace(task));
    let stopping = stopping.filter(|task| !task.container_id().is_empty());
    let stopping = stopping.map(|task| (task.container_id().to_owned(), task.node_id().to_owned()));
    stopping.collect()
}

fn has_overlay(task: &Task) -> bool {
    items(&task["NetworksAttachments"])
        .any(|network| network["Network"]["Spec"]["Name"] != "bridge")
}

/// The time until the tasks of an update are listed again. `unchanged`: for how long the list has been the same.
pub fn drain_poll_interval(tasks: &[Task], unchanged: Duration) -> Duration {
    if unchanged >= STUCK_AFTER || running(tasks).all(has_overlay) {
        POLL_WITH_OVERLAY
    } else {
        POLL_WITHOUT_OVERLAY
    }
}

fn running(tasks: &[Task]) -> impl Iterator<Item = &Task> {
    tasks
        .iter()
        .filter(|task| task.state() == TaskState::Running)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmer_core::model::duration;

    use super::*;

    fn task(state: &str, desired: &str, network: Option<&str>) -> Task {
        Task(json!({
            "NodeID": "n1",
            "UpdatedAt": "1970-01-01T00:00:10Z",
            "DesiredState": desired,
            "Status": { "State": state, "ContainerStatus": { "ContainerID": "c1" } },
            "NetworksAttachments": network.map(|name| json!([{ "Network": { "Spec": { "Name": name } } }])),
        }))
    }

    #[test]
    fn a_task_drains_while_it_runs_and_is_not_wanted() {
        for (state, desired, drains) in [
            ("running", "running", false),
            ("running", "shutdown", true),
            ("running", "remove", true),
            ("ready", "ready", false),
            ("shutdown", "shutdown", false),
        ] {
            let stopping = stopping_containers(&[task(state, desired, None)], UnixMillis::ZERO);
            assert_eq!(stopping.contains_key("c1"), drains, "{state} {desired}");
        }
    }

    #[test]
    fn only_the_last_task_with_an_overlay_network_serves_a_little_longer() {
        for (network, other, now, drains) in [
            (Some("shop"), "ready", 10_000, false),
            (
                Some("shop"),
                "ready",
                10_000 + duration::millis(LAST_TASK_GRACE),
                true,
            ),
            (Some("shop"), "running", 10_000, true),
            (None, "ready", 10_000, true),
            // The clock of the Swarm's leader is ahead.
            (Some("shop"), "ready", 9_999, true),
        ] {
            let tasks = [
                task("running", "shutdown", network),
                task(other, other, network),
            ];
            let stopping = stopping_containers(&tasks, UnixMillis(now));
            assert_eq!(!stopping.is_empty(), drains, "{network:?} {other} {now}");
        }
    }

    #[test]
    fn only_an_active_update_of_tasks_without_an_overlay_network_is_polled_fast() {
        for (network, unchanged, expected) in [
            (Some("shop_default"), Duration::ZERO, POLL_WITH_OVERLAY),
            (Some("bridge"), Duration::ZERO, POLL_WITHOUT_OVERLAY),
            (None, Duration::ZERO, POLL_WITHOUT_OVERLAY),
            (None, STUCK_AFTER, POLL_WITH_OVERLAY),
        ] {
            let tasks = [task("running", "running", network)];
            assert_eq!(drain_poll_interval(&tasks, unchanged), expected);
        }
    }

    #[test]
    fn entries_expire_and_repeating_them_changes_nothing() {
        let mut record = Draining::default();
        let stopping = ["c1".to_owned()].into();
        record.update(&stopping, UnixMillis::ZERO);
        let first = record.clone();
        record.update(
            &stopping,
            UnixMillis::ZERO + EXPIRY - Duration::from_millis(1),
        );
        assert_eq!((&record, record.containers.len()), (&first, 1));
        record.update(&BTreeSet::new(), UnixMillis::ZERO + EXPIRY);
        assert!(record.containers.is_empty());
    }
}
