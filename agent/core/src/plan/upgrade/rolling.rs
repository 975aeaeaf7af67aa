//! The state of a rolling upgrade, which replaces or updates the nodes of a cluster one after another.
//!
//! This module decides which node is next and whether the cluster is healthy enough to continue. The command that
//! runs the upgrade can be interrupted and resumed at any moment, so every step is idempotent.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::model::{ClusterStatus, MemberSummary, NodeId};
use crate::plan::health;
use crate::plan::registry::Digest;
use crate::plan::swarm::EngineVersion;
use crate::state::Record;
pub use upgrade_order::UpgradeRequest;
pub use watcher::Watcher;

mod known_failures;
mod upgrade_order;
mod watcher;

pub const ROLL: Record<RollingUpgrade> = Record::new("upgrade/roll");
/// A command that was not heard for so long (in milliseconds) is gone, and another may go on.
const DRIVER_SILENT: u64 = 20_000;

/// All times are in Unix milliseconds, by the clock of the machine where the command runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollingUpgrade {
    pub begun: u64,
    pub state: UpgradeState,
    /// In their order; but raft's leader is the last server, whoever that is then.
    pub machines: Vec<Machine>,
    /// What failed when it began, and so stops nothing.
    pub known: BTreeSet<String>,
    pub driver: Driver,
    /// The machines whose data may be lost.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub accepted: BTreeSet<String>,
    /// The agent's package, in the cluster's registry, if the machines stay and only that changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub package: Option<Digest>,
    /// What the command does or waits for, in its words.
    #[serde(default)]
    pub now: String,
    /// At its end: the fields that services had when it began, and that an older engine has dropped.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lost: BTreeMap<String, Vec<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "is")]
pub enum UpgradeState {
    Running,
    /// After the machine in hand.
    Paused,
    /// Something was wrong.
    Stopped {
        why: String,
    },
    Ended,
}

/// The command that drives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Driver {
    pub id: String,
    pub heard: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    pub name: String,
    pub role: String,
    /// Of the member that it was.
    pub id: NodeId,
    /// What it ran: of the agent, and of the engine if it is in the Swarm.
    pub version: String,
    pub engine: String,
    pub step: Step,
    /// When this step began.
    pub since: u64,
    /// The services that have a replica more while its own moves, and how many they are to have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub more: BTreeMap<String, u64>,
    /// The new machine, once it is there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<NodeId>,
    /// The new machine's engine, if it is in the Swarm.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub new_engine: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "is")]
pub enum Step {
    Waits,
    /// Its tasks move to other nodes.
    Empties,
    /// It leaves the cluster in order.
    Leaves,
    /// It is gone, and the next machine is made.
    IsReplaced,
    /// The next machine is to become whole.
    Joins,
    /// It fetches the agent's package.
    Fetches,
    /// It installs that, or the one before again.
    Installs,
    /// It is whole, and watched.
    IsWatched,
    Done,
    LeftOut {
        why: String,
    },
}

impl RollingUpgrade {
    /// The same, driven by another command. What has failed on a machine in hand is tried again, and each step has
    /// its whole time. `accepted`: more machines whose data may be lost.
    #[must_use]
    pub fn goes_on(mut self, driver: Driver, accepted: &BTreeSet<String>) -> Self {
        let has_stopped = matches!(self.state, UpgradeState::Stopped { .. });
        for machine in &mut self.machines {
            let step = match &machine.step {
                Step::Installs => Step::Fetches,
                // Its command has run, and nothing came of it.
                Step::Joins if has_stopped && machine.successor.is_none() => Step::IsReplaced,
                Step::LeftOut { .. } if accepted.contains(&machine.name) => Step::Waits,
                step => step.clone(),
            };
            machine.begins(step, driver.heard);
        }
        self.accepted.extend(accepted.iter().cloned());
        Self {
            state: UpgradeState::Running,
            driver,
            ..self
        }
    }

    /// Nobody has looked for so many milliseconds: the operator's machine slept. The cluster did not.
    pub fn has_slept(&mut self, time: u64) {
        let machines = self.machines.iter_mut();
        for machine in machines.filter(|machine| machine.is_in_hand()) {
            machine.since += time;
        }
    }

    /// Members that were silent for long are removed, and come back with another id.
    pub fn recognise(&mut self, status: &ClusterStatus) {
        let new = self.new_machines();
        for machine in self
            .machines
            .iter_mut()
            .filter(|one| one.step == Step::Waits)
        {
            let is_there = status.members.iter().any(|one| one.id == machine.id);
            let mut others = status.members.iter();
            let same = |one: &&MemberSummary| one.name == machine.name && !new.contains(&one.id);
            if let Some(member) = others.find(same).filter(|_| !is_there) {
                machine.id = member.id;
                machine.version.clone_from(&member.version);
            }
        }
    }

    /// In the end: what was removed from the cluster meanwhile can't have a turn any more.
    pub fn leave_out_removed(&mut self, status: &ClusterStatus) {
        for machine in self
            .machines
            .iter_mut()
            .filter(|one| one.step == Step::Waits)
        {
            if !status.members.iter().any(|one| one.id == machine.id) {
                let why = "it is no longer in the cluster".to_owned();
                machine.step = Step::LeftOut { why };
            }
        }
    }

    /// How each machine begins.
    #[must_use]
    pub fn first_step(&self) -> Step {
        match self.package {
            Some(_) => Step::Fetches,
            None => Step::Empties,
        }
    }

    /// The members that came in place of others.
    #[must_use]
    pub fn new_machines(&self) -> BTreeSet<NodeId> {
        let machines = self.machines.iter();
        machines.filter_map(|machine| machine.successor).collect()
    }

