//! The volume backup job. It copies the volumes, as of one moment, to a mirror on a server, and from there into the
//! restic repository. Only that counts as a backup, so an interrupted job harms no earlier one (V3).

mod maintenance;
mod repository;

use std::collections::BTreeMap;

use maintenance::Attempt;
use swarmer_core::model::{NodeId, duration, size};
use swarmer_plan::volumes::{
    Backup, BackupSize, BackupState, Shrinkage, Volume, kept_or_held, pre_backup_services,
};
use swarmer_runtime::pki::random;
use swarmer_runtime::task::{Chain, clock};

use super::Work;
use super::transfer::{Transfer, catch_up};
use crate::volumes::backup_state;
use crate::volumes::commands::{ContainerCommand, CopierCommand, ResticCommand};
use crate::volumes::error::{Result, VolumeError, refused};

/// The new backup of each volume.
type NewBackups = BTreeMap<String, (Backup, BackupSize)>;

impl Work {
    /// Backs up the volumes through the server `backup_server`. If that fails with new settings, they are undone.
    pub(super) async fn backup(&mut self, backup_server: NodeId) -> Result {
        let Err(error) = Box::pin(self.back_up(backup_server)).await else {
            return Ok(());
        };
        let states = backup_state::read(&self.context.store)?;
        let revert =
            |name: &str, volume: &mut Volume| states.of(name, volume).revert_settings(volume);
        let mut volumes = self.volumes.iter();
        let has_new_settings = volumes.any(|(name, volume)| revert(name, &mut volume.clone()));
        if has_new_settings
            && self
                .commit(|name, volume| _ = revert(name, volume))
                .await
                .is_ok()
        {
            let why = Chain(&error);
            return Err(refused(format!(
                "{why}. The new backup settings were not saved"
            )));
        }
        Err(error)
    }

    async fn back_up(&mut self, server: NodeId) -> Result {
        let before = self.volumes.clone();
        let requested = before.values().any(|volume| volume.request.is_some());
        let attempt = |volume, time| Attempt {
            volume,
            server,
            time,
            requested,
        };
        let (mut transfers, mut short, mut host) = (Vec::new(), false, None);
        for (name, volume) in &before {
            let (mut owner, mirror) =
                (self.link_owner(name).await?, self.link(server, name).await?);
            let opened = self.open_repository(attempt(name, 0)).await?;
            (short, host) = (short || opened.0, opened.1);
            if !volume.schedule.before.is_empty() {
                let services = pre_backup_services(name, volume, &self.services);
                let order = ContainerCommand::Run(services, volume.schedule.before.clone());
                owner.containers::<()>(order).await?;
            }
            transfers.push(Transfer::begin(name, owner, mirror).await?);
        }
        catch_up(&mut transfers, false).await?;
        let time = clock::unix_millis();
        let paused = last_pass(&mut transfers).await?;
        for transfer in &mut transfers {
            let token = random::u64();
            transfer.to.copier::<()>(CopierCommand::Seal(token)).await?;
            transfer
                .from
                .copier::<()>(CopierCommand::Seal(token))
                .await?;
        }

        let store = &self.context.store;
        backup_state::change(store, &before, |_, _, state| {
            state.interrupted.extend(host.clone())
        })
        .await?;
        let mut new = NewBackups::new();
        for (name, transfer) in before.keys().zip(&transfers) {
            let stored = match self.store(attempt(name, time)).await {
                Ok(stored) => stored,
                Err(error) => {
                    self.examine_failure(attempt(name, time), &error, host.as_deref())
                        .await;
                    return Err(error);
                }
            };
            let (bytes, files, snapshot) = (transfer.bytes, stored.files, stored.snapshot);
            let backup = Backup {
                time,
                snapshot,
                paused,
                asked: requested,
            };
            new.insert(name.clone(), (backup, BackupSize { time, bytes, files }));
        }
        self.record_backups(&new, short).await?;
        for (name, volume) in &before {
            let previous = volume.backups.last().map(|backup| backup.time);
            if self.maintain(attempt(name, time), previous, short).await {
                self.record_finished(name, host.as_deref()).await;
            }
        }
        Ok(())
    }

