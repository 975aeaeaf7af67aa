//! Chooses the backups that a restore uses.

use std::collections::{BTreeMap, BTreeSet};

use crate::offsite::OffsiteBackup;
use crate::spec::pins::{ServiceVolumes, groups};
use crate::volumes::Volumes;

/// Returns the only backup whose ID begins with `wanted`, or else the newest one. `backups` has the oldest first.
///
/// An incomplete backup is refused instead of skipped, because only an operator may accept older data.
pub fn choose_backup<'b>(
    backups: &'b [OffsiteBackup],
    wanted: Option<&str>,
) -> Result<&'b OffsiteBackup, String> {
    let short = |backup: &OffsiteBackup| backup.snapshot.chars().take(8).collect::<String>();
    let complete = backups.iter().rev().filter(|backup| backup.complete);
    let complete: Vec<String> = complete.take(5).map(short).collect();
    let choice = if complete.is_empty() {
        "The repository has no complete backup of a cluster".to_owned()
    } else {
        format!(
            "Choose a complete backup with --backup ID. The newest ones are, from new to old: {}",
            complete.join(", ")
        )
    };
    let is_wanted =
        |backup: &&OffsiteBackup| backup.snapshot.starts_with(wanted.unwrap_or_default());
    let mut newest_first = backups.iter().rev().filter(is_wanted);
    match newest_first.next() {
        Some(_) if wanted.is_some() && newest_first.next().is_some() => Err(format!(
            "the IDs of several backups begin with {:?}: give more characters",
            wanted.unwrap_or_default()
        )),
        Some(backup) if backup.complete => Ok(backup),
        Some(backup) => Err(format!(
            "backup {} is incomplete, because a snapshot of its images or volumes is missing. {choice}",
            short(backup)
        )),
        None => Err(match wanted {
            Some(wanted) => format!("there is no backup {wanted}. {choice}"),
            None => "the repository has no backup of a cluster: use the URL that was given to `swarmer backup to`".to_owned(),
        }),
    }
}

/// The groups of volumes that were backed up together, according to the services that the state records for them.
pub fn recorded_groups(all: &Volumes) -> Vec<BTreeSet<String>> {
    let mut services: BTreeMap<&String, ServiceVolumes> = BTreeMap::new();
    for (name, volume) in &all.volumes {
        for service in &volume.services {
            services
                .entry(service)
                .or_default()
                .pins
                .insert(name.clone());
        }
    }
    groups(all.volumes.keys(), &Vec::from_iter(services.into_values()))
}
