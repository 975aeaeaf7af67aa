//! Chooses the volume backups that go into an off-site backup.

use std::collections::BTreeMap;

use swarmer_core::model::{UnixMillis, duration};

use super::manifest::VolumePart;
use super::snapshots::{CLUSTER_HOST, Snapshot, VOLUME_HOST, backups};
use crate::volumes::{
    Backup, BackupStates, Pins, Summary, Volume, VolumeJobKind, Volumes, backup_group,
};

/// Returns each volume's part of the newest backup that is complete for its whole group. If a group has no such
/// backup, each volume's own newest complete one is taken. A volume without any is left out.
pub fn newest_backups(all: &Volumes, states: &BackupStates) -> BTreeMap<String, Backup> {
    let complete = |name: &String| -> Vec<&Backup> {
        let Some(volume) = all.volumes.get(name) else {
            return Vec::new();
        };
        let incomplete = states.of(name, volume).health.incomplete;
        let newest_first = volume.backups.iter().rev();
        newest_first
            .filter(|backup| !incomplete.contains(&backup.time))
            .collect()
    };
    let summaries = all.summaries();
    let choose = |name: &String| {
        let group: Vec<_> = backup_group(name, &summaries)
            .iter()
            .map(complete)
            .collect();
        let is_common = |backup: &&&Backup| {
            let mut members = group.iter().filter(|backups| !backups.is_empty());
            members.all(|backups| backups.iter().any(|other| other.time == backup.time))
        };
        let own = complete(name);
        let chosen = own.iter().find(is_common).or(own.first())?;
        Some((name.clone(), (*chosen).clone()))
    };
    all.volumes.keys().filter_map(choose).collect()
}

/// The volumes that a backup takes from the previous one.
#[derive(Default)]
pub struct CarriedOver {
    pub parts: BTreeMap<String, VolumePart>,
    /// Sentences about the volumes that have failed, and about the rest of their groups.
    pub gaps: Vec<String>,
    /// Sentences about the volumes that have no backup in the cluster, as is normal just after a restore.
    pub omitted: Vec<String>,
}

/// Keeps the `previous` backup's parts for the `absent` volumes of a backup that is made at `now`. An absent volume has
/// the cause of its failure, or `None` if it has no backup in the cluster. After a failure, the volume's whole group
/// is carried over, so that its data matches.
pub fn carry_over(
    all: &Volumes,
    mut absent: BTreeMap<String, Option<String>>,
    mut previous: BTreeMap<String, VolumePart>,
    now: UnixMillis,
) -> CarriedOver {
    let summaries = all.summaries();
    let mut carried = CarriedOver::default();
    let mut failed = absent.clone();
    failed.retain(|name, why| why.is_some() && previous.contains_key(name));
    for cause in failed.keys() {
        for name in backup_group(cause, &summaries) {
            if previous.contains_key(&name) {
                let why = format!("it must match volume {cause}");
                absent.entry(name).or_insert(Some(why));
            }
        }
    }
    for (name, failure) in absent {
        let part = previous.remove(&name);
        let what = match &part {
            Some(part) => {
                let age = duration::age(now - part.time);
                format!("Volume {name} is included as it was {age} earlier")
            }
            None => format!("Volume {name} is not included"),
        };
        match failure {
            Some(why) => carried.gaps.push(format!("{what}: {why}.")),
            None => {
                let sentence = format!("{what}, because it has no backup in the cluster.");
                carried.omitted.push(sentence);
            }
        }
        carried.parts.extend(part.map(|part| (name, part)));
    }
    carried
}

/// Returns the snapshots of an external repository from which a volume may be restored, the oldest first. The
/// repository of a whole cluster has snapshots of other volumes, so only the `recorded` one is taken from it.
pub fn restorable(mut snapshots: Vec<Snapshot>, recorded: &str) -> Vec<Snapshot> {
    let is_shared = !backups(&snapshots).is_empty();
    snapshots.retain(|snapshot| {
        snapshot.hostname == VOLUME_HOST && (!is_shared || snapshot.has_id(recorded))
    });
    snapshots.sort_by(|left, other| left.time.cmp(&other.time));
    snapshots
}

