//! Chooses and verifies the backup of each pinned volume. The agent restores them later.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Stdio;

use serde_json::json;
use tokio::process::Command;

use super::OnStep;
use super::error::{Result, refused};
use super::machine::WorkDirectory;
use crate::offsite::{Contents, Repository};
use crate::volumes::VolumeError;
use crate::volumes::record::{self, ADDRESS};
use swarmer_core::model::size;
use swarmer_core::plan::docker::json::unix_millis;
use swarmer_core::plan::offsite::{Owner, VolumePart};
use swarmer_core::plan::restore::{common_times, nearest_first, recorded_groups};
use swarmer_core::plan::volumes::{AwaitedRestore, VOLUMES, Volumes};
use swarmer_runtime::pki::DataKey;
use swarmer_runtime::task::{Chain, clock};

/// The IDs of a volume's snapshots by their times in Unix seconds, which is restic's precision.
type Snapshots = BTreeMap<u64, String>;

#[derive(Default)]
pub(super) struct VolumeBackups {
    parts: BTreeMap<String, VolumePart>,
    /// The repositories of the volumes that have their own.
    external: BTreeMap<String, Repository>,
    /// The snapshots in those repositories.
    pub(super) listings: BTreeMap<String, Snapshots>,
    pub(super) warnings: Vec<String>,
}

fn unreadable(name: &str, error: &VolumeError) -> String {
    format!("cannot read the backup of volume {name}: {}", Chain(error))
}

fn refusal(name: &str, error: &VolumeError) -> super::RestoreError {
    refused(format!(
        "{}. Choose an older backup with --backup ID, or add --skip-volume-check to restore the rest of the cluster",
        unreadable(name, error)
    ))
}

/// Reads and authenticates all data of a snapshot. The agent's wrapper of restic would keep the output in memory.
async fn read_all(
    repository: &Repository,
    snapshot: &str,
    cache: &Path,
) -> std::result::Result<(), VolumeError> {
    let mut restic = Command::new("restic");
    restic
        .args(["dump", "--no-lock", "--quiet", "--cache-dir"])
        .arg(cache)
        .args([snapshot, "/"]);
    restic.envs(repository.environment()).kill_on_drop(true);
    restic
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let ended = restic.spawn()?.wait_with_output().await?;
    if ended.status.success() {
        return Ok(());
    }
    let printed = String::from_utf8_lossy(&ended.stderr);
    let reason = printed
        .lines()
        .rfind(|line| !line.trim().is_empty())
        .unwrap_or("no reason was given");
    Err(VolumeError::Refused(format!(
        "restic dump failed: {reason}"
    )))
}

impl VolumeBackups {
    /// A volume's own repository has its own schedule, so it may have newer backups than the manifest.
    pub(super) async fn choose(
        contents: &Contents,
        work: &WorkDirectory,
        is_lenient: bool,
    ) -> Result<Self> {
        let mut this = Self {
            parts: contents.manifest.volumes.clone(),
            ..Self::default()
        };
        let mut listed = BTreeMap::new();
        for (number, (name, part)) in contents.manifest.volumes.iter().enumerate() {
            let mut snapshots = Snapshots::from([(part.time / 1000, part.snapshot.clone())]);
            if let Some(environment) = part.external.clone() {
                let cache = work.join(&format!("restic-{number}"));
                let opened = async {
                    let repository = Repository::open_external(environment, &cache).await?;
                    Ok::<_, VolumeError>((repository.volume_snapshots(part).await?, repository))
                };
                match opened.await {
                    Ok((all, repository)) => {
                        let all = all.into_iter();
                        snapshots = all
                            .map(|one| (unix_millis(&json!(one.time)) / 1000, one.id))
                            .collect();
                        this.listings.insert(name.clone(), snapshots.clone());
                        this.external.insert(name.clone(), repository);
                    }
                    Err(error) if is_lenient => this.warnings.push(unreadable(name, &error)),
                    Err(error) => return Err(refusal(name, &error)),
                }
            }
            listed.insert(name.clone(), snapshots);
        }
        for group in recorded_groups(&VOLUMES.read_or_default(&contents.state)?.0) {
            let mut own = listed.clone();
            own.retain(|name, _| group.contains(name));
            if own.keys().any(|name| this.external.contains_key(name)) {
                this.choose_for_group(&own).await?;
            }
        }
        Ok(this)
    }

