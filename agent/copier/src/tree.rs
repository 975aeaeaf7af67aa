//! Resolves paths safely in a directory whose content is not trusted.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{Dir, Mode, OFlags, ResolveFlags, openat2};

/// Opens a path below `root` without following symbolic links. A named pipe does not block the call.
pub(super) fn open_in(root: &File, path: &[u8], flags: OFlags) -> io::Result<File> {
    let flags = if flags.contains(OFlags::PATH) {
        flags
    } else {
        flags | OFlags::NONBLOCK | OFlags::NOCTTY
    };
    let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let inside = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    Ok(openat2(root, path, flags, Mode::empty(), inside)?.into())
}

/// Opens a path's parent directory, and returns it with the path's last component.
pub(super) fn parent_in<'p>(root: &File, path: &'p [u8]) -> io::Result<(File, &'p [u8])> {
    let mut parts = path.rsplitn(2, |byte| *byte == b'/');
    match (parts.next(), parts.next()) {
        (Some(name), Some(parent)) if !matches!(name, b"" | b"." | b"..") => {
            Ok((open_in(root, parent, OFlags::DIRECTORY)?, name))
        }
        _ => Err(io::ErrorKind::InvalidFilename.into()),
    }
}

/// Splits a path of the sender into its directory and its last name. Both are `.` for the root directory.
pub(super) fn split_path(path: &[u8]) -> (&[u8], &[u8]) {
    let mut start = path.len();
    while start > 0 && path[start - 1] != b'/' {
        start -= 1;
    }
    match start {
        0 => (b".", path),
        _ => (&path[..start - 1], &path[start..]),
    }
}

/// Whether anything in `directory` was written, created or removed after `reference` was last modified.
pub fn has_changed_since(directory: &Path, reference: &Metadata) -> io::Result<bool> {
    let since = (reference.mtime(), reference.mtime_nsec());
    any_entry(directory, |path, metadata| {
        let changed = match path {
            // Renaming the directory itself changes its ctime.
            b"." => (metadata.mtime(), metadata.mtime_nsec()),
            _ => (metadata.ctime(), metadata.ctime_nsec()),
        };
        changed > since
    })
}

/// The size of the files in `directory`, and the newest modification of one in Unix seconds.
pub fn size_and_newest_write(directory: &Path) -> io::Result<(u64, Option<i64>)> {
    let mut bytes = 0;
    let mut newest = None;
    any_entry(directory, |_, metadata| {
        if metadata.is_file() {
            bytes += metadata.len();
            newest = newest.max(Some(metadata.mtime()));
        }
        false
    })?;
    Ok((bytes, newest))
}

/// Visits `directory` and everything in it, until `test` returns true.
fn any_entry(directory: &Path, mut test: impl FnMut(&[u8], &Metadata) -> bool) -> io::Result<bool> {
    let root = File::open(directory)?;
    let mut paths = vec![b".".to_vec()];
    while let Some(path) = paths.pop() {
        let metadata = open_in(&root, &path, OFlags::PATH)?.metadata()?;
        if test(&path, &metadata) {
            return Ok(true);
        }
        if metadata.is_dir() {
            for entry in Dir::new(open_in(&root, &path, OFlags::DIRECTORY)?)? {
                match entry?.file_name().to_bytes() {
                    b"." | b".." => {}
                    name => paths.push([&path[..], b"/", name].concat()),
                }
            }
        }
    }
    Ok(false)
}

pub(super) fn naming(path: &[u8], error: &io::Error) -> io::Error {
    let path = String::from_utf8_lossy(path);
    io::Error::new(error.kind(), format!("{path:?}: {error}"))
}

/// Removes a file or a directory tree. A missing path is not an error.
pub fn remove_all(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
