//! Runs restic, 0.14 or later, for the backups of a volume and for the off-site backup.

mod adoption;
mod fast_key;
pub(crate) mod locks;
mod output;
mod ownership;
mod process;
mod repair;
mod restore;
mod snapshots;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use swarmer_api::credentials;
use swarmer_copier::DATA;
use swarmer_plan::disk_limits::repository_low;
use swarmer_plan::restore::rehearsal;
use swarmer_plan::spec::mask::Secrets;
use tokio::process::Command;

use super::Host;
use super::volume_dir::{MIRROR, RESTORED, VolumeDir};
use crate::registry::Images;
use crate::site::saved_environment;
use crate::volumes::commands::{ResticCommand, Stored, Unlocked};
use crate::volumes::error::{Result, refused};
use crate::volumes::record::{ADDRESS, Environment, KEY_HINT};
pub(crate) use locks::host_name;
use process::{Finished, Weight};
use swarmer_core::model::UnixMillis;
use swarmer_plan::offsite::{Owner, VOLUME_HOST, connection_advice};
use swarmer_plan::outbound::advised;
use swarmer_runtime::disk;
use swarmer_runtime::http_client::Proxies;
use swarmer_runtime::task::clock;

/// restic itself retries a failing repository for a quarter of an hour.
const OPENS_WITHIN: Duration = Duration::from_secs(45);
const ENDS_WITHIN: Duration = Duration::from_hours(24);

#[derive(Clone)]
pub(crate) struct Restic<'h> {
    directory: Arc<VolumeDir>,
    /// The directory in which `restic backup` runs.
    source: PathBuf,
    environment: Environment,
    flags: Vec<String>,
    /// The registry, if the repository is the cluster's own.
    own: Option<&'h Images>,
    /// This cluster, if the repository belongs to a volume and is outside the cluster.
    cluster: Option<Owner>,
    is_read_only: bool,
}

/// Returns the reason to stop restic when `limit`, multiplied by `timing.multiplier`, has passed.
async fn timeout(limit: Duration) -> String {
    let limit = clock::scaled(limit);
    tokio::time::sleep(limit).await;
    format!("did not finish within {} s", limit.as_secs())
}

impl<'h> Restic<'h> {
    pub(super) fn new(
        host: &'h Host,
        directory: Arc<VolumeDir>,
        mut environment: Environment,
    ) -> Result<Self> {
        let mut flags = Vec::new();
        let mut own = None;
        let mut cluster = None;
        if environment.contains_key(ADDRESS) {
            flags.push(format!("--cache-dir={}", directory.path("cache").display()));
            let me = Owner::of(&host.store.state());
            cluster = Some(me.ok_or_else(|| refused("this node is not a member of a cluster"))?);
        } else {
            own = Some(host.images.as_ref().ok_or_else(|| {
                refused("this server has no registry to store backups in: choose another repository with --to")
            })?);
            let node = &host.node;
            let port = SocketAddr::new(node.address, node.ports.registry);
            let address = format!("rest:https://{port}/restic/{}/", directory.volume);
            environment.insert(ADDRESS.to_owned(), address);
            environment.insert("NO_PROXY".to_owned(), "*".to_owned());
            let known = credentials::load(&host.disk)?
                .ok_or_else(|| refused("this node is not a member of a cluster"))?;
            let client = format!("{}\n{}", known.certificate, node.key.pem());
            for (flag, pem) in [("cacert", known.ca), ("tls-client-cert", client)] {
                let path = directory.path(&format!("{flag}.pem"));
                if disk::read(&path)?.as_deref() != Some(pem.as_bytes()) {
                    disk::replace(&path, pem.as_bytes(), 0o600)?;
                }
                flags.push(format!("--{flag}={}", path.display()));
            }
            flags.push("--no-cache".to_owned());
        }
        Ok(Self {
            source: directory.path(MIRROR),
            is_read_only: own.is_none() && host.store.is_rehearsal(),
            directory,
            environment,
            flags,
            own,
            cluster,
        })
    }

    /// For the repository whose address is in `environment`. restic keeps its cache and temporary files in `work`.
    pub(crate) fn external(work: &Path, environment: Environment) -> Result<Self> {
        let work = std::path::absolute(work)?;
        disk::make_directory(&work)?;
        Ok(Self {
            directory: Arc::new(VolumeDir::at(&work)),
            flags: vec![format!("--cache-dir={}", work.join("cache").display())],
            source: work,
            environment,
            own: None,
            cluster: None,
            is_read_only: false,
        })
    }

