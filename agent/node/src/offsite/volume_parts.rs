//! The volumes' part of an off-site backup. Existing backups are copied, so no container is paused again.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use swarmer_core::state::State;
use swarmer_plan::offsite::{
    FORMAT, Snapshot, VolumePart, backups, carry_over, copy_of, newest_backups, refresh,
};
use swarmer_plan::volumes::{
    AwaitedRestore, BACKUP_STATES, PINS, VOLUMES, VolumeRequest, concurrency,
};
use swarmer_runtime::task::{Chain, clock};

use super::backup::Draft;
use super::job::Job;
use crate::volumes::error::{Result, refused};
use crate::volumes::record;

const POLL: Duration = Duration::from_millis(250);
/// A requested backup is given up when no volume job has run for this long.
const STARTS_WITHIN: Duration = Duration::from_secs(60);

/// Where a volume's newest backup is. The part has the snapshot's ID in the repository that it came from.
pub(super) enum Source {
    NoBackup,
    /// In the volume's own repository outside the cluster.
    External(VolumePart),
    /// Already in the off-site repository.
    Copied(VolumePart),
    /// In the cluster's own repository, which was exported to this directory and has this password.
    Exported(VolumePart, PathBuf, String),
    Unreadable(String),
}

fn snapshot_of<'s>(part: &VolumePart, all: &'s [Snapshot]) -> Option<&'s Snapshot> {
    all.iter().find(|snapshot| snapshot.has_id(&part.snapshot))
}

