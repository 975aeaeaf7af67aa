//! The record of the Swarm's recoveries. It is the lock, too: only the node that it names may make a
//! Swarm without its quorum anew (safety.md, S4).

use serde::{Deserialize, Serialize};
use swarmer_core::model::{ClusterTime, Member, NodeId};

use super::records::{Indexed, Records};
use crate::spec::swarm::host;

/// This label of the Swarm has its generation. Only Swarms that were recovered have it.
pub const LABEL: &str = "swarmer.generation";

/// The newest recovery of the Swarm, also if it has failed. Without one, the Swarm is of generation 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Revival")]
pub struct RecoveryRecord {
    /// The Swarm's generation when it is done. No number is used twice.
    pub generation: u64,
    /// The generation that counts until then.
    pub before: u64,
    /// Who recovers it, on its own engine.
    pub node: NodeId,
    pub name: String,
    pub source: Source,
    pub begun: ClusterTime,
    pub progress: Progress,
    /// Addresses of managers that this recovery and earlier ones left behind. Some engines still look
    /// for managers there.
    pub gone: Vec<String>,
}

/// Where the services, networks and secrets of a recovered Swarm come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    /// From the engine that recovers it: it was a manager.
    Engine,
    /// From the newest copy of the Swarm's state.
    Copy,
    /// None: there is no copy, and the Swarm had no services.
    New,
    /// From another Swarm, which a person made on this node's engine.
    Adopted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Progress {
    /// The node holds the lock.
    Begun,
    Done,
    /// The Swarm had a quorum again before it was recovered.
    Dropped,
}

impl RecoveryRecord {
    /// The generation that engines must have.
    pub fn current(&self) -> u64 {
        match self.progress {
            Progress::Done => self.generation,
            Progress::Begun | Progress::Dropped => self.before,
        }
    }

    /// The node that recovers the Swarm now.
    pub fn holder(&self) -> Option<NodeId> {
        (self.progress == Progress::Begun).then_some(self.node)
    }

    #[must_use]
    pub fn with(&self, progress: Progress) -> Self {
        Self {
            progress,
            ..self.clone()
        }
    }
}

impl Records {
    /// The generation of the Swarm that counts.
    pub fn generation(&self) -> u64 {
        self.recovery.as_ref().map_or(0, |at| at.value.current())
    }

    /// The next recovery, by `member`, and the index of the record that it replaces.
    pub fn next_recovery(
        &self,
        member: &Member,
        source: Source,
        begun: ClusterTime,
    ) -> Indexed<RecoveryRecord> {
        let last = self.recovery.as_ref();
        let own = member.address.to_string();
        let managers = self
            .managers
            .iter()
            .flat_map(|at| at.value.managers.values());
        let managers = managers.map(|manager| host(manager).to_owned());
        let mut gone: Vec<String> = last.map_or_else(Vec::new, |at| at.value.gone.clone());
        gone.extend(managers);
        gone.retain(|address| *address != own);
        gone.sort();
        gone.dedup();
        let value = RecoveryRecord {
            generation: last.map_or(0, |at| at.value.generation) + 1,
            before: self.generation(),
            node: member.id,
            name: member.name.to_string(),
            source,
            begun,
            progress: Progress::Begun,
            gone,
        };
        Indexed {
            value,
            index: last.map_or(0, |at| at.index),
        }
    }
}