/// Whether a repair may forget this snapshot if it is incomplete. A volume that waits for its restore has no other data.
pub fn repair_may_forget(snapshot: &Snapshot, all: &Volumes, pins: &Pins) -> bool {
    let volumes = all.volumes.iter();
    let mut awaited = volumes.filter_map(|(name, volume)| pins.awaited(name, volume));
    [CLUSTER_HOST, VOLUME_HOST].contains(&snapshot.hostname.as_str())
        && !awaited.any(|restore| snapshot.has_id(&restore.snapshot))
}

/// The progress of the fresh volume backups that `swarmer backup now` takes first.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Refresh {
    /// The volumes whose backup must be requested now.
    pub request: Vec<String>,
    /// The volumes that have a request or a running job.
    pub waiting: Vec<String>,
    /// The cause of each backup that has failed.
    pub failed: BTreeMap<String, String>,
}

/// Finds the scheduled volumes that have no backup from `since` or later.
pub fn refresh(all: &Volumes, pins: &Pins, since: UnixMillis) -> Refresh {
    let mut refresh = Refresh::default();
    for (name, volume) in &all.volumes {
        let is_fresh = volume
            .backups
            .last()
            .is_some_and(|backup| backup.time >= since);
        if is_fresh || !is_scheduled(name, volume, pins) {
            continue;
        }
        let failure = volume.failures.get(&VolumeJobKind::Backup);
        if volume.request.is_some() || volume.job.is_some() {
            refresh.waiting.push(name.clone());
        } else if let Some(failure) = failure.filter(|failure| failure.time >= since) {
            refresh.failed.insert(name.clone(), failure.why.clone());
        } else {
            refresh.request.push(name.clone());
        }
    }
    // The volumes of a stack are requested together, so that their backups show one moment.
    let stack_of = |name: &String| all.volumes.get(name)?.stack.as_ref();
    let has_job = |name: &&String| all.volumes.get(*name).is_some_and(|it| it.job.is_some());
    let busy = Vec::from_iter(refresh.waiting.iter().filter(has_job).filter_map(stack_of));
    let is_busy = |name: &mut String| stack_of(name).is_some_and(|stack| busy.contains(&stack));
    refresh
        .waiting
        .extend(refresh.request.extract_if(.., is_busy));
    refresh
}

/// The volumes whose existing backups are not good enough for a scheduled off-site backup, each with the cause. One
/// failure after a recent backup does not count.
pub fn outdated(all: &Volumes, pins: &Pins, now: UnixMillis) -> BTreeMap<String, String> {
    let scheduled = all
        .volumes
        .iter()
        .filter(|(name, volume)| is_scheduled(name, volume, pins));
    let causes = scheduled.filter_map(|(name, volume)| {
        let failure = volume.failures.get(&VolumeJobKind::Backup);
        let why = failure.map_or("its backup is overdue", |failure| &failure.why);
        let has_only_failed = failure.is_some() && volume.backups.is_empty();
        (has_only_failed || Summary::of(name, volume).is_overdue(now))
            .then(|| (name.clone(), why.to_owned()))
    });
    causes.collect()
}

/// A volume whose schedule is off is not paused, and one that waits for its restore has no data to back up.
fn is_scheduled(name: &str, volume: &Volume, pins: &Pins) -> bool {
    volume.schedule.every > 0 && volume.owner.is_some() && pins.awaited(name, volume).is_none()
}