    pub(super) async fn obey(&self, order: ResticCommand) -> Result<Value> {
        let takes_no_lock = matches!(
            order,
            ResticCommand::Restore(_) | ResticCommand::IsComplete(_)
        );
        if self.is_read_only && !takes_no_lock {
            return Err(refused(rehearsal::READ_ONLY));
        }
        Ok(match order {
            ResticCommand::Open { first } => {
                let short = self.open(first).await?;
                if let Err(error) = self.add_fast_key().await {
                    tracing::warn!(volume = self.directory.volume, %error, "cannot add the key file that makes restic start faster");
                }
                self.require_ownership().await?;
                json!(short)
            }
            ResticCommand::Backup(time) => json!(self.backup(time, false).await?.snapshot),
            ResticCommand::Store { time, full } => json!(self.backup(time, full).await?),
            ResticCommand::Keep {
                snapshots,
                since,
                prune,
            } => json!(self.keep(&snapshots, since, prune).await?),
            ResticCommand::Restore(snapshot) => {
                let target = self.directory.path(RESTORED);
                json!(self.restore(&snapshot, target).await?)
            }
            ResticCommand::Unlock(hosts) => json!(Unlocked {
                host: host_name(),
                unlocked: hosts.is_empty() || self.remove_stale_locks(&hosts).await?,
            }),
            ResticCommand::List => json!(self.list().await?),
            ResticCommand::AddKey(password) => json!(self.add_key(&password).await?),
            ResticCommand::Check(slice) => json!(self.check(slice).await?),
            ResticCommand::Repair(damage) => {
                self.require_ownership().await?;
                json!(self.repair(&damage).await?)
            }
            ResticCommand::IsComplete(snapshot) => json!(self.is_complete(&snapshot).await?),
            ResticCommand::TakeOver => json!(self.take_over_for_volume().await?),
        })
    }

    fn address(&self) -> &str {
        self.environment.get(ADDRESS).map_or("", String::as_str)
    }

    /// The repository's directory, if it is on a mounted file system.
    fn local_path(&self) -> Option<&Path> {
        Some(Path::new(self.address())).filter(|path| path.is_absolute())
    }

    async fn is_at_least(&self, version: (u32, u32)) -> Result<bool> {
        Ok(output::version(&self.ask(&["version"]).await?) >= Some(version))
    }

    pub(crate) async fn open_only(&self) -> Result {
        self.ask(&["cat", "config", "--no-lock"]).await.map(drop)
    }

    /// Returns whether the repository's disk is nearly full. Only the `first` backup creates a repository: if it is
    /// missing later, that is an error.
    pub(crate) async fn open(&self, first: bool) -> Result<bool> {
        let is_short = self.own.map(Images::is_short_of_space).transpose()?;
        let device = |path: &Path| {
            path.ancestors()
                .find_map(|ancestor| Some(ancestor.metadata().ok()?.dev()))
        };
        let path = self.local_path();
        if let Some(path) = path.filter(|path| device(path) == device(Path::new("/"))) {
            return Err(refused(format!(
                "the backup repository {} must not be on the server's root file system: mount a network share there",
                path.display()
            )));
        }
        if first {
            self.init().await?;
        } else if self.own.is_none() {
            self.open_only().await?;
        }
        let disk = path.and_then(|path| disk::space(path).ok());
        Ok(is_short.unwrap_or(disk.is_some_and(|disk| disk.free < repository_low(disk.total))))
    }

    async fn init(&self) -> Result {
        self.undo_interrupted_init().await?;
        let finished = self.execute(&["init"], Weight::Agent, OPENS_WITHIN).await?;
        if finished.stderr.contains("already contains") {
            return Err(refused(
                "the repository has keys or snapshots, but no `config` file. If its creation was interrupted and it \
                 has no snapshots, delete its `keys` directory. Otherwise choose another address",
            ));
        }
        let is_of_volume = !self.directory.volume.is_empty();
        if finished.code != Some(0) && finished.stderr.contains("already") {
            match self.open_only().await {
                Err(error) if is_of_volume && error.is_wrong_key() => Err(refused(format!(
                    "the repository already exists, and the key of this volume does not open it. If it belongs to a \
                     former cluster, take it over with `swarmer volume adopt {} URL`. Otherwise choose another address",
                    self.directory.volume
                ))),
                opened => opened,
            }
        } else {
            self.stdout("init", finished).map(drop)
        }
    }

