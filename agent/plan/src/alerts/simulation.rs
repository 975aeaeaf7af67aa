//! Seeded incidents, while leaders die at every step between deciding, storing, sending and recording.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarmer_core::model::UnixMillis;

use super::test_cluster::TestCluster;
use super::{ALERTS, Kind, Message};

const INCIDENTS: u64 = 20;
/// In seconds: each incident begins in its own slot, and the slots overlap.
const SLOT: u64 = 40;
const TARGETS: [&str; 2] = ["ops", "unreliable"];

struct Simulation {
    cluster: TestCluster,
    random: u64,
    second: u64,
    /// The seconds at which the next leader is elected, and has heard from all nodes.
    elected: u64,
    informed: u64,
    /// By how many milliseconds the leader's clock is ahead.
    clock_offset: u64,
    deaths: u64,
    received: Vec<(&'static str, u64, Message)>,
}

impl Simulation {
    fn below(&mut self, end: u64) -> u64 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.random >> 33) % end
    }

    /// Kills the leader with a chance of one in `odds`, at most once in 40 seconds.
    fn leader_dies(&mut self, odds: u64) -> bool {
        if self.second < self.elected + 40 || self.below(odds) > 0 {
            return false;
        }
        self.deaths += 1;
        self.elected = self.second + 1 + self.below(4);
        self.informed = self.elected + self.below(3);
        let offset = self.below(1000);
        self.cluster.status.time = self.cluster.status.time + Duration::from_millis(offset)
            - Duration::from_millis(self.clock_offset);
        self.clock_offset = offset;
        true
    }

    fn lead(&mut self, down: &str) {
        self.cluster.lacks(down);
        let members = self.cluster.status.members.clone();
        if self.second < self.informed {
            self.cluster.node("s1").report.clear();
        }
        let seen = self.cluster.observation();
        self.cluster.status.members = members;
        let mut decided = self.cluster.alerts.clone();
        decided.observe(&seen);
        if self.leader_dies(if decided == self.cluster.alerts {
            60
        } else {
            6
        }) {
            return;
        }
        self.cluster.alerts = ALERTS.decode(&ALERTS.encode(&decided).unwrap()).unwrap();
        for target in TARGETS {
            let waiting: Vec<_> = self
                .cluster
                .alerts
                .outbox
                .waiting_for(target)
                .cloned()
                .collect();
            for message in waiting {
                if self.leader_dies(6) {
                    return;
                }
                if target == "unreliable" && self.second % 200 < 120 {
                    break;
                }
                self.received.push((target, self.second, message.clone()));
                if self.leader_dies(3) {
                    return;
                }
                self.cluster
                    .alerts
                    .delivered(target, Some(&message.id), UnixMillis::ZERO);
            }
        }
    }
}

/// Returns the number of the leaders' deaths, and of repeated deliveries.
fn simulate(seed: u64) -> (u64, usize) {
    let mut world = Simulation {
        cluster: TestCluster::new(),
        random: seed,
        second: 0,
        elected: 0,
        informed: 0,
        clock_offset: 0,
        deaths: 0,
        received: Vec::new(),
    };
    world.cluster.targets = TARGETS.map(|name| (name, false)).into();
    let mut incidents = BTreeMap::new();
    for number in 0..INCIDENTS {
        let begins = number * SLOT + world.below(SLOT);
        incidents.insert(
            format!("app{number}"),
            begins..begins + 45 + world.below(100),
        );
    }
    for second in 0..INCIDENTS * SLOT + 500 {
        world.second = second;
        world.cluster.status.time += Duration::from_secs(1);
        let down = incidents.iter().filter(|(_, time)| time.contains(&second));
        let down: Vec<String> = down.map(|(name, _)| format!("{name}=0/1")).collect();
        if second >= world.elected && second % 2 == 0 {
            world.lead(&down.join(","));
        }
    }
    let mut repeats = 0;
    for (name, time) in &incidents {
        let mut ids = BTreeSet::new();
        for target in TARGETS {
            let all = world.received.iter();
            let mut own: Vec<_> = all
                .filter(|delivery| delivery.0 == target && delivery.2.subject == *name)
                .collect();
            repeats += own.len();
            own.dedup_by_key(|delivery| delivery.2.id.clone());
            repeats -= own.len();
            let kinds: Vec<Kind> = own.iter().map(|delivery| delivery.2.kind).collect();
            assert_eq!(
                kinds,
                [Kind::Firing, Kind::Resolved],
                "seed {seed}, {name}, {target}"
            );
            let delay = own[0].1 - time.start;
            assert!(
                target != "ops" || delay <= 45,
                "seed {seed}: {name} took {delay} s"
            );
            ids.extend(own.iter().map(|delivery| delivery.2.incident.clone()));
        }
        assert_eq!(ids.len(), 1, "seed {seed}, {name}");
    }
    (world.deaths, repeats)
}

#[test]
fn a1_no_incident_is_unreported_although_leaders_die_and_a_target_fails() {
    let runs: Vec<_> = (0..5).map(simulate).collect();
    assert!(runs.iter().all(|(deaths, _)| *deaths >= 10), "{runs:?}");
    assert!(runs.iter().any(|(_, repeats)| *repeats > 0), "{runs:?}");
}