    /// Whether another command than `id` drives it.
    #[must_use]
    pub fn is_driven_by_another(&self, id: &str, now: u64) -> bool {
        let finishes = self.state == UpgradeState::Paused && self.in_hand().next().is_some();
        (self.state == UpgradeState::Running || finishes)
            && self.driver.id != id
            && now.saturating_sub(self.driver.heard) < DRIVER_SILENT
    }

    /// The names of the machines at this step, in their order.
    #[must_use]
    pub fn names_at(&self, step: &Step) -> Vec<&str> {
        let machines = self.machines.iter().filter(|one| one.step == *step);
        machines.map(|one| one.name.as_str()).collect()
    }

    /// The machines in hand, in their order.
    pub fn in_hand(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|machine| machine.is_in_hand())
    }

    /// The machine that was this member.
    pub fn machine(&mut self, id: NodeId) -> Option<&mut Machine> {
        self.machines.iter_mut().find(|machine| machine.id == id)
    }

    /// The next machines in order; one that does not answer gets its turn when it is back, and the leader is
    /// the last. Empty: none is left that answers. After the first machine of all, `most` workers are replaced
    /// together, but never two servers.
    #[must_use]
    pub fn next(&self, status: &ClusterStatus, most: usize) -> Vec<&Machine> {
        let member = |machine: &Machine| {
            let mut members = status.members.iter();
            members.find(|member| member.id == machine.id)
        };
        let waiting = self.machines.iter().filter(|one| one.step == Step::Waits);
        let answering = waiting.filter(|one| member(one).is_some_and(health::is_alive));
        let mut answering: Vec<&Machine> = answering.collect();
        answering.sort_by_key(|one| member(one).is_some_and(|member| member.leader));
        let together =
            |one: &Machine| one.role != "server" && !self.names_at(&Step::Done).is_empty();
        let most = match answering.first() {
            Some(first) if together(first) => most.max(1),
            _ => 1,
        };
        answering.retain(|one| most == 1 || together(one));
        answering.truncate(most);
        answering
    }

    /// A machine in hand whose successor is not there yet. Until then nobody can say whether the others' are
    /// whole: it takes tasks and instances away.
    #[must_use]
    pub fn is_waited_for(&self) -> Option<&Machine> {
        let is_away = |one: &&Machine| !matches!(one.step, Step::Joins | Step::IsWatched);
        self.in_hand().find(is_away)
    }

    /// Whether this member came for a machine with another name: groups name theirs anew.
    #[must_use]
    pub fn has_other_name(&self, member: &MemberSummary) -> bool {
        let mut machines = self.machines.iter();
        machines.any(|one| one.successor == Some(member.id) && one.name != member.name)
    }

    /// The engines' versions, as far as they are known.
    #[must_use]
    pub fn engines(&self) -> BTreeMap<NodeId, EngineVersion> {
        let old = self.machines.iter().map(|one| (one.id, &one.engine));
        let new = self.machines.iter();
        let new = new.filter_map(|one| Some((one.successor?, &one.new_engine)));
        let known = old.chain(new).filter(|(_, engine)| !engine.is_empty());
        known
            .map(|(id, engine)| (id, EngineVersion::of(engine)))
            .collect()
    }

    /// Whether a machine got an older engine than it had.
    #[must_use]
    pub fn has_older_engines(&self) -> bool {
        let both = |one: &&Machine| !one.engine.is_empty() && !one.new_engine.is_empty();
        let mut known = self.machines.iter().filter(both);
        known.any(|one| EngineVersion::of(&one.new_engine) < EngineVersion::of(&one.engine))
    }

    /// What fails now and did not when the roll began.
    #[must_use]
    pub fn obstacles(&self, status: &ClusterStatus) -> Vec<String> {
        known_failures::new_failures(&self.known, in_the_way(status))
    }

    /// The machine that came for `machine`: itself if only its package changed; else of its name, or a new one of
    /// its role where names are given anew.
    #[must_use]
    pub fn successor<'s>(
        &self,
        machine: &Machine,
        status: &'s ClusterStatus,
    ) -> Option<&'s MemberSummary> {
        if self.package.is_some() {
            return status.members.iter().find(|member| member.id == machine.id);
        }
        let taken = |member: &MemberSummary| {
            let mut all = self.machines.iter();
            all.any(|one| {
                one.id == member.id || (one.id != machine.id && one.successor == Some(member.id))
            })
        };
        let new: Vec<_> = status.members.iter().filter(|one| !taken(one)).collect();
        let named =
            |member: &MemberSummary| self.machines.iter().any(|one| one.name == member.name);
        let mut same = new.iter().filter(|member| member.name == machine.name);
        let other = || {
            let mut others = new.iter();
            others.find(|member| member.role == machine.role && !named(member))
        };
        same.next().or_else(other).copied()
    }
}

impl Machine {
    #[must_use]
    pub fn is_in_hand(&self) -> bool {
        !matches!(self.step, Step::Waits | Step::Done | Step::LeftOut { .. })
    }

    pub fn begins(&mut self, step: Step, now: u64) {
        (self.step, self.since) = (step, now);
    }

    /// Whether this is the system that the machine had before.
    #[must_use]
    pub fn is_the_same_system(&self, version: &str, engine: &str) -> bool {
        let other_engine = !self.engine.is_empty() && !engine.is_empty() && self.engine != engine;
        self.version == version && !other_engine
    }
}

fn in_the_way(status: &ClusterStatus) -> impl Iterator<Item = String> {
    let findings = health::in_the_way(status).into_iter();
    findings.map(|finding| finding.to_string())
}

#[cfg(test)]
mod tests;
