//! Reads the list of backups from the snapshots of a repository. The repository is the only authority on which
//! backups exist, so a restored cluster knows the backups that are newer than its own state.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use swarmer_core::model::UnixMillis;

use super::manifest::Manifest;

/// The host name in the snapshots of volumes.
pub const VOLUME_HOST: &str = "swarmer";
/// The host name in the snapshots of the cluster's state and images.
pub const CLUSTER_HOST: &str = "swarmer-cluster";
pub const IMAGES_TAG: &str = "swarmer-images";
const CLUSTER_TAG: &str = "swarmer-cluster";
const REQUESTED_TAG: &str = "requested";
const GAPS_TAG: &str = "gaps";

/// An entry of `restic snapshots --json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    pub id: String,
    /// In the format of RFC 3339.
    pub time: String,
    pub hostname: String,
    pub paths: Vec<String>,
    pub tags: Vec<String>,
    /// The ID in the repository from which `restic copy` took this snapshot.
    pub original: String,
}

impl Snapshot {
    /// The values of the tags that have the form `name=VALUE`.
    pub(super) fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let tags = self.tags.iter();
        tags.filter_map(move |tag| tag.strip_prefix(name)?.strip_prefix('='))
    }

    pub(super) fn value<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.values(name).next()?.parse().ok()
    }

    /// The snapshot's time in Unix seconds.
    pub fn unix_seconds(&self) -> Option<u64> {
        let time: Timestamp = self.time.parse().ok()?;
        u64::try_from(time.as_second()).ok()
    }

    /// restic 0.14 reports only the first eight digits of a new snapshot's ID.
    pub fn has_id(&self, id: &str) -> bool {
        !id.is_empty() && self.id.starts_with(id)
    }

    fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|candidate| candidate == tag)
    }

    /// Whether this snapshot is useless unless a cluster snapshot names it.
    pub(super) fn is_part(&self) -> bool {
        self.hostname == VOLUME_HOST || self.hostname == CLUSTER_HOST && self.has_tag(IMAGES_TAG)
    }
}

/// One backup of the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OffsiteBackup {
    pub time: UnixMillis,
    /// The ID of the cluster snapshot.
    pub snapshot: String,
    pub format: u32,
    /// The size of everything that a restore writes.
    pub bytes: u64,
    pub requested: bool,
    /// The IDs of the snapshots of images and volumes. They are not stored in the cluster's state.
    #[serde(skip)]
    pub uses: Vec<String>,
    /// Whether all snapshots that the backup uses exist.
    pub complete: bool,
    /// Whether a failure has left something out. The rest of the backup can be restored.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_gaps: bool,
}

impl OffsiteBackup {
    /// Whether a restore brings back everything that the backup should have.
    pub fn is_whole(&self) -> bool {
        self.complete && !self.has_gaps
    }
}

/// The tags of a cluster snapshot. Listing and retention need only these, so they download no manifest.
pub fn cluster_tags(manifest: &Manifest, requested: bool, has_gaps: bool) -> Vec<String> {
    let mut tags = vec![
        CLUSTER_TAG.to_owned(),
        format!("format={}", manifest.format),
        format!("time={}", manifest.time),
        format!("bytes={}", manifest.bytes()),
    ];
    // Whole IDs would make the table of `restic snapshots` unreadable.
    tags.extend(manifest.uses().map(|id| format!("uses={id:.12}")));
    tags.extend(requested.then(|| REQUESTED_TAG.to_owned()));
    tags.extend(has_gaps.then(|| GAPS_TAG.to_owned()));
    tags
}

/// Returns the backups, the oldest first.
pub fn backups(snapshots: &[Snapshot]) -> Vec<OffsiteBackup> {
    let exists = |id: &str| snapshots.iter().any(|snapshot| snapshot.has_id(id));
    let backup = |snapshot: &Snapshot| OffsiteBackup {
        time: snapshot.value("time").unwrap_or(UnixMillis::ZERO),
        snapshot: snapshot.id.clone(),
        format: snapshot.value("format").unwrap_or(u32::MAX),
        bytes: snapshot.value("bytes").unwrap_or(0),
        requested: snapshot.has_tag(REQUESTED_TAG),
        uses: snapshot.values("uses").map(str::to_owned).collect(),
        complete: snapshot.values("uses").all(exists),
        has_gaps: snapshot.has_tag(GAPS_TAG),
    };
    let of_cluster = snapshots
        .iter()
        .filter(|snapshot| snapshot.has_tag(CLUSTER_TAG));
    let mut backups: Vec<OffsiteBackup> = of_cluster.map(backup).collect();
    backups.sort_by_key(|backup| backup.time);
    backups
}

/// Finds what `restic copy` has made of the snapshot `original` of a volume.
pub fn copy_of<'a>(snapshots: &'a [Snapshot], original: &str) -> Option<&'a Snapshot> {
    let mut all = snapshots.iter();
    all.find(|snapshot| !original.is_empty() && snapshot.original.starts_with(original))
}