    /// Chooses the newest complete backup of the whole group, if there is one.
    async fn choose_for_group(&mut self, group: &BTreeMap<String, Snapshots>) -> Result {
        let times = group.values().map(|all| all.keys().copied().collect());
        for time in common_times(&times.collect::<Vec<BTreeSet<u64>>>()) {
            let snapshots = group
                .iter()
                .filter_map(|(name, all)| Some((name, all.get(&time)?)));
            let mut is_complete = true;
            for (name, snapshot) in snapshots.clone() {
                if let Some(repository) = self.external.get(name) {
                    is_complete &= repository.is_complete(snapshot).await?;
                }
            }
            if is_complete {
                for (name, snapshot) in snapshots {
                    if let Some(part) = self.parts.get_mut(name) {
                        (part.time, part.snapshot) = (time * 1000, snapshot.clone());
                    }
                }
                return Ok(());
            }
        }
        self.choose_nearest(group).await
    }

    /// A volume's own repository may have expired the snapshot that matches the rest of its group.
    async fn choose_nearest(&mut self, group: &BTreeMap<String, Snapshots>) -> Result {
        for (name, snapshots) in group {
            let (Some(repository), Some(part)) =
                (self.external.get(name), self.parts.get_mut(name))
            else {
                continue;
            };
            for (time, snapshot) in nearest_first(snapshots, part.time / 1000) {
                if repository.is_complete(&snapshot).await? {
                    (part.time, part.snapshot) = (time * 1000, snapshot);
                    break;
                }
            }
        }
        let parts = self
            .parts
            .iter()
            .filter(|(name, _)| group.contains_key(*name));
        let times: BTreeSet<u64> = parts.clone().map(|(_, part)| part.time / 1000).collect();
        if times.len() > 1 {
            let each =
                parts.map(|(name, part)| format!("{name} from {} UTC", clock::utc(part.time)));
            self.warnings.push(format!(
                "These volumes belong together, but have no complete backup from the same time, so their data may not match: {}.",
                Vec::from_iter(each).join(", ")
            ));
        }
        Ok(())
    }

    pub(super) async fn verify(
        &self,
        offsite: &Repository,
        work: &WorkDirectory,
        on_step: OnStep<'_>,
    ) -> Result {
        for (name, part) in &self.parts {
            on_step(&format!(
                "Verifying the backup of volume {name} ({})",
                size(part.bytes)
            ));
            let repository = self.external.get(name).unwrap_or(offsite);
            let read = read_all(repository, &part.snapshot, &work.join("dump")).await;
            read.map_err(|error| refusal(name, &error))?;
        }
        Ok(())
    }

    pub(super) async fn take_over(&self, owner: Owner) -> Result {
        for repository in self.external.values() {
            repository.take_over(owner).await?;
        }
        Ok(())
    }

    /// The records from which the agent restores the volumes.
    pub(super) fn awaited(
        &self,
        volumes: &Volumes,
        offsite: &Repository,
        key: &DataKey,
    ) -> Result<BTreeMap<String, AwaitedRestore>> {
        let mut all = BTreeMap::new();
        for (name, part) in &self.parts {
            let Some(home) = volumes.volumes.get(name).and_then(|one| one.home.as_ref()) else {
                continue;
            };
            let environment = part.external.clone();
            let environment = environment.unwrap_or_else(|| offsite.environment().clone());
            let address = environment.get(ADDRESS).cloned().unwrap_or_default();
            let awaited = AwaitedRestore {
                lost_mark: home.mark,
                time: part.time,
                snapshot: part.snapshot.clone(),
                bytes: part.bytes,
                repository: record::repository(key, &address, environment)?,
            };
            all.insert(name.clone(), awaited);
        }
        Ok(all)
    }
}
