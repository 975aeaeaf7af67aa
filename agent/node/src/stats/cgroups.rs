//! Finds containers' control groups by their names, and reads them. A container's process ID would not do, because the
//! engine may have another PID namespace.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Pid;
use swarmer_plan::stats::kernel::{Cgroups, container_of};

const ROOT: &str = "/sys/fs/cgroup";
/// A container's group is two levels deep, unless Docker has a `cgroup-parent`.
const DEEPEST: usize = 5;

pub(crate) struct Group {
    version: Cgroups,
    /// Below the directory of a hierarchy.
    path: PathBuf,
}

/// The groups of all containers, by container ID.
pub(super) fn find_all() -> BTreeMap<String, Group> {
    find(|name| container_of(name).map(str::to_owned))
}

/// The groups for whose name `id_of` returns an ID, by that ID.
pub(crate) fn find(id_of: impl Fn(&str) -> Option<String>) -> BTreeMap<String, Group> {
    let (version, root) = match Path::new(ROOT).join("cpuacct") {
        hierarchy if hierarchy.exists() => (Cgroups::V1, hierarchy),
        _ => (Cgroups::V2, ROOT.into()),
    };
    let mut found = BTreeMap::new();
    let mut unread = vec![PathBuf::new()];
    while let Some(parent) = unread.pop() {
        let entries = fs::read_dir(root.join(&parent))
            .into_iter()
            .flatten()
            .flatten();
        for entry in entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())) {
            let name = entry.file_name();
            let path = parent.join(&name);
            match name.to_str().and_then(&id_of) {
                Some(id) => drop(found.insert(id, Group { version, path })),
                None if path.iter().count() < DEEPEST => unread.push(path),
                None => {}
            }
        }
    }
    found
}

impl Group {
    fn read(&self, hierarchy: &str, file: &str) -> Option<String> {
        fs::read_to_string(Path::new(ROOT).join(hierarchy).join(&self.path).join(file)).ok()
    }

    /// In microseconds. `None`: the container has ended.
    pub(super) fn cpu_time(&self) -> Option<u64> {
        self.version
            .cpu(|hierarchy, file| self.read(hierarchy, file))
    }

    /// The oldest process is normally the first. Those that are outside the agent's PID namespace are missing.
    pub(crate) fn processes(&self) -> Vec<Pid> {
        let hierarchy = match self.version {
            Cgroups::V1 => "memory",
            Cgroups::V2 => "",
        };
        let listed = self.read(hierarchy, "cgroup.procs").unwrap_or_default();
        let ids = listed.lines().filter_map(|line| line.parse().ok());
        ids.filter_map(Pid::from_raw).collect()
    }

    pub(crate) fn memory(&self) -> Option<u64> {
        self.version
            .memory(|hierarchy, file| self.read(hierarchy, file))
    }
}
