//! `manifest.json`, which describes one off-site backup.

use std::collections::BTreeMap;

use semver::Version;
use serde::{Deserialize, Serialize};
use swarmer_core::model::{ClusterId, UnixMillis};
use swarmer_core::state::epoch::Epoch;

/// The version of the manifest, the files and the tags of a backup.
pub const FORMAT: u32 = 1;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    /// The version of Swarmer that made the backup.
    pub version: String,
    /// When the state was read.
    pub time: UnixMillis,
    pub cluster: ClusterId,
    pub epoch: Epoch,
    pub stack: String,
    pub dc: String,
    pub expect: u32,
    /// The files of the cluster snapshot, by their paths below `cluster/`.
    pub files: BTreeMap<String, FileSum>,
    /// The digest of the Swarm snapshot.
    pub swarm: Option<String>,
    pub images: Option<ImagesPart>,
    pub volumes: BTreeMap<String, VolumePart>,
    /// Sentences that explain what the backup lacks.
    pub omitted: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSum {
    pub sha256: String,
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImagesPart {
    pub snapshot: String,
    pub bytes: u64,
    pub blobs: u64,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumePart {
    /// The time of the volume's backup. It is the same for all volumes of a group.
    pub time: UnixMillis,
    pub snapshot: String,
    pub bytes: u64,
    /// If the volume has its own repository, the snapshot is there, and this is restic's environment for it.
    pub external: Option<BTreeMap<String, String>>,
}

fn release(version: &str) -> Option<(u64, u64)> {
    let version = Version::parse(version).ok()?;
    Some((version.major, version.minor))
}

impl Manifest {
    /// The IDs of the other snapshots in the off-site repository that belong to this backup.
    pub fn uses(&self) -> impl Iterator<Item = &str> {
        let volumes = self
            .volumes
            .values()
            .filter(|volume| volume.external.is_none());
        let images = self.images.iter().map(|images| images.snapshot.as_str());
        images.chain(volumes.map(|volume| volume.snapshot.as_str()))
    }

    /// The size of everything that a restore writes.
    pub fn bytes(&self) -> u64 {
        let files = self.files.values().map(|file| file.bytes);
        let images = self.images.iter().map(|images| images.bytes);
        let volumes = self.volumes.values().map(|volume| volume.bytes);
        let all = files.chain(images).chain(volumes);
        all.fold(0, u64::saturating_add)
    }

    /// Whether a later release than `version` made the backup. Its state may have records that `version` misreads.
    pub fn is_newer_than(&self, version: &str) -> bool {
        self.format > FORMAT || release(&self.version) > release(version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT_1: &str = r#"{"format":1,"version":"0.3.1","time":5,"stack":"shop","dc":"prod","expect":3,
        "cluster":"00000000-0000-0000-0000-000000000001","epoch":{"number":0,"time":0,"id":0},
        "files":{"state.bin":{"sha256":"ab","bytes":1}},"swarm":"cd","omitted":[],
        "images":{"snapshot":"11","bytes":20,"blobs":3},
        "volumes":{"db":{"time":4,"snapshot":"22","bytes":300,"external":null},
                   "files":{"time":4,"snapshot":"33","bytes":4000,"external":{"RESTIC_PASSWORD":"p"}}}}"#;

    #[test]
    fn a_manifest_of_format_1_names_its_snapshots_and_its_size() {
        let manifest: Manifest = serde_json::from_str(FORMAT_1).unwrap();
        assert!(manifest.uses().eq(["11", "22"]));
        assert_eq!(manifest.bytes(), 4321);
    }

    #[test]
    fn only_a_later_release_or_format_is_newer() {
        let mut manifest: Manifest = serde_json::from_str(FORMAT_1).unwrap();
        let newer = ["0.2.9", "0.3.0", "0.10.0"].map(|version| manifest.is_newer_than(version));
        assert_eq!(newer, [true, false, false]);
        manifest.format += 1;
        assert!(manifest.is_newer_than("0.3.1"));
    }
}
