//! Finds the snapshot from which each volume of a backup is restored. `swarmer restore` and `swarmer backup verify`
//! both use this selection.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use swarmer_plan::offsite::{VolumePart, is_same_server};
use swarmer_plan::restore::{Listing, choose_for_group, recorded_groups};
use swarmer_plan::volumes::VOLUMES;
use swarmer_runtime::task::clock;

use super::cluster_files::Contents;
use super::repository::Repository;
use crate::volumes::error::{Result, VolumeError, refused};
use crate::volumes::record::{ADDRESS, Environment, PASSWORD};

#[derive(Default)]
pub(crate) struct VolumeBackups {
    pub(crate) parts: BTreeMap<String, VolumePart>,
    /// The repositories of the volumes that have their own.
    pub(crate) external: BTreeMap<String, Repository>,
    /// The snapshots in those repositories.
    pub(crate) listings: BTreeMap<String, Listing>,
    /// The volumes whose own repository cannot be opened, or has no complete snapshot.
    pub(crate) unreadable: BTreeMap<String, VolumeError>,
    pub(crate) warnings: Vec<String>,
}

impl VolumeBackups {
    /// `contents` is from the repository `offsite`. `work` is a private directory for restic's caches.
    pub(crate) async fn choose(
        offsite: &Repository,
        contents: &Contents,
        work: &Path,
    ) -> Result<Self> {
        let mut this = Self {
            parts: contents.manifest.volumes.clone(),
            ..Self::default()
        };
        for (number, (name, part)) in contents.manifest.volumes.iter().enumerate() {
            let cache = work.join(number.to_string());
            if let Err(error) = this.open(name, part, offsite, &cache).await {
                this.unreadable.insert(name.clone(), error);
            }
        }
        for group in recorded_groups(&contents.state.get(VOLUMES)?) {
            if group.iter().any(|name| this.external.contains_key(name)) {
                this.choose_complete(&group).await?;
            }
        }
        Ok(this)
    }

    /// Opens and lists the volume's own repository, if it has one.
    async fn open(
        &mut self,
        name: &str,
        part: &VolumePart,
        offsite: &Repository,
        cache: &Path,
    ) -> Result {
        let Some(recorded) = &part.external else {
            return Ok(());
        };
        let repository = match Repository::open_external(recorded.clone(), cache).await {
            Ok(repository) => repository,
            Err(error) => {
                let Some(newer) = with_credentials_of(offsite.environment(), recorded) else {
                    return Err(error);
                };
                let opened = Repository::open_external(newer, cache).await;
                let repository = opened.map_err(|_| error)?;
                self.warnings.push(format!(
                    "The recorded credentials no longer open the repository of volume {name}, so those of the off-site \
                     backup were used. Its backups need new ones: `swarmer volume backup {name} --to URL --env NAMES`."
                ));
                repository
            }
        };
        let snapshots = repository.volume_snapshots(part).await?.into_iter();
        let listing =
            snapshots.filter_map(|snapshot| Some((snapshot.unix_seconds()?, snapshot.id)));
        self.listings.insert(name.to_owned(), listing.collect());
        if let Some(part) = self.parts.get_mut(name) {
            part.external = Some(repository.environment().clone());
        }
        self.external.insert(name.to_owned(), repository);
        Ok(())
    }

    /// Repeats the choice without each snapshot that turns out to be incomplete.
    async fn choose_complete(&mut self, group: &BTreeSet<String>) -> Result {
        let mut usable = self.listings.clone();
        let chosen = 'choice: loop {
            let chosen = choose_for_group(group, &self.parts, &usable);
            for (name, part) in &chosen {
                let (Some(repository), Some(listing)) =
                    (self.external.get(name), usable.get_mut(name))
                else {
                    continue;
                };
                if listing.is_empty() {
                    let error = refused("its own repository has no complete snapshot");
                    self.unreadable.insert(name.clone(), error);
                } else if !repository.is_complete(&part.snapshot).await? {
                    listing.retain(|_, snapshot| *snapshot != part.snapshot);
                    continue 'choice;
                }
            }
            break chosen;
        };
        let times: BTreeSet<u64> = chosen.values().map(|part| part.time.as_secs()).collect();
        if times.len() > 1 {
            let each = chosen
                .iter()
                .map(|(name, part)| format!("{name} from {} UTC", clock::utc(part.time)));
            self.warnings.push(format!(
                "These volumes belong together, but have no complete backup from the same time, so their data may not match: {}.",
                Vec::from_iter(each).join(", ")
            ));
        }
        self.parts.extend(chosen);
        Ok(())
    }
}

/// Credentials are often replaced after a cluster was lost. Returns the `recorded` repository with the credentials of
/// the `offsite` one, if they are different and for the same server.
fn with_credentials_of(offsite: &Environment, recorded: &Environment) -> Option<Environment> {
    let mut newer = offsite.clone();
    for name in [ADDRESS, PASSWORD] {
        newer.insert(name.to_owned(), recorded.get(name)?.clone());
    }
    let is_same = is_same_server(offsite.get(ADDRESS)?, recorded.get(ADDRESS)?);
    (is_same && newer != *recorded).then_some(newer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_different_credentials_for_the_same_server_are_tried() {
        let environment = |address: &str, password: &str, secret: &str| {
            let all = [(ADDRESS, address), (PASSWORD, password), ("SECRET", secret)];
            Environment::from(all.map(|(name, value)| (name.to_owned(), value.to_owned())))
        };
        let offsite = environment("s3:host/prod", "recovery", "new");
        let tried =
            |address, secret| with_credentials_of(&offsite, &environment(address, "own", secret));
        assert_eq!(
            tried("s3:host/db", "old"),
            Some(environment("s3:host/db", "own", "new"))
        );
        assert_eq!(tried("s3:host/db", "new"), None);
        assert_eq!(tried("s3:other/db", "old"), None);
    }
}