/// Sentences about the volumes that [`refresh`] has skipped, and of which `included` has an older backup.
pub fn unscheduled(
    all: &Volumes,
    included: &BTreeMap<String, VolumePart>,
    now: UnixMillis,
) -> Vec<String> {
    let off = all
        .volumes
        .iter()
        .filter(|(_, volume)| volume.schedule.every == 0);
    let sentences = off.filter_map(|(name, _)| {
        let age = duration::age(now - included.get(name)?.time);
        Some(format!(
            "Volume {name} is included as it was {age} earlier, because its schedule is off. For its newest data, first run `swarmer volume backup {name}`."
        ))
    });
    sentences.collect()
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::NodeId;

    use super::*;
    use crate::volumes::{AwaitedRestore, Failure, Owner};

    fn volumes(rows: &[(&str, &str, &[u64])]) -> Volumes {
        let backup = |time: &u64| Backup {
            time: UnixMillis(*time),
            snapshot: time.to_string(),
            paused: 0,
            asked: false,
            before_deploy: false,
            skipped_command: false,
        };
        let mut all = Volumes::default();
        for (name, service, times) in rows {
            let volume = Volume {
                owner: Some(Owner {
                    node: NodeId::from(1),
                    name: "s1".to_owned(),
                    mark: 1,
                }),
                services: [(*service).to_owned()].into(),
                backups: times.iter().map(backup).collect(),
                ..Volume::default()
            };
            all.volumes.insert((*name).to_owned(), volume);
        }
        all
    }

    #[test]
    fn a_group_gets_its_newest_backup_that_is_complete_for_all_members() {
        let all = volumes(&[
            ("data", "db", &[1, 2, 3]),
            ("wal", "db", &[1, 2, 3]),
            ("new", "db", &[]),
            ("left", "web", &[4]),
            ("right", "web", &[5]),
        ]);
        let mut states = BackupStates::default();
        states.edit("wal", &all.volumes["wal"], |state| {
            state.health.incomplete.insert(UnixMillis(3));
        });
        let chosen = newest_backups(&all, &states);
        let times = chosen
            .iter()
            .map(|(name, backup)| (name.as_str(), backup.time));
        assert!(times.map(|(name, time)| (name, time.0)).eq([
            ("data", 2),
            ("left", 4),
            ("right", 5),
            ("wal", 2)
        ]));
    }

    #[test]
    fn a_volume_is_outdated_if_its_backup_is_overdue_or_has_never_succeeded() {
        let now = UnixMillis(36_000_000);
        let mut all = volumes(&[
            ("failed-once", "a", &[35_000_000]),
            ("never", "b", &[]),
            ("new", "c", &[]),
            ("off", "d", &[0]),
            ("old", "e", &[0]),
        ]);
        all.volumes.get_mut("off").unwrap().schedule.every = 0;
        for name in ["never", "new"] {
            all.volumes.get_mut(name).unwrap().since = now;
        }
        for name in ["failed-once", "never"] {
            let failure = Failure {
                time: now,
                why: "no space".into(),
            };
            let failures = &mut all.volumes.get_mut(name).unwrap().failures;
            failures.insert(VolumeJobKind::Backup, failure);
        }
        let expected = [("never", "no space"), ("old", "its backup is overdue")];
        let expected = expected.map(|(name, why)| (name.to_owned(), why.to_owned()));
        assert_eq!(outdated(&all, &Pins::default(), now), expected.into());
    }

    #[test]
    fn a_volume_without_a_schedule_is_named_with_the_age_of_its_backup() {
        let mut all = volumes(&[("books", "ledger", &[0]), ("data", "db", &[0])]);
        all.volumes.get_mut("books").unwrap().schedule.every = 0;
        let part = VolumePart {
            time: UnixMillis::ZERO,
            snapshot: String::new(),
            bytes: 0,
            external: None,
        };
        let included = all.volumes.keys().map(|name| (name.clone(), part.clone()));
        let sentences = unscheduled(&all, &included.collect(), UnixMillis(7_200_000));
        assert!(
            matches!(&sentences[..], [only] if only.contains("books is included as it was 2")),
            "{sentences:?}"
        );
    }

    fn snapshot(id: &str, host: &str) -> Snapshot {
        Snapshot {
            id: id.to_owned(),
            time: id.to_owned(),
            hostname: host.to_owned(),
            tags: vec![host.to_owned()],
            ..Snapshot::default()
        }
    }

    #[test]
    fn a_group_is_carried_over_with_its_failed_volume() {
        let all = volumes(&[
            ("data", "db", &[1]),
            ("wal", "db", &[1]),
            ("files", "web", &[1]),
        ]);
        let part = VolumePart {
            time: UnixMillis(1000),
            snapshot: String::new(),
            bytes: 0,
            external: None,
        };
        let older = |name: &str, why: &str| {
            format!("Volume {name} is included as it was 9 s earlier{why}.")
        };
        let cases = [
            (
                Some("no space"),
                vec!["data", "files", "wal"],
                vec!["data", "wal"],
                vec![
                    older("data", ": it must match volume wal"),
                    older("wal", ": no space"),
                ],
            ),
            (
                Some("no space"),
                vec!["data", "files"],
                vec![],
                vec!["Volume wal is not included: no space.".to_owned()],
            ),
            (
                None,
                vec!["data", "wal"],
                vec!["wal"],
                vec![older("wal", ", because it has no backup in the cluster")],
            ),
        ];
        for (failure, previous, kept, sentences) in cases {
            let absent = [("wal".to_owned(), failure.map(str::to_owned))].into();
            let previous = previous
                .into_iter()
                .map(|name| (name.to_owned(), part.clone()));
            let carried = carry_over(&all, absent, previous.collect(), UnixMillis(10_000));
            assert!(carried.parts.keys().eq(kept));
            assert_eq!(carried.gaps.is_empty(), failure.is_none());
            assert_eq!([carried.gaps, carried.omitted].concat(), sentences);
        }
    }

    #[test]
    fn only_the_recorded_snapshot_is_restored_from_the_repository_of_a_cluster() {
        let ids =
            |all| Vec::from_iter(restorable(all, "a").into_iter().map(|snapshot| snapshot.id));
        let mut all = vec![snapshot("b2", VOLUME_HOST), snapshot("a1", VOLUME_HOST)];
        assert_eq!(ids(all.clone()), ["a1", "b2"]);
        all.push(snapshot("c3", CLUSTER_HOST));
        assert_eq!(ids(all), ["a1"]);
    }

    #[test]
    fn a_repair_keeps_awaited_and_foreign_snapshots() {
        let all = volumes(&[("data", "db", &[])]);
        let mut pins = Pins::default();
        let awaited = AwaitedRestore {
            lost_mark: 1,
            snapshot: "a".to_owned(),
            ..AwaitedRestore::default()
        };
        pins.awaited.insert("data".to_owned(), awaited);
        let found = [("a1", VOLUME_HOST), ("b2", VOLUME_HOST), ("c3", "other")]
            .map(|(id, host)| repair_may_forget(&snapshot(id, host), &all, &pins));
        assert_eq!(found, [false, true, false]);
    }

    #[test]
    fn a_fresh_backup_is_requested_until_it_exists_or_has_failed() {
        let names = ["awaited", "busy", "failed", "failed earlier", "off", "old"];
        let mut rows: Vec<(&str, &str, &[u64])> = names.map(|name| (name, name, &[9][..])).into();
        rows.push(("fresh", "fresh", &[10]));
        let mut all = volumes(&rows);
        for (name, time) in [("failed", 10), ("failed earlier", 9)] {
            let why = "no space".to_owned();
            let failures = &mut all.volumes.get_mut(name).unwrap().failures;
            failures.insert(
                VolumeJobKind::Backup,
                Failure {
                    time: UnixMillis(time),
                    why,
                },
            );
        }
        all.volumes.get_mut("busy").unwrap().job = Some((VolumeJobKind::Move, 1));
        all.volumes.get_mut("off").unwrap().schedule.every = 0;
        let mut pins = Pins::default();
        let mut awaited = AwaitedRestore::default();
        awaited.lost_mark += 1;
        pins.awaited.insert("awaited".to_owned(), awaited);
        let found = refresh(&all, &pins, UnixMillis(10));
        assert_eq!(found.request, ["failed earlier", "old"]);
        assert_eq!(found.waiting, ["busy"]);
        assert!(found.failed.keys().eq(["failed"]));
        for name in ["busy", "old"] {
            all.volumes.get_mut(name).unwrap().stack = Some("shop".to_owned());
        }
        let found = refresh(&all, &pins, UnixMillis(10));
        assert_eq!(found.request, ["failed earlier"]);
        assert_eq!(found.waiting, ["busy", "old"]);
    }
}
