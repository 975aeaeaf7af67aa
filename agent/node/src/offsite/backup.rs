//! Makes one off-site backup. Everything is staged from one state before the first upload.

use std::time::{Duration, UNIX_EPOCH};

use swarmer_api::credentials::{self, ServerSecrets};
use swarmer_cluster::VERSION;
use swarmer_core::model::size;
use swarmer_core::state::State;
use swarmer_plan::deploys::histories;
use swarmer_plan::offsite::{
    CLUSTER_HOST, FORMAT, IMAGES_TAG, ImagesPart, Manifest, Snapshot, cluster_tags, outdated,
    unscheduled,
};
use swarmer_plan::registry::PREFIX;
use swarmer_plan::restore::restore_warning;
use swarmer_plan::swarm::{self, CLUSTER, COPY};
use swarmer_plan::volumes::{PINS, VOLUMES};
use swarmer_runtime::site::of_this_host;
use swarmer_runtime::task::clock;

use super::cluster_files::{DIRECTORY, Files};
use super::job::Job;
use super::repository::IMAGES;
use crate::registry::Exported;
use crate::swarm::copies::{self, StoredCopies};
use crate::volumes::blocking;
use crate::volumes::error::{Result, refused};

/// A Swarm snapshot is made at most 30 s after a change.
const SWARM_SNAPSHOT_WITHIN: Duration = Duration::from_secs(40);
const POLL: Duration = Duration::from_millis(250);
/// Gaps are stored in the cluster's state and sent with status reports.
const MOST_GAPS: usize = 5;

/// A backup while it is being made.
pub(super) struct Draft {
    pub(super) manifest: Manifest,
    /// Sentences about what the backup lacks because of a failure. `swarmer status` reports them.
    pub(super) gaps: Vec<String>,
}

