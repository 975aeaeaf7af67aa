//! Finds the paths that have changed since the previous pass.
//!
//! This scan determines how long containers are paused for a volume with many files. It therefore makes one
//! system call per path, lists no directory, and runs on several threads. A new file shows as a change of its
//! directory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::num::NonZero;
use std::thread;

use rustix::fs::{AtFlags, OFlags, statat};

use super::change::{FileKind, RawPath};
use super::tree::{open_in, split_path};

const MOST_THREADS: usize = 4;
/// Fewer paths are not worth another thread.
const PATHS_PER_THREAD: usize = 1000;

/// The length, inode number and ctime (seconds and nanoseconds) of a file. Unlike the other timestamps, programs
/// cannot set the ctime.
pub(super) type Stamp = (u64, u64, i64, i64);
/// A path without a stamp may change without getting a new ctime, so every pass has to look at it.
pub(super) type Entry = (FileKind, Option<Stamp>);

/// Returns the known paths that have changed, have vanished or have no stamp. Directories precede their content.
pub(super) fn changed_paths(
    root: &File,
    entries: &BTreeMap<RawPath, Entry>,
) -> io::Result<Vec<RawPath>> {
    let entries: Vec<_> = entries.iter().collect();
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let share = entries.len().div_ceil(threads.min(MOST_THREADS));
    thread::scope(|scope| {
        let mut scans = Vec::new();
        for part in entries.chunks(share.max(PATHS_PER_THREAD)) {
            scans.push(thread::Builder::new().spawn_scoped(scope, move || scan(root, part))?);
        }
        let mut changed = Vec::new();
        for scan in scans {
            let found = scan.join();
            changed.extend(
                found.map_err(|_| io::Error::other("the scan for changed files panicked"))?,
            );
        }
        Ok(changed)
    })
}

/// A path that cannot be examined counts as changed, so that the pass looks at it and reports the error.
fn scan(root: &File, entries: &[(&RawPath, &Entry)]) -> Vec<RawPath> {
    let mut changed = Vec::new();
    let mut opened: &[u8] = b"";
    let mut directory = None;
    for &(path, entry) in entries {
        let (parent, name) = split_path(path);
        if parent != opened {
            opened = parent;
            directory = open_in(root, parent, OFlags::PATH | OFlags::DIRECTORY).ok();
        }
        if !matches!(&directory, Some(directory) if is_unchanged(directory, name, entry)) {
            changed.push(path.clone());
        }
    }
    changed
}

/// `name` is a single component and is not followed, so this cannot leave the directory.
fn is_unchanged(directory: &File, name: &[u8], (kind, stamp): &Entry) -> bool {
    let Some((length, inode, seconds, nanoseconds)) = *stamp else {
        return false;
    };
    let Ok(now) = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) else {
        return false;
    };
    now.st_ino == inode
        && now.st_size.cast_unsigned() == length
        && now.st_ctime == seconds
        && now.st_ctime_nsec.cast_signed() == nanoseconds
        && !matches!(kind, FileKind::File((device, _)) if *device != now.st_dev)
}
