//! The record of what the cluster has done since its newest recovery.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use swarmer_core::state::epoch::{Epoch, RECOVERY};
use swarmer_core::state::{Record, State};

use crate::volumes::{Volumes, backup_group};

pub const AFTER_RECOVERY: Record<AfterRecovery> = Record::new("after-recovery");

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AfterRecovery {
    pub epoch: Epoch,
    /// A second server was kept, or has joined since. This ends the exception to rule I1 until the next recovery.
    pub has_second_server: bool,
    /// The backup files that no server has are no longer listed in their repositories.
    pub is_searched: bool,
    /// The volumes whose repository has lost files, until restic has found out which backups are complete.
    pub unchecked: BTreeSet<String>,
}

impl AfterRecovery {
    /// Returns `None` if the cluster was never recovered or restored.
    pub fn of(state: &State) -> Option<Self> {
        let recovery = state.find(RECOVERY).ok()??;
        let recorded = state.get(AFTER_RECOVERY).ok()?;
        Some(recorded.in_epoch(recovery.epoch, recovery.kept.len()))
    }

    /// Starts again after another recovery, which has kept this many `servers`. Unfinished checks remain due.
    #[must_use]
    pub fn in_epoch(self, epoch: Epoch, servers: usize) -> Self {
        if self.epoch == epoch {
            return self;
        }
        Self {
            epoch,
            has_second_server: servers > 1,
            is_searched: false,
            unchecked: self.unchecked,
        }
    }

    /// Whether it is known which backups of this volume's group are complete. External repositories lose nothing.
    pub fn has_checked(&self, name: &str, all: &Volumes) -> bool {
        backup_group(name, &all.summaries()).iter().all(|name| {
            let is_external = all
                .volumes
                .get(name)
                .is_some_and(|volume| !volume.repository.is_own());
            is_external || self.is_searched && !self.unchecked.contains(name)
        })
    }
}
