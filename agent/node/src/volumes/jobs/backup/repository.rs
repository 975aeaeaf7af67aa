//! A backup job's access to the restic repositories of its volumes, and to their recorded state.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use swarmer_core::model::UnixMillis;
use swarmer_plan::volumes::{BackupState, Volume};

use super::Work;
use super::maintenance::Attempt;

use crate::volumes::commands::{ResticCommand, Stored, Unlocked, VolumeCommand};
use crate::volumes::error::{Result, VolumeError};
use crate::volumes::{backup_state, record};

impl Work {
    pub(super) fn volume(&self, name: &str) -> Result<&Volume> {
        let found = self.volumes.get(name);
        found.ok_or_else(|| VolumeError::Unknown(name.to_owned()))
    }

    pub(super) fn state(&self, name: &str) -> Result<BackupState> {
        Ok(backup_state::read(&self.context.store)?.of(name, self.volume(name)?))
    }

    pub(super) async fn change_state(&self, name: &str, edit: impl Fn(&mut BackupState)) -> Result {
        self.check_job_id().await?;
        backup_state::change(&self.context.store, &self.volumes, |other, _, state| {
            if other == name {
                edit(state);
            }
        })
        .await
    }

    /// Each order has a stream of its own, because an error ends its stream.
    pub(super) async fn ask_restic<T: DeserializeOwned>(
        &self,
        attempt: Attempt<'_>,
        order: ResticCommand,
    ) -> Result<T> {
        let volume = self.volume(attempt.volume)?;
        // Once the backup is recorded, the schedule may already name the repository for the next one.
        let is_recorded = volume
            .backups
            .iter()
            .any(|backup| backup.time == attempt.time);
        let repository = if is_recorded {
            &volume.repository
        } else {
            &volume.schedule.to
        };
        let environment = record::environment(&self.context.key, volume, repository)?;
        let mut link = self.link(attempt.server, attempt.volume).await?;
        link.ask(VolumeCommand::Restic(environment, order)).await
    }

    /// Creates or opens the repository, and removes the locks of interrupted jobs. Returns whether its disk is
    /// nearly full, and the host name of the backup server.
    pub(super) async fn open_repository(&self, attempt: Attempt<'_>) -> Result<(bool, String)> {
        let volume = self.volume(attempt.volume)?;
        let first = volume.backups.is_empty() || volume.changes_repository();
        let short = self
            .ask_restic(attempt, ResticCommand::Open { first })
            .await?;
        let interrupted = self.state(attempt.volume)?.interrupted;
        let had_any = !interrupted.is_empty();
        let answer: Unlocked = self
            .ask_restic(attempt, ResticCommand::Unlock(interrupted))
            .await?;
        if had_any && answer.unlocked {
            self.change_state(attempt.volume, |state| state.interrupted.clear())
                .await?;
        }
        Ok((short, answer.host))
    }

    /// The time of the volumes' newest backups, if the next ones may refer to the same snapshots. A repository outside
    /// the cluster is restored by the times of its snapshots, so it gets a snapshot for each backup.
    pub(super) fn repeatable_backup(&self) -> Result<Option<UnixMillis>> {
        let mut times = BTreeSet::new();
        for (name, volume) in &self.volumes {
            let is_usable = volume.repository.is_own()
                && !volume.changes_repository()
                && self.state(name)?.health.is_intact();
            let newest = volume.backups.last().filter(|_| is_usable);
            times.insert(newest.map(|backup| backup.time));
        }
        Ok(times.pop_first().flatten().filter(|_| times.is_empty()))
    }

    /// The snapshot of the volume's newest backup.
    pub(super) fn newest_stored(&self, name: &str) -> Result<Stored> {
        let newest = self.volume(name)?.backups.last();
        let newest = newest.ok_or_else(|| VolumeError::Unknown(name.to_owned()))?;
        let mut sizes = self.state(name)?.sizes.into_iter();
        Ok(Stored {
            snapshot: newest.snapshot.clone(),
            files: sizes
                .find(|size| size.time == newest.time)
                .and_then(|size| size.files),
        })
    }

    /// Stores the mirror in the repository.
    pub(super) async fn store(&self, attempt: Attempt<'_>) -> Result<Stored> {
        let time = attempt.time;
        self.ask_restic(attempt, ResticCommand::Store { time, full: false })
            .await
    }
}