impl Job<'_> {
    /// Backs up all volumes, and waits for the results. Returns the cause of each failure.
    pub(super) async fn refresh_volumes(&self) -> Result<BTreeMap<String, String>> {
        let store = &self.context.store;
        let since = clock::unix_millis();
        let mut active = clock::now();
        let mut requests = 0;
        loop {
            let all = record::read(store).await?;
            let pins = store.state().get(PINS)?;
            let mut found = refresh(&all, &pins, since);
            if all.volumes.values().any(|volume| volume.job.is_some()) {
                active = clock::now();
            }
            // With clocks that differ, a new backup may seem older than the request.
            let is_stuck = active.elapsed() > STARTS_WITHIN || requests > 2 * all.volumes.len();
            if is_stuck || found.request.is_empty() && found.waiting.is_empty() {
                for name in found.request.into_iter().chain(found.waiting) {
                    found
                        .failed
                        .insert(name, "its backup did not start".to_owned());
                }
                return Ok(found.failed);
            }
            if !found.request.is_empty() {
                requests += 1;
                record::change(store, |all| {
                    for name in refresh(all, &pins, since).request {
                        record::find(all, &name)?.request = Some(VolumeRequest::Backup);
                    }
                    Ok(())
                })
                .await?;
            }
            tokio::time::sleep(POLL).await;
        }
    }

    pub(super) async fn stage_volumes(
        &self,
        state: &State,
        snapshots: &[Snapshot],
        is_repairing: bool,
    ) -> Result<BTreeMap<String, Source>> {
        let all = state.get(VOLUMES)?;
        let key = &self.context.key;
        let states = state.get(BACKUP_STATES)?;
        let mut chosen = newest_backups(&all, &states);
        let mut sources = BTreeMap::new();
        let pins = state.get(PINS)?;
        for (name, volume) in &all.volumes {
            if let Some(awaited) = pins.awaited(name, volume) {
                sources.insert(name.clone(), self.awaited_source(awaited, snapshots)?);
                continue;
            }
            let Some(backup) = chosen.remove(name) else {
                sources.insert(name.clone(), Source::NoBackup);
                continue;
            };
            let sizes = states.of(name, volume).sizes;
            let size = sizes.iter().find(|size| size.time == backup.time);
            let mut part = VolumePart {
                time: backup.time,
                snapshot: backup.snapshot,
                bytes: size.map(|size| size.bytes).or(volume.bytes).unwrap_or(0),
                external: None,
            };
            let restic = &self.repository.restic;
            let copy = copy_of(snapshots, &part.snapshot);
            let damaged = match copy.filter(|_| is_repairing) {
                Some(copy) if !restic.is_complete(&copy.id).await? => Some(copy.id.clone()),
                _ => None,
            };
            let source = if !volume.repository.is_own() {
                part.external = Some(record::environment(key, volume, &volume.repository)?);
                Source::External(part)
            } else if copy.is_some() && damaged.is_none() {
                Source::Copied(part)
            } else if let Some(images) = &self.context.images {
                let directory = images.export_directory().join("volumes").join(name);
                // A missing file only matters if the snapshot needs it, which `restic copy` finds out.
                match images.export_repository(state, name, &directory).await {
                    Ok(_) => Source::Exported(part, directory, record::password(key, volume)?),
                    Err(error) => Source::Unreadable(error.to_string()),
                }
            } else {
                Source::Unreadable("the leader has no registry".to_owned())
            };
            // `restic copy` skips a snapshot that it has already copied, even if the data is gone.
            if let (Some(damaged), Source::Exported(..)) = (damaged, &source) {
                restic.check_owner(self.me).await?;
                restic.forget(&[damaged]).await?;
            }
            sources.insert(name.clone(), source);
        }
        Ok(sources)
    }

    /// A restored volume that still waits for a node exists only as this snapshot, which therefore must not expire.
    fn awaited_source(&self, awaited: &AwaitedRestore, snapshots: &[Snapshot]) -> Result<Source> {
        let mut part = VolumePart {
            time: awaited.time,
            snapshot: awaited.snapshot.clone(),
            bytes: awaited.bytes,
            external: None,
        };
        if snapshot_of(&part, snapshots).is_some() {
            return Ok(Source::Copied(part));
        }
        let environment = record::stored_environment(&self.context.key, &awaited.repository)?;
        part.external = Some(environment);
        Ok(Source::External(part))
    }

    /// The error says why the volume is absent, unless it merely has no backup.
    async fn copy(&self, source: Source) -> std::result::Result<VolumePart, Option<String>> {
        match source {
            Source::NoBackup => Err(None),
            Source::Unreadable(why) => Err(Some(why)),
            Source::External(part) | Source::Copied(part) => Ok(part),
            Source::Exported(part, directory, password) => {
                let restic = &self.repository.restic;
                match restic.copy_from(&directory, password, &part.snapshot).await {
                    Ok(()) => Ok(part),
                    Err(error) => Err(Some(Chain(&error).to_string())),
                }
            }
        }
    }

    /// Copies the volumes' snapshots. One volume that fails does not prevent the backup of everything else.
    pub(super) async fn store_volumes(
        &self,
        state: &State,
        sources: BTreeMap<String, Source>,
        mut snapshots: Vec<Snapshot>,
        draft: &mut Draft,
    ) -> Result {
        let mut parts = BTreeMap::new();
        let mut absent = BTreeMap::new();
        let exported = sources.values().filter_map(|source| match source {
            Source::Exported(part, ..) => Some(Some(part.bytes)),
            _ => None,
        });
        let is_listed = exported.clone().next().is_none();
        let limit = concurrency::at_once(exported);
        let copies = sources
            .into_iter()
            .map(|(name, source)| self.copy(source).map(|part| (name, part)).boxed());
        let mut copies = stream::iter(Vec::from_iter(copies)).buffer_unordered(limit);
        while let Some((name, part)) = copies.next().await {
            match part {
                Ok(part) => drop(parts.insert(name, part)),
                Err(why) => drop(absent.insert(name, why)),
            }
        }
        if !is_listed {
            snapshots = self.repository.restic.snapshots().await?;
        }
        for (name, mut part) in parts {
            if part.external.is_none() {
                let same = snapshot_of(&part, &snapshots);
                let Some(copy) = same.or(copy_of(&snapshots, &part.snapshot)) else {
                    absent.insert(name, Some("restic did not find its snapshot".to_owned()));
                    continue;
                };
                part.snapshot.clone_from(&copy.id);
            }
            draft.manifest.volumes.insert(name, part);
        }
        if !absent.is_empty() {
            let previous = self.previous_parts(&snapshots).await?;
            let all = state.get(VOLUMES)?;
            let carried = carry_over(&all, absent, previous, draft.manifest.time);
            draft.manifest.volumes.extend(carried.parts);
            draft.manifest.omitted.extend(carried.omitted);
            draft.gaps.extend(carried.gaps);
        }
        Ok(())
    }

    /// Returns the volumes of the previous backup that can still be restored.
    async fn previous_parts(&self, snapshots: &[Snapshot]) -> Result<BTreeMap<String, VolumePart>> {
        let mut previous = BTreeMap::new();
        let all = backups(snapshots);
        let Some(newest) = all.iter().rfind(|backup| backup.format <= FORMAT) else {
            return Ok(previous);
        };
        let manifest = self.repository.manifest(newest).await.map_err(|error| {
            let why = Chain(&error);
            refused(format!(
                "cannot read the previous backup, which `swarmer backup verify` checks: {why}"
            ))
        });
        for (name, part) in manifest?.volumes {
            let is_listed = snapshot_of(&part, snapshots).is_some();
            if part.external.is_some()
                || is_listed && self.repository.is_complete(&part.snapshot).await?
            {
                previous.insert(name, part);
            }
        }
        Ok(previous)
    }
}
