//! Decides which server schedules the jobs.

use std::collections::BTreeSet;
use std::sync::Arc;

use semver::Version;
use serde::{Deserialize, Serialize};
use swarmer_core::model::{Member, NodeId, Role, version_of};
use swarmer_core::state::Record;

pub const EXECUTOR: Record<Executor> = Record::new("job-executor");

/// The first version whose scheduler knows that a schedule can be paused.
const PAUSES: Version = Version::new(0, 4, 0);

/// Why a schedule cannot be paused. Any server may become the scheduler.
pub fn pause_obstacle<'m>(members: impl Iterator<Item = &'m Arc<Member>>) -> Option<String> {
    let old = members.filter(|member| member.role == Role::Server && version_of(member) < PAUSES);
    let old: Vec<&str> = old.map(|server| server.name.as_str()).collect();
    (!old.is_empty()).then(|| {
        format!(
            "pausing a schedule needs Swarmer {PAUSES} on all servers, so first upgrade {}",
            old.join(", ")
        )
    })
}

/// The server that schedules the jobs while `leader` leads, because the leader's own engine does not answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Executor {
    pub leader: NodeId,
    pub server: NodeId,
}

#[derive(Clone, Debug)]
pub struct Schedulers {
    pub leader: NodeId,
    /// The servers that are alive, and whose version has scheduled jobs.
    pub capable: BTreeSet<NodeId>,
    pub recorded: Option<Executor>,
    pub has_jobs: bool,
    /// Whether a deploy has changed since `recorded` was written. It may have created the first job.
    pub has_newer_deploy: bool,
}

impl Schedulers {
    /// The leader or, if its version has no scheduled jobs, the first server that has.
    fn first(&self) -> NodeId {
        let first = self.capable.get(&self.leader).or(self.capable.first());
        first.copied().unwrap_or(self.leader)
    }

    fn handed_to(&self) -> Option<NodeId> {
        let recorded = self.recorded.as_ref()?;
        let is_valid = recorded.leader == self.leader && self.capable.contains(&recorded.server);
        is_valid.then_some(recorded.server)
    }

    #[must_use]
    pub fn current(&self) -> NodeId {
        self.handed_to().unwrap_or_else(|| self.first())
    }

    /// The record to write when the current server's engine does not answer. A cluster without known jobs tries each
    /// server once after a deploy, so it does not keep writing while no engine answers.
    #[must_use]
    pub fn hand_over(&self) -> Option<Executor> {
        let current = self.current();
        let later = self.capable.iter().find(|id| **id > current);
        let server = *later.or(self.capable.first())?;
        let is_under_way = self.recorded.is_some() && server != self.first();
        let is_needed = self.has_jobs || self.has_newer_deploy || is_under_way;
        (is_needed && server != current).then_some(Executor {
            leader: self.leader,
            server,
        })
    }
}
