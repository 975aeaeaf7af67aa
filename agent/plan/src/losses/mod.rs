//! Decides what a recovery has lost, and when a recovered server may store content without a second replica.
//!
//! The replicated state names every image, backup and deploy, but their content is acknowledged on only two servers.
//! After a recovery, the state can therefore name content that no remaining server has.

mod progress;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use progress::{AFTER_RECOVERY, AfterRecovery};

use swarmer_core::model::NodeId;

use super::deploys::History;
use super::registry::{Digest, Repository};
use super::volumes::{Backup, BackupStates, Volumes};

/// What needs an operator's decision: the JSON of `/v1/swarmer/recovery/losses`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Losses {
    pub volumes: Vec<LostVolume>,
    /// As `REPOSITORY:TAG`, or `REPOSITORY@DIGEST` for an image without a tag.
    pub images: Vec<String>,
    /// The numbers of the deploys whose stack definition is lost, by stack.
    pub deploys: BTreeMap<String, Vec<u64>>,
    /// False while the servers are still checking which images and backups they have.
    pub is_final: bool,
}

/// A pinned volume whose node is no longer in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostVolume {
    pub name: String,
    pub node: String,
    /// The newest backup that is complete for all volumes of the group.
    pub backup: Option<Backup>,
    /// False until the backups have been checked. `backup` may still turn out to be incomplete.
    pub is_checked: bool,
    /// The member that has a complete replica, which may be outdated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<String>,
}

pub struct LossesInput<'a> {
    pub members: &'a BTreeSet<NodeId>,
    /// `None` if the cluster was never recovered.
    pub progress: Option<&'a AfterRecovery>,
    pub volumes: &'a Volumes,
    pub backups: &'a BackupStates,
    pub histories: &'a BTreeMap<String, History>,
    /// The result of [`lost_images`], or `None` if a server that may have missing content does not answer.
    pub images: Option<Vec<String>>,
}

pub fn losses(input: LossesInput<'_>) -> Losses {
    let volumes = input.volumes.volumes.iter().filter_map(|(name, volume)| {
        let owner = volume.owner.as_ref()?;
        let incomplete = input.backups.incomplete_in_group(name, input.volumes);
        let mut backups = volume.backups.iter();
        (!input.members.contains(&owner.node)).then(|| LostVolume {
            name: name.clone(),
            node: owner.name.clone(),
            backup: backups
                .rfind(|backup| !incomplete.contains(&backup.time))
                .cloned(),
            replica: volume.active_pair().and_then(|pair| {
                let is_usable =
                    input.members.contains(&pair.standby.node) && pair.is_usable(&pair.standby);
                is_usable.then(|| pair.standby.name.clone())
            }),
            is_checked: input
                .progress
                .is_none_or(|progress| progress.has_checked(name, input.volumes)),
        })
    });
    let volumes: Vec<LostVolume> = volumes.collect();
    let deploys = input.histories.iter().filter_map(|(stack, history)| {
        let lost = history
            .deploys
            .iter()
            .filter(|deploy| deploy.kept.is_disjoint(input.members));
        let numbers: Vec<u64> = lost.map(|deploy| deploy.number).collect();
        (history.removed.is_none() && !numbers.is_empty()).then(|| (stack.clone(), numbers))
    });
    Losses {
        is_final: input.images.is_some() && volumes.iter().all(|volume| volume.is_checked),
        volumes,
        deploys: deploys.collect(),
        images: input.images.unwrap_or_default(),
    }
}

/// Names the images that need any of the `lost` content, directly or through one of their platforms' manifests.
pub fn lost_images(
    repositories: &BTreeMap<String, Repository>,
    lost: &BTreeSet<Digest>,
) -> Vec<String> {
    let mut names = Vec::new();
    for (name, repository) in repositories {
        let mut broken = BTreeSet::new();
        loop {
            let is_broken = |digest: &Digest| lost.contains(digest) || broken.contains(digest);
            let manifests = repository.manifests.iter();
            let found = manifests
                .filter(|(digest, record)| is_broken(digest) || record.needs.iter().any(is_broken));
            let found: BTreeSet<Digest> = found.map(|(digest, _)| digest.clone()).collect();
            if found == broken {
                break;
            }
            broken = found;
        }
        let images = repository.images(name).into_iter();
        names.extend(
            images
                .filter(|image| broken.contains(&image.digest))
                .map(|image| match image.tag {
                    Some(tag) => format!("{name}:{tag}"),
                    None => format!("{name}@{}", image.digest),
                }),
        );
    }
    names
}

/// Whether restic can open a repository that has these files. The names are relative to the repository.
pub fn can_be_opened(files: &BTreeSet<String>) -> bool {
    files.contains("config") && files.iter().any(|name| name.starts_with("keys/"))
}

#[cfg(test)]
mod tests;
