//! Runs restic, 0.14 or later, on this server's mirror of a volume.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::process::Command;

use super::volume_dir::{MIRROR, RESTORED, VolumeDir};
use super::{Host, blocking};
use crate::membership::credentials;
use crate::registry::Images;
use crate::volumes::copier::{DATA, remove_all};
use crate::volumes::error::{Result, refused};
use crate::volumes::orders::ResticOrder;
use crate::volumes::record::{ADDRESS, Environment};
use swarmer_runtime::disk;
use swarmer_runtime::task::clock;

/// All snapshots have it, so that any server finds the one before.
const HOST: &str = "--host=swarmer";
/// restic itself tries a repository that does not answer for a quarter of an hour.
const OPENS_WITHIN: Duration = Duration::from_secs(45);
const ENDS_WITHIN: Duration = Duration::from_hours(24);

pub(super) struct Restic<'h> {
    shelf: Arc<VolumeDir>,
    environment: Environment,
    flags: Vec<String>,
    /// If the repository is the cluster's own.
    own: Option<&'h Images>,
}

/// Interrupts restic, which then removes its lock from the repository.
struct Interrupt(Option<Pid>);

impl Drop for Interrupt {
    fn drop(&mut self) {
        if let Some(process) = self.0 {
            let _ = kill_process(process, Signal::INT);
        }
    }
}

impl<'h> Restic<'h> {
    pub(super) fn new(
        host: &'h Host,
        shelf: Arc<VolumeDir>,
        mut environment: Environment,
    ) -> Result<Self> {
        let (mut flags, mut own) = (Vec::new(), None);
        if environment.contains_key(ADDRESS) {
            flags.push(format!("--cache-dir={}", shelf.path("cache").display()));
        } else {
            own = Some(host.images.as_ref().ok_or_else(|| {
                refused("this server has no registry to store backups in: choose another repository with --to")
            })?);
            let node = &host.node;
            let port = SocketAddr::new(node.address, node.ports.registry);
            let address = format!("rest:https://{port}/restic/{}/", shelf.volume);
            environment.insert(ADDRESS.to_owned(), address);
            environment.insert("NO_PROXY".to_owned(), "*".to_owned());
            let known = credentials::load(&host.disk)?
                .ok_or_else(|| refused("this node is not a member of a cluster"))?;
            let client = format!("{}\n{}", known.certificate, node.key.pem());
            for (flag, pem) in [("cacert", known.ca), ("tls-client-cert", client)] {
                let path = shelf.path(&format!("{flag}.pem"));
                if disk::read(&path)?.as_deref() != Some(pem.as_bytes()) {
                    disk::replace(&path, pem.as_bytes(), 0o600)?;
                }
                flags.push(format!("--{flag}={}", path.display()));
            }
            flags.push("--no-cache".to_owned());
        }
        Ok(Self {
            shelf,
            environment,
            flags,
            own,
        })
    }

    pub(super) async fn obey(&self, order: ResticOrder) -> Result<Value> {
        match order {
            ResticOrder::Open { first } => return Ok(json!(self.open(first).await?)),
            ResticOrder::Backup(time) => return self.backup(time).await,
            ResticOrder::Keep {
                snapshots,
                since,
                prune,
            } => self.keep(&snapshots, since, prune).await?,
            ResticOrder::Restore(snapshot) => {
                self.open_only().await?;
                let shelf = Arc::clone(&self.shelf);
                blocking(move || Ok(remove_all(&shelf.path(RESTORED))?)).await?;
                let words = ["restore", "--no-lock", "--target", RESTORED, &snapshot];
                self.run(&words, ENDS_WITHIN).await?;
            }
        }
        Ok(Value::Null)
    }

    async fn open_only(&self) -> Result {
        self.run(&["cat", "config", "--no-lock"], OPENS_WITHIN)
            .await
            .map(drop)
    }

    /// Only the `first` copy makes a repository: if it is missing later, somebody must hear of it.
    async fn open(&self, first: bool) -> Result<bool> {
        let is_short = self.own.map(Images::is_short_of_room).transpose()?;
        let folder = self
            .environment
            .get(ADDRESS)
            .filter(|path| path.starts_with('/'));
        let device = |path: &str| {
            Path::new(path)
                .ancestors()
                .find_map(|one| Some(one.metadata().ok()?.dev()))
        };
        if let Some(folder) = folder.filter(|folder| device(folder) == device("/")) {
            return Err(refused(format!(
                "the backup repository {folder} must not be on the server's root file system: mount a network share there"
            )));
        }
        if first {
            match self.run(&["init"], OPENS_WITHIN).await {
                Err(error) if error.to_string().contains("already") => self.open_only().await?,
                made => drop(made?),
            }
        } else if self.own.is_none() {
            self.open_only().await?;
        }

        let disk = folder.and_then(|folder| rustix::fs::statvfs(folder.as_str()).ok());
        Ok(is_short.unwrap_or(disk.is_some_and(|disk| disk.f_bavail < disk.f_blocks / 5)))
    }

