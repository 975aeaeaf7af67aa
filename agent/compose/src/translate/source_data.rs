//! Finds the data inside a source mount. Compose keeps that data in the checkout. On the cluster the mount is left
//! out, so the data would be in the container, and each release would reset it.

use std::collections::BTreeSet;
use swarmer_plan::spec::storage;

use super::classify::{is_data_in_source, is_searched_for_data, may_be_code};
use super::inputs::{LocalEntry, LocalFiles};
use super::mounts::ServiceMount;
use super::names::{below, join};
use super::survey::Survey;

/// An application keeps its data near the top of its directory, as in `var/db/app.sqlite`.
const MAX_DEPTH: usize = 3;
const MAX_ENTRIES: usize = 10_000;

/// A database file or a data directory that no volume covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceData {
    /// The local path, such as `./db.sqlite3`.
    pub key: String,
    /// The path in the containers.
    pub target: String,
    pub is_directory: bool,
    /// As the file names them.
    pub services: BTreeSet<String>,
}

/// A writable source mount that is left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceMount {
    /// As the file names it.
    pub service: String,
    pub key: String,
    pub target: String,
}

impl SourceMount {
    pub(super) fn all(omitted: &[ServiceMount<'_>]) -> Vec<Self> {
        let writable = omitted.iter().filter(|code| !code.mount.read_only);
        writable.map(Self::of).collect()
    }

    fn of(code: &ServiceMount<'_>) -> Self {
        Self {
            service: code.service.to_owned(),
            key: code.key.clone().unwrap_or_default(),
            target: code.mount.target.clone(),
        }
    }

    /// Adds the data among the paths that a container has `written`. Docker also lists the `mount_points` there.
    pub fn add_written(&self, written: &[&str], mount_points: &[&str], all: &mut Vec<SourceData>) {
        let written = written.iter().filter(|path| {
            let mut mount_points = mount_points.iter();
            !mount_points.any(|point| below(point, path).is_some())
        });
        let paths = written.filter_map(|path| below(path, &self.target));
        for path in paths.filter(|path| path.split('/').all(is_searched_for_data)) {
            let parents = path.match_indices('/').map(|(end, _)| (&path[..end], true));
            let mut candidates = parents.chain([(path, false)]);
            if let Some((path, is_directory)) =
                candidates.find(|(path, is_directory)| is_data_in_source(path, *is_directory))
            {
                self.add(path, is_directory, all);
            }
        }
    }

    fn add(&self, path: &str, is_directory: bool, all: &mut Vec<SourceData>) {
        let target = join(&self.target, path);
        let service = self.service.clone();
        match all.iter_mut().find(|data| data.target == target) {
            Some(data) => data.services.extend([service]),
            None => all.push(SourceData {
                key: join(&self.key, path),
                target,
                is_directory,
                services: [service].into(),
            }),
        }
    }
}

/// Searches the checkout. `omitted` has the source mounts that are left out, and `kept` has all other mounts.
pub(super) fn find(
    files: &dyn LocalFiles,
    omitted: &[ServiceMount<'_>],
    kept: &[ServiceMount<'_>],
) -> Vec<SourceData> {
    let mut all: Vec<SourceData> = Vec::new();
    for code in omitted.iter().filter(|code| !code.mount.read_only) {
        for (path, is_directory) in search(files, code, kept) {
            SourceMount::of(code).add(&path, is_directory, &mut all);
        }
    }
    all
}

/// Returns the paths below the mount, each with whether it is a directory.
fn search(
    files: &dyn LocalFiles,
    code: &ServiceMount<'_>,
    kept: &[ServiceMount<'_>],
) -> Vec<(String, bool)> {
    let root = &code.mount.source;
    let mut found = Vec::new();
    let mut directories = vec![String::new()];
    for _ in 0..MAX_DEPTH {
        let paths = directories.iter().flat_map(|directory| {
            let names = files.list(&join(root, directory), MAX_ENTRIES);
            let names = BTreeSet::from_iter(names.unwrap_or_default()).into_iter();
            names.map(move |name| join(directory, &name).trim_start_matches('/').to_owned())
        });
        let paths: Vec<String> = paths.take(MAX_ENTRIES).collect();
        directories.clear();
        for path in paths.into_iter().filter(|path| is_searched_for_data(path)) {
            let local = join(root, &path);
            let is_directory = files.entry(&local) == Ok(Some(LocalEntry::Directory));
            let is_data = is_data_in_source(&path, is_directory)
                && !(is_directory && may_be_code(&Survey::of(files, &local)));
            if is_data && !kept.iter().any(|other| keeps(other, code, &path)) {
                found.push((path, is_directory));
            } else if is_directory && !is_data {
                directories.push(path);
            }
        }
    }
    found
}

/// Whether another mount covers this path below the source mount, or shows that it is another service's database.
fn keeps(other: &ServiceMount<'_>, code: &ServiceMount<'_>, path: &str) -> bool {
    let overlaps = |mounted: &str, root: &str| {
        let inner = below(mounted, root).filter(|inner| !inner.is_empty());
        inner.is_some_and(|inner| below(path, inner).is_some() || below(inner, path).is_some())
    };
    let is_same_directory = overlaps(&other.mount.source, &code.mount.source);
    if other.service == code.service {
        is_same_directory || overlaps(&other.mount.target, &code.mount.target)
    } else {
        let mount = storage::Mount {
            path: other.mount.target.clone(),
            ..storage::Mount::default()
        };
        is_same_directory && mount.may_be_database()
    }
}
