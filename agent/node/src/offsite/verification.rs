//! `swarmer backup verify`: reads all data of the repository, and validates the newest backup as a restore would.

use super::job::Job;
use super::repository::Repository;
use crate::volumes::error::{Result, refused};
use swarmer_core::model::size;
use swarmer_core::plan::offsite::{VolumePart, backups};
use swarmer_runtime::task::{Chain, clock};

impl Job<'_> {
    /// Returns sentences that describe what was checked.
    pub(super) async fn verify(&self) -> Result<Vec<String>> {
        self.begin().await?;
        let (repository, staging) = (&self.repository, self.context.staging());
        let snapshots = repository.restic.check_owner(self.me).await?;
        self.record_backups(&snapshots).await?;
        if let Some(damage) = self.check_all().await? {
            return Err(refused(format!(
                "the repository is damaged: {damage}. `swarmer backup now` repairs it"
            )));
        }
        let none = || refused("the repository has no backup yet: run `swarmer backup now`");
        let newest = backups(&snapshots).pop().ok_or_else(none)?;
        let manifest = repository.download(&newest, &staging).await?.manifest;
        let swarm = match manifest.swarm {
            Some(_) => "the Swarm, ",
            None => "",
        };
        let mut lines = vec![
            format!("All data in {} is readable.", self.setting.to.shown),
            format!(
                "The backup of {} UTC can be restored:",
                clock::utc(manifest.time)
            ),
            format!("  {swarm}the cluster's state, its CA and its deploys"),
        ];
        if let Some(images) = &manifest.images {
            repository.download_images(images, &staging).await?;
            lines.push(format!("  images: {}", size(images.bytes)));
        }
        for (name, volume) in &manifest.volumes {
            let place = self.verify_volume(volume).await.map_err(|error| {
                refused(format!(
                    "volume {name} cannot be restored: {}",
                    Chain(&error)
                ))
            })?;
            let (bytes, time) = (size(volume.bytes), clock::utc(volume.time));
            lines.push(format!("  volume {name}: {bytes}, from {time} UTC{place}"));
        }
        lines.extend(manifest.omitted);
        Ok(lines)
    }

    /// Returns a remark on where the volume is.
    async fn verify_volume(&self, volume: &VolumePart) -> Result<&'static str> {
        let Some(environment) = volume.external.clone() else {
            // `restic check` has read the snapshot, and the backup is only complete if the snapshot exists.
            return Ok("");
        };
        let own = Repository::open_external(environment, &self.context.staging()).await?;
        // That repository has its own retention, so the snapshot in the manifest may have expired.
        match own.volume_snapshots(volume).await?.last() {
            Some(newest) if own.is_complete(&newest.id).await? => {
                Ok(", in its own repository (only the index was checked)")
            }
            _ => Err(refused("its own repository has no complete newest backup")),
        }
    }
}