    /// A `full` backup reads all files, including those that have not changed since the parent snapshot.
    async fn backup(&self, time: UnixMillis, full: bool) -> Result<Stored> {
        self.claim_for_volume().await?;
        let time = clock::utc(time);
        // All servers use one host name, so that each finds the parent snapshot.
        let mut words = vec!["backup", "--json", "--quiet", "--host", VOLUME_HOST];
        words.extend(["--time", time.as_str(), DATA]);
        words.extend(full.then_some("--force"));
        snapshots::stored(&self.run_locking(&words).await?)
    }

    /// Also forgets the snapshots of backups that were interrupted before they were recorded.
    async fn keep(&self, snapshots: &[String], since: UnixMillis, prune: bool) -> Result {
        let since = clock::utc(since).replace(' ', "T");
        let mut others = self.check_volume_owner().await?;
        others.retain(|snapshot| snapshot.hostname == VOLUME_HOST && snapshot.time >= since);
        others.retain(|snapshot| !snapshots.iter().any(|kept| snapshot.id.starts_with(kept)));
        let ids: Vec<String> = others.into_iter().map(|snapshot| snapshot.id).collect();
        self.forget(&ids).await?;
        if prune {
            if !ids.is_empty() {
                self.require_ownership().await?;
            }
            self.prune().await?;
        }
        Ok(())
    }

    /// Runs a short command, and returns its output.
    async fn ask(&self, words: &[&str]) -> Result<String> {
        let finished = self.execute(words, Weight::Agent, OPENS_WITHIN).await?;
        self.stdout(words.first().unwrap_or(&""), finished)
    }

    /// Runs a long command that locks the repository, and returns its output.
    async fn run_locking(&self, words: &[&str]) -> Result<String> {
        let finished = self.execute_locking(words).await?;
        self.stdout(words.first().unwrap_or(&""), finished)
    }

    async fn execute_locking(&self, words: &[&str]) -> Result<Finished> {
        let attempt = || self.execute(words, Weight::Background, ENDS_WITHIN);
        let finished = attempt().await?;
        if finished.code == Some(0) || !finished.stderr.contains("unable to create lock") {
            return Ok(finished);
        }
        self.remove_stale_locks(&BTreeSet::new()).await?;
        attempt().await
    }

    async fn execute(&self, words: &[&str], weight: Weight, limit: Duration) -> Result<Finished> {
        let command = self.command(words, weight).await;
        process::run(command, Arc::clone(&self.directory), timeout(limit)).await
    }

    async fn command(&self, words: &[&str], weight: Weight) -> Command {
        let is_backup = words.first() == Some(&"backup");
        let mut command = process::command(weight).await;
        command.args(&self.flags).args(words);
        if is_backup {
            command.current_dir(&self.source)
        } else {
            command.current_dir(self.directory.path(""))
        };
        // The image's /tmp is in memory.
        command
            .env("TMPDIR", self.directory.path(""))
            .env("TZ", "UTC");
        command.envs(saved_environment());
        command.envs(&self.environment);
        command.envs(self.key_hint().map(|id| (KEY_HINT, id)));
        command
    }

    /// A storage service may quote the access key in its error.
    fn masked(&self, stderr: &str) -> String {
        let variables = self.environment.iter().filter(|(name, _)| *name != ADDRESS);
        Secrets::of_variables(variables).mask(stderr)
    }

    /// Returns the output of a command that has succeeded, or else restic's reason.
    fn stdout(&self, command: &str, finished: Finished) -> Result<String> {
        let reason = || output::reason(&self.masked(&finished.stderr), self.address());
        let what = match (finished.code, &finished.stopped) {
            (Some(0), None) => return Ok(finished.stdout),
            (Some(127), _) => {
                return Err(refused(
                    "restic is not installed: run `apt install restic` on all servers",
                ));
            }
            (_, Some(why)) => format!("restic {command} {why}"),
            (None, None) => format!("restic {command} was killed, possibly for lack of memory"),
            (Some(_), None) => format!("restic {command} failed"),
        };
        Err(refused(match reason() {
            Some(reason) => advised(&format!("{what}: {reason}"), self.advice(&finished.stderr)),
            None => what,
        }))
    }

    fn advice(&self, stderr: &str) -> Option<&'static str> {
        if self.own.is_some() {
            return None;
        }
        let proxies = Proxies::read(|name| {
            let given = self.environment.get(name).cloned();
            given
                .or_else(|| saved_environment().remove(name))
                .or_else(|| std::env::var(name).ok())
        });
        connection_advice(self.address(), stderr, proxies.is_set())
    }
}
