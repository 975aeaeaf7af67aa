//! A cluster for the tests of alerts. Its findings come from the real rules, so that a reworded finding is noticed.

use std::time::Duration;

use swarmer_core::model::{
    BootId, ClusterStatus, ClusterTime, Command, Fact, KeyFingerprint, LeaseEvent, Member,
    MemberStatus, MemberSummary, Name, NodeId, Op, Ports, Role, UnixMillis,
};
use swarmer_core::state::{State, test_harness};

use super::{Alerts, Observation};
use crate::disks::{LOW_DISKS, LowDisk};
use crate::upgrade::rolling::RollingUpgrade;
use crate::{facts, health};

pub(super) const START: u64 = 1_800_000_000_000;

pub(super) struct TestCluster {
    pub(super) status: ClusterStatus,
    pub(super) alerts: Alerts,
    /// The names of the targets, and whether they want warnings.
    pub(super) targets: Vec<(&'static str, bool)>,
    pub(super) is_muted: bool,
    pub(super) upgrade: Option<RollingUpgrade>,
}

impl TestCluster {
    /// Servers s1 to s3, workers w1 to w5, and the target `ops`.
    pub(super) fn new() -> Self {
        let names = ["s1", "s2", "s3", "w1", "w2", "w3", "w4", "w5"];
        let members = names.iter().zip(1..).map(|(name, id)| {
            let is_server = name.starts_with('s');
            let engine = if is_server { "manager" } else { "worker" };
            MemberSummary {
                id: NodeId::from_u128(id),
                name: (*name).to_owned(),
                role: if is_server { "server" } else { "worker" }.into(),
                status: "alive".into(),
                leader: id == 1,
                voter: is_server,
                health: Some("passing".into()),
                report: [
                    (facts::ENGINE_ROLE.key, engine),
                    (facts::SWARM_COPY.key, "copy"),
                ]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
                ..MemberSummary::default()
            }
        });
        let mut status = ClusterStatus {
            cluster: Some("c".to_owned()),
            stack: "lab".to_owned(),
            dc: "prod".to_owned(),
            node: "s1".to_owned(),
            expect: Some(3),
            leader: Some("s1".to_owned()),
            voters: ["s1", "s2", "s3"].map(str::to_owned).into(),
            members: members.collect(),
            time: UnixMillis(START),
            ..ClusterStatus::default()
        };
        status.swarm.copy = Some(("copy".to_owned(), UnixMillis(START)));
        Self {
            status,
            alerts: Alerts::default(),
            targets: vec![("ops", false)],
            is_muted: false,
            upgrade: None,
        }
    }

    pub(super) fn node(&mut self, name: &str) -> &mut MemberSummary {
        let mut members = self.status.members.iter_mut();
        members.find(|member| member.name == name).unwrap()
    }

    pub(super) fn report<T>(&mut self, node: &str, fact: Fact<T>, value: &str) {
        self.node(node).report.insert(fact.key.into(), value.into());
    }

    /// Reports a disk of 100 GB with so many free bytes.
    pub(super) fn report_free_space(&mut self, node: &str, free: u64) {
        let disks = Vec::from_iter(LowDisk::of(free, 100_000_000_000));
        self.report(node, LOW_DISKS, &serde_json::json!(disks).to_string());
    }

    /// Sets the services with missing tasks, as in `web=0/2`.
    pub(super) fn lacks(&mut self, tasks: &str) {
        self.report("s1", facts::SWARM_LACKS, tasks);
    }

    pub(super) fn set_status(&mut self, node: &str, status: &str) {
        self.node(node).status = status.into();
    }

    pub(super) fn observation(&mut self) -> Observation {
        self.status.findings = health::findings(&self.status);
        let mut seen = Observation::of_status(&self.status);
        let targets = self.targets.iter();
        seen.targets = targets
            .map(|(name, warnings)| ((*name).to_owned(), *warnings))
            .collect();
        seen.is_muted = self.is_muted;
        if let Some(upgrade) = &self.upgrade {
            seen.maintenance.add_upgrade(upgrade, &self.status);
        }
        seen
    }

    /// Observes the cluster once per second, and returns what `ops` receives.
    pub(super) fn run(&mut self, seconds: u64) -> Vec<String> {
        for _ in 0..seconds {
            let seen = self.observation();
            self.alerts.observe(&seen);
            self.status.time += Duration::from_secs(1);
        }
        self.receive("ops")
    }

    pub(super) fn receive(&mut self, target: &str) -> Vec<String> {
        let waiting: Vec<_> = self.alerts.outbox.waiting_for(target).cloned().collect();
        for message in &waiting {
            self.alerts
                .delivered(target, Some(&message.id), self.status.time);
        }
        waiting.iter().map(|message| message.headline()).collect()
    }
}

/// The state of a new cluster of two servers.
pub(super) fn state() -> State {
    let server = |number: u8| Member {
        id: NodeId::from_u128(number.into()),
        name: Name::new(&format!("s{number}")).unwrap(),
        role: Role::Server,
        address: [10, 0, 0, number].into(),
        ports: Ports::default(),
        key: KeyFingerprint([number; 32]),
        boot: None,
        status: MemberStatus::Alive,
        since: ClusterTime(0),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let genesis = test_harness::genesis("lab", "prod", 2, vec![server(1), server(2)]);
    let mut state = State::default();
    let init = Command::new(state.time(), Op::InitCluster(Box::new(genesis)));
    state.apply(1, &init, &mut Vec::new());
    let lease = Op::Lease {
        node: NodeId::from_u128(2),
        boot: BootId(1),
        event: LeaseEvent::Held,
    };
    state.apply(2, &Command::new(state.time(), lease), &mut Vec::new());
    state
}