impl Job<'_> {
    /// A `requested` backup takes fresh backups of the volumes first. Returns sentences that describe the result.
    pub(super) async fn back_up(&self, requested: bool) -> Result<Vec<String>> {
        let short = self.begin().await?;
        let mut snapshots = self.repository.restic.claim(self.me).await?;
        if let Err(error) = self.repository.restic.add_fast_offsite_key().await {
            tracing::warn!(%error, "cannot add the key file that makes restic start faster");
        }
        let lacking = if requested {
            self.refresh_volumes().await?
        } else {
            let state = self.context.store.state();
            outdated(
                &state.get(VOLUMES)?,
                &state.get(PINS)?,
                clock::unix_millis(),
            )
        };
        let sentence = |(name, why)| format!("Volume {name} has no fresh backup: {why}.");
        let gaps = lacking.into_iter().map(sentence).collect();
        let is_repairing = self.repair(requested).await?;
        if is_repairing {
            snapshots = self.repository.restic.snapshots().await?;
        }
        // The backup continues with an older Swarm snapshot if no newer one appears.
        let _ = tokio::time::timeout(SWARM_SNAPSHOT_WITHIN, self.wait_for_swarm_snapshot()).await;
        let stored = self.store(snapshots, gaps, requested, is_repairing);
        let Draft { manifest, mut gaps } = stored.await?;
        gaps.truncate(MOST_GAPS);
        if is_repairing {
            self.forget_incomplete().await?;
        }
        let snapshots = self.repository.restic.check_owner(self.me).await?;
        self.record_backups(&snapshots).await?;
        self.change(|progress| {
            progress.attempt = manifest.time;
            progress.epoch = Some(self.me.epoch);
            let health = &mut progress.health;
            health.failure = None;
            health.taken_over = false;
            health.gaps.clone_from(&gaps);
        })
        .await?;
        self.maintain(&snapshots, short, requested, is_repairing)
            .await?;
        let mut lines = vec![format!(
            "The backup of {} UTC is in {}: {}.",
            clock::utc(manifest.time),
            self.setting.to.shown,
            size(manifest.bytes())
        )];
        lines.extend(manifest.omitted.iter().cloned());
        if requested {
            lines.extend(self.restore_warnings(&manifest).await?);
        }
        Ok(lines)
    }

    /// Names what a restore of this backup would not bring back, or not with its newest data.
    async fn restore_warnings(&self, manifest: &Manifest) -> Result<Vec<String>> {
        let volumes = self.context.store.state().get(VOLUMES)?;
        let mut lines = unscheduled(&volumes, &manifest.volumes, manifest.time);
        if manifest.swarm.is_some() {
            let included = manifest.volumes.keys().cloned().collect();
            match self.context.deploys.all_services().await {
                Ok(services) => lines.extend(
                    services
                        .iter()
                        .filter_map(|service| restore_warning(service.spec(), &included)),
                ),
                Err(error) => lines.push(format!(
                    "It is not known whether every service has its data in the backup: {error}."
                )),
            }
        }
        Ok(lines)
    }

    /// Waits until this server has a Swarm snapshot with the latest changes, such as a deploy that has just finished.
    async fn wait_for_swarm_snapshot(&self) -> Option<()> {
        let context = self.context;
        let root = context.engine.as_ref()?.info().await.ok()?.root;
        let changed = copies::last_change(&root)?;
        loop {
            let state = context.store.state();
            state.find(CLUSTER).ok()??;
            let is_current = state.find(COPY).ok()?.is_some_and(|snapshot| {
                UNIX_EPOCH + Duration::from_millis(snapshot.time.0) >= changed
                    && context.swarm_snapshots.has(&snapshot.digest)
            });
            if is_current || swarm::summary(&state).ok()?.locked {
                return Some(());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    async fn store(
        &self,
        snapshots: Vec<Snapshot>,
        gaps: Vec<String>,
        requested: bool,
        full: bool,
    ) -> Result<Draft> {
        let context = self.context;
        let restic = &self.repository.restic;
        context.store.linearize().await?;
        let state = context.store.state();
        let time = clock::unix_millis();
        let manifest = Manifest {
            format: FORMAT,
            version: VERSION.to_owned(),
            time,
            cluster: self.me.cluster,
            epoch: self.me.epoch,
            stack: context.node.stack.to_string(),
            dc: context.node.dc.to_string(),
            expect: state.cluster().map_or(1, |cluster| cluster.expect),
            ..Manifest::default()
        };
        let mut draft = Draft { manifest, gaps };
        let mut files = Files::default();
        if let Ok(site) = of_this_host() {
            files.add_site(&site);
        } else {
            let why =
                "The site settings are not included, because those of the leader are invalid.";
            draft.gaps.push(why.to_owned());
        }
        self.add_swarm(&state, &mut draft, &mut files)?;
        self.add_deploys(&state, &mut draft, &mut files).await?;
        let images = self.stage_images(&state, &mut draft).await?;
        let volumes = self.stage_volumes(&state, &snapshots, full).await?;

        self.store_volumes(&state, volumes, snapshots, &mut draft)
            .await?;
        if let Some((exported, images)) = images.zip(context.images.as_ref()) {
            let path = images.export_directory().join(IMAGES);
            let tags = [IMAGES_TAG.to_owned()];
            draft.manifest.images = Some(ImagesPart {
                snapshot: restic.store(&path, CLUSTER_HOST, time, &tags, full).await?,
                bytes: exported.bytes,
                blobs: exported.files,
            });
        }
        let Draft { mut manifest, gaps } = draft;
        manifest.omitted.extend(gaps.iter().cloned());
        let secrets = self.secrets(&state)?;
        let path = context.staging().join(DIRECTORY);
        let directory = path.clone();
        let manifest = blocking(move || {
            files.add_state(&state, &secrets)?;
            files.write(&directory, manifest)
        })
        .await?;
        // The uploads may have taken hours.
        restic.check_owner(self.me).await?;
        let tags = cluster_tags(&manifest, requested, !gaps.is_empty());
        restic.store(&path, CLUSTER_HOST, time, &tags, true).await?;
        Ok(Draft { manifest, gaps })
    }

    fn secrets(&self, state: &State) -> Result<ServerSecrets> {
        let stored = credentials::load(&self.context.disk)?.and_then(|stored| stored.server);
        let stored = stored.ok_or_else(|| refused("this server's credentials are missing"))?;
        Ok(ServerSecrets {
            data_key: stored.data_key,
            authority: state.ca().cloned().unwrap_or(stored.authority),
            genesis: None,
        })
    }

    fn add_swarm(&self, state: &State, draft: &mut Draft, files: &mut Files) -> Result {
        if swarm::summary(state)?.locked {
            let why = "The Swarm is not included, because it is autolocked.";
            draft.manifest.omitted.push(why.to_owned());
            return Ok(());
        }
        let digest = state.find(COPY)?.map(|snapshot| snapshot.digest);
        let stored = &self.context.swarm_snapshots;
        let sealed = stored.get(digest.as_deref().unwrap_or_default())?;
        if let Some((digest, sealed)) = digest.zip(sealed) {
            files.add_swarm(&self.context.key, &digest, sealed)?;
            draft.manifest.swarm = Some(digest);
        } else if state.find(CLUSTER)?.is_some() {
            // A backup without the Swarm must not become the newest one, nor let a complete one expire.
            return Err(refused(
                "the leader does not have the newest snapshot of the Swarm: check the Swarm with `swarmer status`",
            ));
        }
        Ok(())
    }

    async fn add_deploys(&self, state: &State, draft: &mut Draft, files: &mut Files) -> Result {
        let context = self.context;
        let stored = StoredCopies::of_deploys(context.disk.clone(), context.key.clone());
        let all: Vec<_> = histories(state).collect();
        for (stack, history) in all {
            let mut lost = Vec::new();
            for deploy in &history.deploys {
                // This fetches the definition from another server if necessary.
                let is_readable = context.deploys.content(deploy).await.is_ok();
                match stored.get(&deploy.content)?.filter(|_| is_readable) {
                    Some(sealed) => files.add_deploy(&context.key, &deploy.content, sealed)?,
                    None => lost.push(deploy.number.to_string()),
                }
            }
            if !lost.is_empty() {
                draft.manifest.omitted.push(format!(
                    "No reachable server has these deploys of stack {stack}, so a rollback to them is not possible: {}.",
                    lost.join(", ")
                ));
            }
        }
        Ok(())
    }

    /// Returns `None` if there are no images to store.
    async fn stage_images(&self, state: &State, draft: &mut Draft) -> Result<Option<Exported>> {
        let Some(images) = &self.context.images else {
            if state.internal_under(PREFIX).next().is_some() {
                let why = "The images are not included, because the leader has no registry.";
                draft.gaps.push(why.to_owned());
            }
            return Ok(None);
        };
        let directory = images.export_directory().join(IMAGES);
        let exported = images.export_images(state, &directory).await?;
        if exported.missing > 0 {
            draft.gaps.push(format!(
                "{} layers or manifests of images are not included: {}.",
                exported.missing, exported.cause
            ));
        }
        Ok(Some(exported).filter(|exported| exported.files > 0))
    }
}
