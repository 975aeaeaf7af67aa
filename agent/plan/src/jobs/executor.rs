//! Decides which server schedules the jobs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use swarmer_core::model::NodeId;
use swarmer_core::state::Record;

pub const EXECUTOR: Record<Executor> = Record::new("job-executor");

/// The server that schedules the jobs while `leader` leads, because the leader's own engine does not answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Executor {
    pub leader: NodeId,
    pub server: NodeId,
}

#[derive(Clone, Debug)]
pub struct Schedulers {
    pub leader: NodeId,
    /// The servers that hold their lease.
    pub capable: BTreeSet<NodeId>,
    pub recorded: Option<Executor>,
    pub has_jobs: bool,
    /// Whether a deploy has changed since `recorded` was written. It may have created the first job.
    pub has_newer_deploy: bool,
}

impl Schedulers {
    /// The leader or, if it holds no lease, the first server that does.
    fn first(&self) -> NodeId {
        let first = self.capable.get(&self.leader).or(self.capable.first());
        first.copied().unwrap_or(self.leader)
    }

    fn handed_to(&self) -> Option<NodeId> {
        let recorded = self.recorded.as_ref()?;
        let is_valid = recorded.leader == self.leader && self.capable.contains(&recorded.server);
        is_valid.then_some(recorded.server)
    }

    pub fn current(&self) -> NodeId {
        self.handed_to().unwrap_or_else(|| self.first())
    }

    /// The record to write when the current server's engine does not answer. A cluster without known jobs tries each
    /// server once after a deploy, so it does not keep writing while no engine answers.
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
