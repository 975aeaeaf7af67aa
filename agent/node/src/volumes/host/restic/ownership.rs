//! Checks and records the owner of a repository outside the cluster.

use std::fs;

use swarmer_core::model::UnixMillis;
use swarmer_plan::offsite::{Claim, OWNER_HOST, Owner, Ownership, Snapshot, backups, ownership};

use super::Restic;
use crate::volumes::error::{Result, VolumeError, refused};

const FILE: &str = "owner.txt";
/// 2000-01-01. With this date, `restic restore latest` never picks a claim.
const CLAIM_TIME: UnixMillis = UnixMillis(946_684_800_000);

fn foreign(owner: Owner, me: Owner) -> VolumeError {
    VolumeError::TakenOver(if owner.cluster == me.cluster {
        format!(
            "a recovery or restore of this cluster (epoch {})",
            owner.epoch.number
        )
    } else {
        format!("another cluster ({})", owner.cluster)
    })
}

impl Restic<'_> {
    /// Fails unless the cluster `me` may write to the repository. Returns the repository's snapshots.
    pub(crate) async fn check_owner(&self, me: Owner) -> Result<Vec<Snapshot>> {
        let snapshots = self.snapshots().await?;
        match ownership(&snapshots, me) {
            Ownership::Foreign(owner) => Err(foreign(owner, me)),
            _ => Ok(snapshots),
        }
    }

    /// Like [`Self::check_owner`], and records `me` as the owner if it is not yet.
    pub(crate) async fn claim(&self, me: Owner) -> Result<Vec<Snapshot>> {
        let snapshots = self.check_owner(me).await?;
        if ownership(&snapshots, me) == Ownership::Owned {
            return Ok(snapshots);
        }
        self.write_claim(&snapshots, me).await
    }

    /// Makes `me` the owner, whoever owns the repository now. The former owner's locks are removed.
    pub(crate) async fn take_over(&self, me: Owner) -> Result {
        let snapshots = self.snapshots().await?;
        if ownership(&snapshots, me) != Ownership::Owned {
            self.ask(&["unlock", "--remove-all"]).await?;
            self.write_claim(&snapshots, me).await?;
        }
        Ok(())
    }

    /// Reads the snapshots again afterwards, because another cluster may have written a claim at the same time.
    pub(crate) async fn write_claim(
        &self,
        snapshots: &[Snapshot],
        me: Owner,
    ) -> Result<Vec<Snapshot>> {
        let text = format!("This repository belongs to Swarmer {me}.\n");
        let file = self.directory.path(FILE);
        fs::write(&file, text)?;
        let tags = Claim::next(snapshots, me).tags();
        self.store(&file, OWNER_HOST, CLAIM_TIME, &tags, false)
            .await?;
        self.check_owner(me).await
    }

    /// A claim that has lost its content would make every later `restic check` fail.
    pub(super) async fn replace_damaged_claims(&self) -> Result {
        let snapshots = self.snapshots().await?;
        let mut damaged = Vec::new();
        for claim in snapshots
            .iter()
            .filter(|snapshot| snapshot.hostname == OWNER_HOST)
        {
            if !self.is_complete(&claim.id).await? {
                damaged.push(claim.id.clone());
            }
        }
        if let Some(newest) = Claim::newest(&snapshots)
            && !damaged.is_empty()
        {
            self.write_claim(&snapshots, newest.owner).await?;
        }
        self.forget(&damaged).await
    }

    /// Like [`Self::check_owner`] for the repository of a volume. The cluster's own repositories have no owner.
    pub(super) async fn check_volume_owner(&self) -> Result<Vec<Snapshot>> {
        match self.cluster {
            Some(me) => only_of_volume(self.check_owner(me).await?),
            None => self.snapshots().await,
        }
    }

    /// Like [`Self::check_volume_owner`], but runs no command for the cluster's own repositories.
    pub(super) async fn require_ownership(&self) -> Result {
        if self.cluster.is_some() {
            self.check_volume_owner().await?;
        }
        Ok(())
    }

    pub(super) async fn claim_for_volume(&self) -> Result {
        if let Some(me) = self.cluster {
            self.claim(me).await?;
        }
        Ok(())
    }

    pub(super) async fn take_over_for_volume(&self) -> Result {
        if let Some(me) = self.cluster {
            only_of_volume(self.snapshots().await?)?;
            self.take_over(me).await?;
        }
        Ok(())
    }
}

/// Refuses an off-site repository, in which a volume's retention would delete the snapshots of other volumes.
pub(super) fn only_of_volume(snapshots: Vec<Snapshot>) -> Result<Vec<Snapshot>> {
    if backups(&snapshots).is_empty() {
        Ok(snapshots)
    } else {
        Err(refused(
            "the repository holds the off-site backup of a whole cluster: choose another address for the volume",
        ))
    }
}
