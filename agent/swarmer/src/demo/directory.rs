//! The directory of a demo: only its user may read it.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use swarmer_runtime::disk;

use super::error::DemoError;

/// Longest path of a unix socket, in bytes, without the zero behind it.
const SOCKET_PATH: usize = 107;
/// The longest socket path below the directory (a node's name has at most 10 bytes).
const LONGEST: &str = "/worker-100/data/swarmer.sock";

/// Creates the directory, or uses an existing one that belongs to this user. Returns its canonical path.
pub(super) fn open(directory: &Path) -> Result<PathBuf, DemoError> {
    make(directory)?;
    // Another user may have been here first: in a directory for temporary files anyone can make one.
    let found = fs::symlink_metadata(directory)
        .map_err(|error| DemoError::io("inspect", directory.display(), error))?;
    let ours = found.uid() == rustix::process::geteuid().as_raw();
    if !ours || !fs::metadata(directory).is_ok_and(|found| found.is_dir()) {
        return Err(DemoError::Foreign(directory.to_owned()));
    }
    let whole = directory
        .canonicalize()
        .map_err(|error| DemoError::io("find", directory.display(), error))?;
    let length = whole.as_os_str().len();
    let limit = SOCKET_PATH - LONGEST.len();
    if length > limit {
        return Err(DemoError::LongPath {
            directory: whole.display().to_string(),
            length,
            limit,
        });
    }
    Ok(whole)
}

pub(super) fn make(path: &Path) -> Result<(), DemoError> {
    let made = disk::create_private_directory(path);
    made.map_err(|error| DemoError::io("create", path.display(), error))
}

pub(super) fn write(path: &Path, text: &str) -> Result<(), DemoError> {
    let written = disk::replace_user_file(path, text.as_bytes(), 0o600);
    written.map_err(|error| DemoError::io("write", path.display(), error))
}

/// Removes a file or a directory if it exists.
pub(super) fn remove(path: &Path) -> Result<(), DemoError> {
    let removed = match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) => Err(error),
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(DemoError::io("remove", path.display(), error))
        }
        _ => Ok(()),
    }
}
