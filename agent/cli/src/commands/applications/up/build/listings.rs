//! What has been read from the build contexts of one command. Builds often share a directory, also with different
//! Dockerfiles and ignore files, so each directory is listed once, and each file is hashed once.

use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use swarmer_plan::registry::Digest;

use super::context::sha256;

#[derive(Default)]
pub(super) struct Listings(HashMap<PathBuf, Vec<Arc<Entry>>>);

impl Listings {
    /// Returns the entries of a directory, sorted by name. One that cannot be read has none.
    pub(super) fn of(&mut self, directory: &Path) -> &[Arc<Entry>] {
        self.0.entry(directory.to_owned()).or_insert_with(|| {
            let found = fs::read_dir(directory).into_iter().flatten().flatten();
            let mut entries: Vec<_> = found.map(|entry| Arc::new(Entry::of(&entry))).collect();
            entries.sort_by(|one, other| one.path.as_os_str().cmp(other.path.as_os_str()));
            entries
        })
    }
}

/// A file, directory or link. Its metadata and content are read only if a build includes it.
pub(super) struct Entry {
    pub(super) path: PathBuf,
    pub(super) is_directory: bool,
    metadata: OnceLock<Option<Metadata>>,
    digest: OnceLock<Option<Digest>>,
}

impl Entry {
    fn of(entry: &fs::DirEntry) -> Self {
        Self {
            path: entry.path(),
            is_directory: entry.file_type().is_ok_and(|kind| kind.is_dir()),
            metadata: OnceLock::new(),
            digest: OnceLock::new(),
        }
    }

    pub(super) fn metadata(&self) -> Option<&Metadata> {
        let read = || fs::symlink_metadata(&self.path).ok();
        self.metadata.get_or_init(read).as_ref()
    }

    pub(super) fn digest(&self) -> Option<&Digest> {
        let read = || File::open(&self.path).and_then(sha256).ok();
        self.digest.get_or_init(read).as_ref()
    }
}