    /// Records that this job has left no lock in the repository.
    async fn record_finished(&self, name: &str, host: Option<&str>) {
        let finished =
            |state: &mut BackupState| state.interrupted.retain(|other| Some(&**other) != host);
        // After a failure the next job merely looks for locks.
        let _ = self.change_state(name, finished).await;
    }

    /// restic cannot store a backup if the previous snapshot is damaged, so a failure is a reason to verify.
    async fn examine_failure(
        &mut self,
        attempt: Attempt<'_>,
        error: &VolumeError,
        host: Option<&str>,
    ) {
        if error.is_repository_locked() {
            return self.record_finished(attempt.volume, host).await;
        }
        let volume = self.volume(attempt.volume);
        let has_backups =
            volume.is_ok_and(|one| !one.backups.is_empty() && !one.changes_repository());
        let open = ResticCommand::Open { first: false };
        if has_backups && self.ask_restic::<bool>(attempt, open).await.is_ok() {
            self.verify(attempt).await;
        }
    }

    /// Adds the new backups to the cluster's records, and lets older ones expire.
    async fn record_backups(&mut self, new: &NewBackups, short: bool) -> Result {
        let mut shrunk: Vec<Shrinkage> = Vec::new();
        for (name, (_, size)) in new {
            shrunk.extend(self.state(name)?.shrinkage(name, self.volume(name)?, *size));
        }
        // The state comes first, so that a backup is held before it can expire.
        self.check_job_id().await?;
        let mut results = BTreeMap::new();
        backup_state::change(&self.context.store, &self.volumes, |name, _, state| {
            if let Some(((backup, size), volume)) = new.get(name).zip(self.volumes.get(name)) {
                let thinned = state.add(volume, (backup, *size), &shrunk, short);
                results.insert(name.to_owned(), (thinned, state.health.held.clone()));
            }
        })
        .await?;
        // The settings may have changed since the job began.
        let begun = self.volumes.clone();
        self.commit(|name, volume| {
            if let (Some((backup, size)), Some((_, held)), Some(begun)) =
                (new.get(name), results.get(name), begun.get(name))
            {
                if volume.repository.shown != begun.schedule.to.shown {
                    volume.backups.clear();
                }
                volume.repository = begun.schedule.to.clone();
                volume.backups.push(backup.clone());
                volume.backups = kept_or_held(&volume.backups, short, held);
                volume.bytes = Some(size.bytes);
            }
        })
        .await?;
        for Shrinkage {
            volume,
            backup,
            before,
            after,
        } in shrunk
        {
            let what = format!(
                "volume {volume} shrank from {} to {}",
                size(before.bytes),
                size(after.bytes)
            );
            let seen = format!(
                "the backup of {} UTC is held until it is released",
                clock::utc(backup)
            );
            self.record_event(what, seen).await;
        }
        for (name, (thinned, _)) in results.into_iter().filter(|(_, (thinned, _))| *thinned > 0) {
            let what = format!("backups of volume {name} were deleted early: {thinned}");
            self.record_event(what, "the repository's disk is nearly full".to_owned())
                .await;
        }
        Ok(())
    }
}

/// Copies the last changes, and returns how long the containers were paused, in milliseconds.
async fn last_pass(transfers: &mut [Transfer]) -> Result<u64> {
    let begun = clock::now();
    for transfer in &mut *transfers {
        transfer
            .from
            .containers::<()>(ContainerCommand::Pause)
            .await?;
    }
    for transfer in &mut *transfers {
        transfer.pass(false).await?;
    }
    // A container with several volumes was paused by the first transfer.
    for transfer in transfers.iter_mut().rev() {
        transfer
            .from
            .containers::<()>(ContainerCommand::Resume)
            .await?;
    }
    Ok(duration::millis(begun.elapsed()))
}
