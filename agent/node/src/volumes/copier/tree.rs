//! Paths in a folder whose content is not trusted.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};

/// A pipe does not block this.
pub(super) fn open_in(root: &File, path: &[u8], flags: OFlags) -> io::Result<File> {
    let flags = match flags.contains(OFlags::PATH) {
        true => flags,
        false => flags | OFlags::NONBLOCK | OFlags::NOCTTY,
    };
    let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let inside = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    Ok(openat2(root, path, flags, Mode::empty(), inside)?.into())
}

/// The folder that a path's last name is in, and that name.
pub(super) fn parent_in<'p>(root: &File, path: &'p [u8]) -> io::Result<(File, &'p [u8])> {
    let mut parts = path.rsplitn(2, |byte| *byte == b'/');
    match (parts.next(), parts.next()) {
        (Some(name), Some(parent)) if !matches!(name, b"" | b"." | b"..") => {
            Ok((open_in(root, parent, OFlags::DIRECTORY)?, name))
        }
        _ => Err(io::ErrorKind::InvalidFilename.into()),
    }
}

pub(super) fn naming(path: &[u8], error: &io::Error) -> io::Error {
    let path = String::from_utf8_lossy(path);
    io::Error::new(error.kind(), format!("{path:?}: {error}"))
}

/// A file or folder that need not be there.
pub(crate) fn remove_all(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(about) if about.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
