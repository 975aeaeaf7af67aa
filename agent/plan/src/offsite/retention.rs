//! Decides which snapshots of the off-site repository are deleted. The policy is the same as for volumes.

use super::manifest::FORMAT;
use super::snapshots::{OffsiteBackup, Snapshot, backups};
use crate::volumes::{Backup, Retention, kept};

fn kept_ids<'a>(
    backups: impl Iterator<Item = &'a OffsiteBackup>,
    retention: Retention,
    short: bool,
) -> Vec<String> {
    let plain = backups.map(|backup| Backup {
        time: backup.time,
        snapshot: backup.snapshot.clone(),
        paused: 0,
        asked: backup.requested,
        before_deploy: false,
        skipped_command: false,
    });
    let staying = kept(&plain.collect::<Vec<_>>(), retention, short).into_iter();
    staying.map(|backup| backup.snapshot).collect()
}

/// Returns the IDs of the expired backups, and of the snapshots of images and volumes that no remaining backup uses.
/// A backup never displaces one that restores more. Backups of a newer format and the snapshots of other programs
/// stay. `short` means that the repository's disk is nearly full.
pub fn expired(snapshots: &[Snapshot], retention: Retention, short: bool) -> Vec<String> {
    let all = backups(snapshots);
    let known = || all.iter().filter(|backup| backup.format <= FORMAT);
    let classes: [fn(&&OffsiteBackup) -> bool; 3] =
        [|_| true, |one| one.complete, |one| one.is_whole()];
    let kept_of = |class| kept_ids(known().filter(class), retention, short);
    let ids = Vec::from_iter(classes.into_iter().flat_map(kept_of));
    let stays = |backup: &&OffsiteBackup| backup.format > FORMAT || ids.contains(&backup.snapshot);
    let (staying, going): (Vec<_>, Vec<_>) = all.iter().partition(stays);
    let is_used = |snapshot: &Snapshot| {
        let mut used = staying.iter().flat_map(|backup| &backup.uses);
        used.any(|id| snapshot.has_id(id))
    };
    let parts = snapshots
        .iter()
        .filter(|snapshot| snapshot.is_part() && !is_used(snapshot));
    let going = going.iter().map(|backup| backup.snapshot.clone());
    going.chain(parts.map(|part| part.id.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each text has an ID, a host name and tags.
    fn expired_of(texts: &[&str]) -> Vec<String> {
        let snapshot = |text: &&str| {
            let mut words = text.split(' ').map(str::to_owned);
            Snapshot {
                id: words.next().unwrap(),
                hostname: words.next().unwrap(),
                tags: words.collect(),
                ..Snapshot::default()
            }
        };
        expired(
            &texts.iter().map(snapshot).collect::<Vec<_>>(),
            Retention::default(),
            true,
        )
    }

    #[test]
    fn a_part_is_deleted_with_the_last_backup_that_uses_it() {
        let found = expired_of(&[
            "c2 swarmer-cluster swarmer-cluster format=1 time=2 uses=shared uses=i2",
            "c1 swarmer-cluster swarmer-cluster format=1 time=1 uses=shared uses=i1 uses=old",
            "i1 swarmer-cluster swarmer-images",
            "i2-in-full swarmer-cluster swarmer-images",
            "shared swarmer",
            "old swarmer",
            "interrupted swarmer",
            "claim swarmer-owner swarmer-owner",
            "foreign laptop",
        ]);
        assert_eq!(found, ["c1", "i1", "old", "interrupted"]);
    }

    #[test]
    fn a_backup_with_gaps_does_not_displace_a_whole_one() {
        let found = expired_of(&[
            "c1 swarmer-cluster swarmer-cluster format=1 time=1 uses=v1",
            "c2 swarmer-cluster swarmer-cluster format=1 time=2 gaps",
            "c3 swarmer-cluster swarmer-cluster format=1 time=3 gaps",
            "c4 swarmer-cluster swarmer-cluster format=1 time=4 uses=lost",
            "v1 swarmer",
        ]);
        assert_eq!(found, ["c2"]);
    }

    #[test]
    fn the_last_complete_backup_and_newer_formats_stay() {
        let found = expired_of(&[
            "c0 swarmer-cluster swarmer-cluster format=2 time=0 uses=v0",
            "c1 swarmer-cluster swarmer-cluster format=1 time=1 uses=v1",
            "c2 swarmer-cluster swarmer-cluster format=1 time=2 uses=lost",
            "c3 swarmer-cluster swarmer-cluster format=1 time=3 uses=lost",
            "v0 swarmer",
            "v1 swarmer",
        ]);
        assert_eq!(found, ["c2"]);
    }
}
