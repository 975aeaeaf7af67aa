//! `swarmer backup verify`: reads all data of the repository, and validates the newest backup as a restore would.

use swarmer_core::model::size;
use swarmer_plan::offsite::backups;
use swarmer_runtime::task::{Chain, clock};

use super::job::Job;
use super::volume_backups::VolumeBackups;
use crate::volumes::error::{Result, refused};

impl Job<'_> {
    /// Returns sentences that describe what was checked.
    pub(super) async fn verify(&self) -> Result<Vec<String>> {
        self.begin().await?;
        let (repository, staging) = (&self.repository, self.context.staging());
        let snapshots = repository.restic.check_owner(self.me).await?;
        self.record_backups(&snapshots).await?;
        if let Some(damage) = self.check_all().await? {
            return Err(refused(format!(
                "the repository is damaged: {damage}. `swarmer backup now` tries to repair it"
            )));
        }
        let none = || refused("the repository has no backup yet: run `swarmer backup now`");
        let newest = backups(&snapshots).pop().ok_or_else(none)?;
        let contents = repository.download(&newest, &staging).await?;
        let caches = staging.join("volumes");
        let volumes = Box::pin(VolumeBackups::choose(repository, &contents, &caches)).await?;
        if let Some((name, error)) = volumes.unreadable.first_key_value() {
            let why = Chain(error);
            return Err(refused(format!("volume {name} cannot be restored: {why}")));
        }
        let manifest = contents.manifest;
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
        for (name, volume) in &volumes.parts {
            // `restic check` has read the snapshots in the off-site repository.
            let place = match volume.external {
                Some(_) => ", in its own repository (only the index was checked)",
                None => "",
            };
            let (bytes, time) = (size(volume.bytes), clock::utc(volume.time));
            lines.push(format!("  volume {name}: {bytes}, from {time} UTC{place}"));
        }
        lines.extend(manifest.omitted);
        lines.extend(volumes.warnings);
        Ok(lines)
    }
}
