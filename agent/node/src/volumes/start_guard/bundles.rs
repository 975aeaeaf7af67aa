//! Finds the containers that are alive on this node without asking Docker.
//!
//! containerd keeps a directory, the bundle, for each container from the beginning of its start until its end. The
//! runtime wrapper runs in it, and runc writes the ID of the container's first process there. The guards keep their
//! own marks in the bundles too, so that containerd deletes them.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use swarmer_plan::volumes::start_guard::TaskContainer;
use swarmer_runtime::task::clock;

use crate::docker::container_files::{ContainerFiles, entry_names};

const INIT_PID: &str = "init.pid";
/// Written when the guard admits a container. It has the ID of the wrapper's process, which then becomes runc.
const ADMITTED_PID: &str = "swarmer-admitted.pid";
/// The container's data, with each link resolved as it was at the container's start.
const DATA: &str = "swarmer-data.json";
/// Created when a task begins to wait for the container, so that the task which Swarm retries does not begin anew.
const AWAITED: &str = "swarmer-awaited";
const LOCK_POLL: Duration = Duration::from_millis(2);

pub struct Bundles {
    /// The parent directory of all bundles.
    pub directory: PathBuf,
    pub docker_root: PathBuf,
    /// The process of the runtime wrapper that has started this guard.
    pub wrapper_pid: u32,
}

impl Bundles {
    /// Only a container's own guard resolves its links, so that an unreachable file server blocks no other container.
    pub(super) fn starting_task(&self, id: &str) -> Option<TaskContainer> {
        let mut task = self.task(id)?;
        let paths = task.data.iter().filter(|path| path.is_absolute());
        let targets: Vec<PathBuf> = paths
            .filter_map(|path| fs::canonicalize(path).ok())
            .collect();
        task.data.extend(targets);
        Some(task)
    }

    fn task(&self, id: &str) -> Option<TaskContainer> {
        let root = &self.docker_root;
        let mut task = ContainerFiles { root }.task(id)?;
        let resolved = fs::read(self.path(&task, DATA)).unwrap_or_default();
        task.data
            .extend(serde_json::from_slice::<Vec<PathBuf>>(&resolved).unwrap_or_default());
        Some(task)
    }

    /// The containers that are alive and conflict with `own` on one of these `mounts`.
    pub(super) fn writers(
        &self,
        own: &TaskContainer,
        mounts: &BTreeSet<PathBuf>,
    ) -> Vec<TaskContainer> {
        let tasks = entry_names(&self.directory).filter_map(|id| self.task(&id));
        tasks
            .filter(|other| own.conflicts_with(other, mounts) && self.is_alive(other))
            .collect()
    }

    /// If these `mounts` have no other writer, makes `own` count as alive and returns true. All guards do so under one
    /// lock, so of two containers that start at the same moment, the second one finds the first.
    pub(super) async fn admit(
        &self,
        own: &TaskContainer,
        mounts: &BTreeSet<PathBuf>,
    ) -> io::Result<bool> {
        let lock = File::open(&self.directory)?;
        loop {
            match lock.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) => tokio::time::sleep(LOCK_POLL).await,
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        let is_free = self.writers(own, mounts).is_empty();
        if is_free {
            fs::write(self.path(own, ADMITTED_PID), self.wrapper_pid.to_string())?;
            fs::write(self.path(own, DATA), serde_json::to_vec(&own.data)?)?;
        }
        Ok(is_free)
    }

    /// For how long tasks have waited for this container.
    pub(super) fn waited_for(&self, container: &TaskContainer) -> Duration {
        let mark = self.path(container, AWAITED);
        // This fails if the mark exists, or the container has just ended.
        let _ = File::create_new(&mark);
        let began = fs::metadata(&mark).and_then(|mark| mark.modified()).ok();
        let waited = began.and_then(|began| clock::wall().duration_since(began).ok());
        waited.unwrap_or_default()
    }

    /// Makes [`Self::waited_for`] count from zero.
    pub(super) fn restart_wait(&self, container: &TaskContainer) {
        let _ = fs::remove_file(self.path(container, AWAITED));
    }

    /// Returns whether the signal was sent to the container's first process.
    pub(super) fn signal(&self, container: &TaskContainer, signal: Signal) -> bool {
        let pid = self.pid(container, INIT_PID);
        let pid = pid.filter(|pid| is_in_cgroup_of(*pid, container));
        pid.is_some_and(|pid| kill_process(pid, signal).is_ok())
    }

    /// The order matters: runc writes the ID of the first process before it exits.
    fn is_alive(&self, container: &TaskContainer) -> bool {
        let is_creating = |pid| {
            let directory = fs::read_link(process(pid).join("cwd"));
            directory.is_ok_and(|directory| directory.ends_with(&container.id))
        };
        // With cgroup v1, a process seems to leave its cgroup as soon as it begins to exit.
        let is_running =
            |pid| process(pid).exists() && container.is_running || is_in_cgroup_of(pid, container);
        self.pid(container, ADMITTED_PID).is_some_and(is_creating)
            || self.pid(container, INIT_PID).is_some_and(is_running)
    }

    fn pid(&self, container: &TaskContainer, file: &str) -> Option<Pid> {
        let text = fs::read_to_string(self.path(container, file)).ok()?;
        Pid::from_raw(text.trim().parse().ok()?)
    }

    fn path(&self, container: &TaskContainer, file: &str) -> PathBuf {
        self.directory.join(&container.id).join(file)
    }
}

fn process(pid: Pid) -> PathBuf {
    Path::new("/proc").join(pid.as_raw_pid().to_string())
}

/// Tells a container's process from another one that has got the same process ID since.
fn is_in_cgroup_of(pid: Pid, container: &TaskContainer) -> bool {
    let cgroups = fs::read_to_string(process(pid).join("cgroup"));
    cgroups.is_ok_and(|cgroups| cgroups.contains(&container.id))
}
