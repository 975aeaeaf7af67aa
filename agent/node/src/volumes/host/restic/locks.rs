//! Removes stale locks from a restic repository.
//!
//! `restic unlock` alone is not enough. It leaves the locks of other hosts for 30 minutes, and it tests a lock of
//! this host by sending SIGHUP to its process ID, which may belong to another program by now.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

use serde::Deserialize;

use super::Restic;
use crate::volumes::error::Result;

/// A server that has lost contact with its job stops restic after 11 s.
const OTHERS_STOP_WITHIN: Duration = Duration::from_secs(12);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Lock {
    hostname: String,
    pid: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    /// A process of this host that has ended.
    Ended,
    /// A process of this host that has ended, and whose ID another program has now.
    Replaced,
    /// A job that was interrupted on another server.
    Interrupted,
    /// A restic that runs on this host.
    Running,
    Unknown,
}

pub(crate) fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

impl Lock {
    /// `program` is the name of the process that has the lock's process ID on the host `here`.
    fn holder(&self, here: &str, program: Option<&str>, interrupted: &BTreeSet<String>) -> Holder {
        match program {
            _ if self.hostname != here && interrupted.contains(&self.hostname) => {
                Holder::Interrupted
            }
            _ if self.hostname != here => Holder::Unknown,
            None => Holder::Ended,
            Some(program) if program.starts_with("restic") => Holder::Running,
            Some(_) => Holder::Replaced,
        }
    }
}

impl Restic<'_> {
    /// Returns the holder of each lock, by the lock's ID.
    async fn locks(&self, interrupted: &BTreeSet<String>) -> Result<BTreeMap<String, Holder>> {
        let mut locks = BTreeMap::new();
        for id in self
            .ask(&["list", "locks", "--no-lock", "--quiet"])
            .await?
            .lines()
        {
            let printed = self.ask(&["cat", "lock", id, "--no-lock", "--quiet"]).await;
            let lock: Lock = serde_json::from_str(&printed.unwrap_or_default()).unwrap_or_default();
            let program = fs::read_to_string(format!("/proc/{}/comm", lock.pid)).ok();
            let holder = lock.holder(&host_name(), program.as_deref(), interrupted);
            locks.insert(id.to_owned(), holder);
        }
        Ok(locks)
    }

    /// Removes the locks of ended processes on this host, of jobs on the `interrupted` servers, and those that are
    /// older than 30 minutes. Returns whether the repository is certainly unlocked now.
    pub(crate) async fn remove_stale_locks(&self, interrupted: &BTreeSet<String>) -> Result<bool> {
        let mut locks = self.locks(interrupted).await?;
        if locks.values().any(|holder| *holder == Holder::Interrupted) {
            tokio::time::sleep(OTHERS_STOP_WITHIN).await;
            let earlier = std::mem::replace(&mut locks, self.locks(interrupted).await?);
            if locks.keys().any(|id| !earlier.contains_key(id)) {
                return Ok(false);
            }
        }
        let any = |wanted: [Holder; 2]| locks.values().any(|holder| wanted.contains(holder));
        // restic cannot remove a single lock, and the lock of an operator's own restic must stay.
        if any([Holder::Running, Holder::Unknown]) {
            if !any([Holder::Running, Holder::Replaced]) {
                self.ask(&["unlock"]).await?;
            }
            return Ok(false);
        }
        if !locks.is_empty() {
            self.ask(&["unlock", "--remove-all"]).await?;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_only_stale_if_its_process_or_its_job_has_ended() {
        let interrupted = ["s1", "s2"].map(str::to_owned).into();
        for (hostname, program, expected) in [
            ("s1", None, Holder::Ended),
            ("s1", Some("postgres\n"), Holder::Replaced),
            ("s1", Some("restic\n"), Holder::Running),
            ("s2", Some("restic\n"), Holder::Interrupted),
            ("s3", None, Holder::Unknown),
            ("", None, Holder::Unknown),
        ] {
            let hostname = hostname.to_owned();
            let lock = Lock { hostname, pid: 7 };
            assert_eq!(lock.holder("s1", program, &interrupted), expected);
        }
    }
}
