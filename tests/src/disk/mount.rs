//! Mounts the tree through FUSE.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use fuser::{BackgroundSession, Config, MountOption};

use super::fuse::{LossyFs, lock};
use super::tree::{Lost, Tree};
use crate::faults::Faults;

/// The source in `/proc/mounts`; the test's process id follows.
const SOURCE: &str = "swarmer-lossy-";

/// A mounted disk that loses unsynced writes in a crash.
#[derive(Debug)]
pub struct LossyDisk {
    path: PathBuf,
    tree: Arc<Mutex<Tree>>,
    _session: BackgroundSession,
}

impl LossyDisk {
    /// Mounts a new, empty disk at `path`, which is made.
    pub fn mount(path: &Path) -> Result<Self> {
        unmount_abandoned();
        std::fs::create_dir_all(path)?;
        let tree = Arc::new(Mutex::new(Tree::new()));
        let mut config = Config::default();
        config.mount_options = vec![
            MountOption::FSName(format!("{SOURCE}{}", std::process::id())),
            MountOption::DefaultPermissions,
            MountOption::NoAtime,
        ];
        let session = fuser::spawn_mount(LossyFs(tree.clone()), path, &config)
            .with_context(|| format!("mount a lossy disk at {}", path.display()))?;
        Ok(Self {
            path: path.to_owned(),
            tree,
            _session: session,
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Loses all unsynced writes. Kill the processes that have files open here first.
    pub fn crash(&self) -> Lost {
        lock(&self.tree).crash(None)
    }

    /// Loses a random part of the unsynced writes; the rest may be torn anywhere.
    pub fn crash_torn(&self, faults: &mut Faults) -> Lost {
        lock(&self.tree).crash(Some(faults))
    }

    /// From now on nothing is durable. A test of power cuts must notice it.
    pub fn ignore_syncs(&self) {
        lock(&self.tree).ignore_syncs();
    }

    /// Limits the total size of all files.
    pub fn set_capacity(&self, bytes: Option<usize>) {
        lock(&self.tree).set_capacity(bytes);
    }

    /// How many bytes it holds.
    pub fn used(&self) -> usize {
        lock(&self.tree).used()
    }

    /// How often something was synced since it was mounted.
    pub fn syncs(&self) -> u64 {
        lock(&self.tree).syncs()
    }
}

impl Drop for LossyDisk {
    /// Doesn't wait for the session's end: the namespaces of a lab that was made meanwhile have the mount, too.
    fn drop(&mut self) {
        unmount(&self.path);
    }
}

/// A killed test leaves its mounts behind.
fn unmount_abandoned() {
    let mounts = std::fs::read_to_string("/proc/mounts").unwrap_or_default();
    for line in mounts.lines() {
        let mut words = line.split(' ');
        let owner = words.next().and_then(|source| source.strip_prefix(SOURCE));
        if let (Some(owner), Some(path)) = (owner, words.next())
            && !Path::new("/proc").join(owner).exists()
        {
            unmount(Path::new(path));
        }
    }
}

fn unmount(path: &Path) {
    // Lazily: a file may still be open.
    let _ = Command::new("umount").arg("-l").arg(path).status();
}
