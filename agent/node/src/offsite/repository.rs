//! Reads the off-site repository. This needs no agent, so `swarmer restore` uses it on a fresh machine.

use std::path::{Path, PathBuf};

use swarmer_plan::offsite::{
    Claim, FORMAT, ImagesPart, Manifest, OffsiteBackup, Owner, Purpose, Snapshot, VolumePart,
    advice, backups, normal_key, restorable,
};
use swarmer_plan::registry::Digest;
use swarmer_runtime::task::Chain;

use super::cluster_files::{self, Contents, DIRECTORY, MANIFEST};
use crate::registry::checked_blobs;
use crate::volumes::error::{Result, VolumeError, refused};
use crate::volumes::record::{ADDRESS, Environment, KEY_HINT, PASSWORD};
use crate::volumes::{Restic, blocking};

/// The only directory of a snapshot of the images.
pub(super) const IMAGES: &str = "images";

/// A restic repository outside the cluster. Only [`Self::take_over`] writes to it.
pub struct Repository {
    pub(super) restic: Restic<'static>,
    environment: Environment,
}

impl Repository {
    pub(super) fn new(environment: Environment, work: &Path) -> Result<Self> {
        Ok(Self {
            restic: Restic::external(work, environment.clone())?,
            environment,
        })
    }

    /// Opens an existing off-site repository. `work` is a private directory for restic's cache and temporary files.
    pub async fn open(
        address: &str,
        mut environment: Environment,
        key: &str,
        work: &Path,
    ) -> Result<Self> {
        environment.insert(ADDRESS.to_owned(), address.to_owned());
        environment.insert(PASSWORD.to_owned(), normal_key(key));
        let repository = Self::new(environment, work)?;
        let opened = repository.restic.fast_key().await;
        let (id, _) = opened.map_err(|error| repository.explain(Purpose::Restore, error))?;
        let mut environment = repository.environment;
        environment.insert(KEY_HINT.to_owned(), id);
        Self::new(environment, work)
    }

    /// Adds the likely mistake and the next step to an error from opening the repository.
    pub(super) fn explain(&self, purpose: Purpose, error: VolumeError) -> VolumeError {
        let why = Chain(&error).to_string();
        let address = self.environment.get(ADDRESS).map_or("", String::as_str);
        match advice(purpose, address, &self.environment, &why) {
            Some(advice) => refused(format!("{why}. {advice}")),
            None => error,
        }
    }

    /// Opens a repository whose address and password are in `environment`.
    pub async fn open_external(environment: Environment, work: &Path) -> Result<Self> {
        let repository = Self::new(environment, work)?;
        repository.restic.open_only().await?;
        Ok(repository)
    }

    /// restic's environment, with the address and the password.
    pub fn environment(&self) -> &Environment {
        &self.environment
    }

    /// Returns the backups of the cluster, the oldest first.
    pub async fn backups(&self) -> Result<Vec<OffsiteBackup>> {
        Ok(backups(&self.restic.snapshots().await?))
    }

    /// Returns the snapshots from which the volume of an external `part` may be restored, the oldest first.
    pub async fn volume_snapshots(&self, part: &VolumePart) -> Result<Vec<Snapshot>> {
        Ok(restorable(self.restic.snapshots().await?, &part.snapshot))
    }

    pub async fn owner(&self) -> Result<Option<Owner>> {
        let snapshots = self.restic.snapshots().await?;
        Ok(Claim::newest(&snapshots).map(|claim| claim.owner))
    }

    /// Makes `owner` the repository's owner, so that the former owner stops writing to it.
    pub async fn take_over(&self, owner: Owner) -> Result {
        self.restic.take_over(owner).await
    }

    /// Whether the repository's index has all data of the snapshot.
    pub async fn is_complete(&self, snapshot: &str) -> Result<bool> {
        self.restic.is_complete(snapshot).await
    }

    /// Reads and authenticates all data of a snapshot.
    pub async fn read_all(&self, snapshot: &str) -> Result {
        self.restic.read_all(snapshot).await
    }

    /// Replaces the directory `into` with the content of a snapshot. Fails before the disk is full.
    pub async fn extract(&self, snapshot: &str, into: &Path) -> Result {
        self.restic
            .restore(snapshot, std::path::absolute(into)?)
            .await
    }

    /// Reads a manifest without validating its backup.
    pub(super) async fn manifest(&self, backup: &OffsiteBackup) -> Result<Manifest> {
        let path = format!("/{DIRECTORY}/{MANIFEST}");
        let text = self.restic.dump(&backup.snapshot, &path).await?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Downloads the cluster snapshot of a backup into `into`, and validates it.
    pub async fn download(&self, backup: &OffsiteBackup, into: &Path) -> Result<Contents> {
        if backup.format > FORMAT {
            return Err(refused(format!(
                "the backup has format {}, and this version of Swarmer reads format {FORMAT}: install a newer version",
                backup.format
            )));
        }
        if !backup.complete {
            return Err(refused(
                "the backup is incomplete: a snapshot of its images or volumes is missing from the repository",
            ));
        }
        self.extract(&backup.snapshot, into).await?;
        let directory = into.join(DIRECTORY);
        blocking(move || cluster_files::validate(directory)).await
    }

    /// Downloads the images into `into`, and returns their blobs, each of which matches its digest.
    pub async fn download_images(
        &self,
        images: &ImagesPart,
        into: &Path,
    ) -> Result<Vec<(Digest, PathBuf)>> {
        self.extract(&images.snapshot, into).await?;
        let layout = into.join(IMAGES);
        let blobs = blocking(move || Ok(checked_blobs(&layout)?)).await?;
        if blobs.len() as u64 != images.blobs {
            return Err(refused(format!(
                "the backup is incomplete: it has {} of {} image blobs",
                blobs.len(),
                images.blobs
            )));
        }
        Ok(blobs)
    }
}
