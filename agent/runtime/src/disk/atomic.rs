//! Atomic, durable replacement of files.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown,
};
use std::path::{Path, PathBuf};

use super::error::DiskError;

/// Writes `bytes` to a new file next to `path`, syncs it, and renames it into place. One writer at a
/// time per path.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), DiskError> {
    replace_through("new", path, bytes, mode)?;
    sync_parent(path)
}

/// Like [`replace`], for a file in a user's directory. Several processes may write it at the same
/// time. The directory is not synced, because shared directories and some network file systems refuse that.
pub fn replace_user_file(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let suffix = std::process::id().to_string();
    Ok(replace_through(&suffix, path, bytes, mode)?)
}

/// Follows symbolic links, also to a file that does not exist yet.
pub fn link_target(path: &Path) -> PathBuf {
    fs::canonicalize(path).unwrap_or_else(|_| match (fs::read_link(path), path.parent()) {
        (Ok(link), Some(directory)) => directory.join(link),
        _ => path.to_owned(),
    })
}

/// Replaces or creates a configuration file of the user. Symbolic links to it, its owner and its mode are kept.
pub fn edit(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = link_target(path);
    let Ok(before) = fs::metadata(&path) else {
        return Ok(replace(&path, bytes, 0o644)?);
    };
    match replace(&path, bytes, before.mode() & 0o7777).map_err(io::Error::from) {
        Ok(()) => chown(&path, Some(before.uid()), Some(before.gid())),
        // A file that is a mount point cannot be replaced.
        Err(error) if error.kind() == ErrorKind::ResourceBusy => fs::write(&path, bytes),
        Err(error) => Err(error),
    }
}

fn replace_through(suffix: &str, path: &Path, bytes: &[u8], mode: u32) -> Result<(), DiskError> {
    let new = path.with_added_extension(suffix);
    let written = write_new(&new, bytes, mode)
        .and_then(|()| fs::rename(&new, path).map_err(DiskError::io("replace", path)));
    if written.is_err() {
        // Report the first error. A leftover temporary file is overwritten by the next write.
        let _ = fs::remove_file(&new);
    }
    written
}

/// Removes `path` durably. A missing file is not an error.
pub fn remove(path: &Path) -> Result<(), DiskError> {
    match fs::remove_file(path) {
        Ok(()) => sync_parent(path),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(DiskError::io("remove", path)(error)),
    }
}

pub(super) fn rename(from: &Path, to: &Path) -> Result<(), DiskError> {
    fs::rename(from, to).map_err(DiskError::io("rename", from))?;
    sync_parent(to)
}

/// Removes `path` recursively.
pub(super) fn remove_all(path: &Path) -> Result<(), DiskError> {
    if !path.is_dir() {
        return remove(path);
    }
    fs::remove_dir_all(path).map_err(DiskError::io("remove", path))?;
    sync_parent(path)
}

/// Returns the file's content, or `None` if the file does not exist.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, DiskError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(DiskError::io("read", path)(error)),
    }
}

/// Creates a directory (0700) and its parents, without syncing them.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    builder.recursive(true).mode(0o700).create(path)
}

/// Creates a directory (0700) and its parents, durably. The parent of an existing directory is synced too, because a
/// process may have crashed between creating the directory and syncing its parent.
pub fn make_directory(path: &Path) -> Result<(), DiskError> {
    let new: Vec<&Path> = path.ancestors().take_while(|p| !p.exists()).collect();
    create_private_directory(path).map_err(DiskError::io("create the directory", path))?;
    if new.is_empty() {
        return match sync_parent(path) {
            // Another user created the directory, in a parent that this process cannot open.
            Err(error) if error.is_not_permitted() => Ok(()),
            synced => synced,
        };
    }
    new.into_iter().try_for_each(sync_parent)
}

fn write_new(path: &Path, bytes: &[u8], mode: u32) -> Result<(), DiskError> {
    // A leftover temporary file may have a different mode.
    remove(path)?;
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)
        .map_err(DiskError::io("create", path))?;
    file.write_all(bytes)
        .map_err(DiskError::io("write", path))?;
    // This undoes the umask. File systems without modes, such as FAT, refuse it.
    if let Err(error) = file.set_permissions(fs::Permissions::from_mode(mode))
        && !matches!(
            error.kind(),
            ErrorKind::PermissionDenied | ErrorKind::Unsupported
        )
    {
        return Err(DiskError::io("set the mode of", path)(error));
    }
    file.sync_all().map_err(DiskError::io("sync", path))
}

/// Syncs the directory that contains `path`. A rename or a new file is not durable until then.
fn sync_parent(path: &Path) -> Result<(), DiskError> {
    let Some(parent) = path.parent() else {
        return Ok(());
    };
    let parent = if parent.as_os_str().is_empty() {
        Path::new(".")
    } else {
        parent
    };
    File::open(parent)
        .and_then(|directory| directory.sync_all())
        .map_err(DiskError::io("sync the directory", parent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_replacement_changes_nothing_and_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("taken");
        fs::create_dir_all(path.join("inside")).unwrap();
        let error = replace(&path, b"new", 0o600).unwrap_err();
        assert!(error.to_string().starts_with("cannot replace /"), "{error}");
        assert!(path.join("inside").is_dir());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_temporary_file_left_by_a_crash_is_replaced_with_its_mode() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        fs::write(dir.path().join("key.new"), "half").unwrap();
        replace(&path, b"whole", 0o600).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"whole");
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        replace(&path, b"open", 0o644).unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o644);
    }
}
