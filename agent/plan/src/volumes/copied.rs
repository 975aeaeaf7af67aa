//! Describes the directory that has taken a pinned volume's place, as after Docker's data was copied to a larger disk.
//!
//! Such a copy may be stale or torn, so only an operator can accept it (safety.md, V1).

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use swarmer_core::model::{ClusterStatus, Fact, UnixMillis, duration, size};

use super::Summary;

/// The node's copied directories, by volume.
pub const COPIED_VOLUMES: Fact<BTreeMap<String, CopiedDirectory>> = Fact::json("copied_volumes");

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopiedDirectory {
    /// The mark of the directory that was copied, and the [`super::BackupCounter`] that was copied with it.
    pub mark: u64,
    pub backup_counter: u64,
    /// `None` while the node is still reading the directory.
    pub bytes: Option<u64>,
    /// `None`: the directory has no files.
    pub newest_write: Option<UnixMillis>,
    /// A task has started on the directory before the node stopped it, and may have written to it.
    pub was_used: bool,
    /// Why the directory cannot be read to its end.
    pub error: Option<String>,
}

impl CopiedDirectory {
    /// The copy that the owner of a blocked volume reports.
    pub fn of(status: &ClusterStatus, volume: &Summary) -> Option<Self> {
        volume.blocked.as_ref()?;
        let owner = status
            .members
            .iter()
            .find(|member| Some(member.id) == volume.node)?;
        owner.fact(COPIED_VOLUMES)?.remove(&volume.name)
    }

    /// Whether the volume's newest backup has data that the copy lacks.
    pub fn is_outdated(&self, volume: &Summary) -> bool {
        let is_empty = self.bytes.is_some() && self.newest_write.is_none();
        let is_older = |expected: super::BackupCounter| {
            self.mark != expected.mark || self.backup_counter < expected.number
        };
        volume.backup_counter.is_some_and(is_older) || is_empty && volume.bytes > Some(0)
    }

    /// Compares the copy with the volume's newest backup, in sentences.
    pub fn describe(&self, volume: &Summary, now: UnixMillis) -> String {
        let name = &volume.name;
        let ago = |time: UnixMillis| duration::ago(now - time);
        let mut text = match (self.bytes, self.newest_write) {
            _ if let Some(error) = &self.error => {
                format!("The copy of {name} cannot be read: {error}.")
            }
            (None, _) => format!("The copy of {name} is still being read."),
            (Some(_), None) => format!("The copy of {name} has no files."),
            (Some(bytes), Some(time)) => format!(
                "The copy of {name} has {}, and its newest write was {}.",
                size(bytes),
                ago(time)
            ),
        };
        if let Some(backup) = &volume.newest {
            let bytes = volume.bytes.map(|bytes| format!(" of {}", size(bytes)));
            let bytes = bytes.unwrap_or_default();
            text = format!(
                "{text} The newest backup{bytes} was made {}.",
                ago(backup.time)
            );
        }
        if self.is_outdated(volume) {
            text.push_str(" The copy is older than that backup, or incomplete.");
        }
        if self.was_used {
            text.push_str(" A task has run on the copy for a moment.");
        }
        text
    }
}