    async fn backup(&self, time: u64) -> Result<Value> {
        let time = clock::utc(time);
        let words = ["backup", "--json", "--quiet", HOST, "--time", &time, DATA];
        let printed = self.run_locking(&words).await?;
        let mut lines = printed
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let id = lines.find_map(|line| line.get("snapshot_id").cloned());
        id.ok_or_else(|| refused("restic did not report a snapshot ID"))
    }

    /// Also forgets the snapshots of copies that were cut short before they were recorded.
    async fn keep(&self, snapshots: &[String], since: u64, prune: bool) -> Result {
        let listed = self
            .run(&["snapshots", "--json", "--no-lock", HOST], ENDS_WITHIN)
            .await?;
        let listed: Vec<Value> = serde_json::from_str(&listed)?;
        let since = clock::utc(since).replace(' ', "T");
        let newer = listed
            .iter()
            .filter(|one| one["time"].as_str() >= Some(&since));
        let ids = newer.filter_map(|one| one["id"].as_str());
        let others = ids.filter(|id| !snapshots.iter().any(|kept| id.starts_with(kept)));
        let words: Vec<&str> = ["forget"].into_iter().chain(others).collect();
        if words.len() > 1 {
            self.run_locking(&words).await?;
        }
        if prune {
            self.run_locking(&["prune", "--quiet"]).await?;
        }
        Ok(())
    }

    /// `unlock` removes the locks of dead processes on this host, and others after half an hour.
    async fn run_locking(&self, words: &[&str]) -> Result<String> {
        match self.run(words, ENDS_WITHIN).await {
            Err(error) if error.to_string().contains("lock") => {
                self.run(&["unlock"], OPENS_WITHIN).await?;
                self.run(words, ENDS_WITHIN).await
            }
            ended => ended,
        }
    }

    async fn run(&self, words: &[&str], within: Duration) -> Result<String> {
        let act = words.first().copied().unwrap_or_default();
        let mut command = Command::new("nice");
        command.arg("restic").args(&self.flags).args(words);
        command.current_dir(self.shelf.path(if act == "backup" { MIRROR } else { "" }));
        // The image's /tmp is memory.
        command.env("TMPDIR", self.shelf.path("")).env("TZ", "UTC");
        command.envs(&self.environment).stdin(Stdio::null());
        let child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let id = child.id().unwrap_or_default();
        // It would inherit the agent's protection when memory is short.
        let _ = fs::write(format!("/proc/{id}/oom_score_adj"), "500");
        let mut ending = std::pin::pin!(child.wait_with_output());
        let mut interrupt = Interrupt(Pid::from_raw(id.cast_signed()));
        let Ok(output) = tokio::time::timeout(within, &mut ending).await else {
            let seconds = within.as_secs();
            return Err(refused(format!(
                "the repository did not answer `restic {act}` within {seconds} s"
            )));
        };
        interrupt.0 = None;
        let output = output?;
        match output.status.code() {
            Some(0) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            Some(127) => Err(refused(
                "restic is not installed: run `apt install restic` on all servers",
            )),
            _ => {
                let address = self.environment.get(ADDRESS).map_or("", String::as_str);
                let why = reason(&String::from_utf8_lossy(&output.stderr), address);
                Err(refused(format!("restic {act}: {why}")))
            }
        }
    }
}

/// The line that says why restic gave up, without the login in the repository's address.
fn reason(printed: &str, address: &str) -> String {
    let fatal = printed.lines().find(|line| line.contains("Fatal: "));
    let line = fatal.or(printed.lines().next()).unwrap_or("it was killed");
    let line = line.replace("Fatal: ", "");
    let login = address
        .split_once("://")
        .and_then(|(_, rest)| rest.rsplit_once('@'));
    match login {
        Some((login, _)) => line.replace(&format!("{login}@"), ""),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_told_without_the_password() {
        let address = "rest:https://me:secret@host/db";
        let printed =
            format!("retrying\nFatal: create repository at {address} failed\nIs there one?");
        assert_eq!(
            reason(&printed, address),
            "create repository at rest:https://host/db failed"
        );
    }
}
