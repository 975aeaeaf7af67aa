//! Chooses the volume backups that go into an off-site backup.

use std::collections::BTreeMap;

use crate::plan::volumes::{Backup, BackupStates, Kind, Pins, Volumes, backup_group};

/// Returns each volume's part of the newest backup that is complete for its whole group. If a group has no such
/// backup, each volume's own newest complete one is taken. A volume without any is left out.
#[must_use]
pub fn newest_backups(all: &Volumes, states: &BackupStates) -> BTreeMap<String, Backup> {
    let complete = |name: &String| -> Vec<&Backup> {
        let Some(volume) = all.volumes.get(name) else {
            return Vec::new();
        };
        let incomplete = states.of(name, volume).health.incomplete;
        let newest_first = volume.copies.iter().rev();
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

/// Finds the volumes that have no backup from `since` or later. A volume whose schedule is off is not paused,
/// and one that waits for its restore has no data to back up.
#[must_use]
pub fn refresh(all: &Volumes, pins: &Pins, since: u64) -> Refresh {
    let mut refresh = Refresh::default();
    for (name, volume) in &all.volumes {
        let is_fresh = volume.copies.last().is_some_and(|one| one.time >= since);
        let has_data = volume.home.is_some() && pins.awaited(name, volume).is_none();
        if is_fresh || volume.schedule.every == 0 || !has_data {
            continue;
        }
        let failure = volume.failures.get(&Kind::Backup);
        if volume.wish.is_some() || volume.job.is_some() {
            refresh.waiting.push(name.clone());
        } else if let Some(failure) = failure.filter(|failure| failure.time >= since) {
            refresh.failed.insert(name.clone(), failure.why.clone());
        } else {
            refresh.request.push(name.clone());
        }
    }
    refresh
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::NodeId;
    use crate::plan::volumes::{AwaitedRestore, Failure, Home, Volume};

    fn volumes(rows: &[(&str, &str, &[u64])]) -> Volumes {
        let backup = |time: &u64| Backup {
            time: *time,
            snapshot: time.to_string(),
            paused: 0,
            asked: false,
        };
        let mut all = Volumes::default();
        for (name, service, times) in rows {
            let volume = Volume {
                home: Some(Home {
                    node: NodeId::from(1),
                    name: "s1".to_owned(),
                    mark: 1,
                }),
                services: [(*service).to_owned()].into(),
                copies: times.iter().map(backup).collect(),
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
            state.health.incomplete.insert(3);
        });
        let chosen = newest_backups(&all, &states);
        let times = chosen.iter().map(|(name, one)| (name.as_str(), one.time));
        assert!(times.eq([("data", 2), ("left", 4), ("right", 5), ("wal", 2)]));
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
            failures.insert(Kind::Backup, Failure { time, why });
        }
        all.volumes.get_mut("busy").unwrap().job = Some((Kind::Move, 1));
        all.volumes.get_mut("off").unwrap().schedule.every = 0;
        let (mut pins, mut awaited) = (Pins::default(), AwaitedRestore::default());
        awaited.lost_mark += 1;
        pins.awaited.insert("awaited".to_owned(), awaited);
        let found = refresh(&all, &pins, 10);
        assert_eq!(found.request, ["failed earlier", "old"]);
        assert_eq!(found.waiting, ["busy"]);
        assert!(found.failed.keys().eq(["failed"]));
    }
}
