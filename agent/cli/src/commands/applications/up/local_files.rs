//! Gives the translation access to this machine's files.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use swarmer_compose::{LocalEntry, LocalFiles};
use swarmer_runtime::disk::bounded::{self, DEFAULT_LIMIT};

pub(super) struct Disk;

impl LocalFiles for Disk {
    fn entry(&self, path: &str) -> Result<Option<LocalEntry>, String> {
        match fs::metadata(path) {
            Ok(metadata) if metadata.is_file() => Ok(Some(LocalEntry::File {
                bytes: metadata.len(),
                is_executable: metadata.permissions().mode() & 0o111 != 0,
            })),
            Ok(metadata) if metadata.is_dir() => Ok(Some(LocalEntry::Directory)),
            Ok(_) => Ok(Some(LocalEntry::Other)),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                Ok(None)
            }
            Err(error) => Err(error.to_string()),
        }
    }

    fn list(&self, path: &str, limit: usize) -> Result<Vec<String>, String> {
        let entries = fs::read_dir(path).map_err(|error| error.to_string())?;
        let names = entries.take(limit).map(|entry| {
            let name = entry.map_err(|error| error.to_string())?.file_name();
            name.into_string()
                .map_err(|name| format!("the name {} is not UTF-8", name.display()))
        });
        names.collect()
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, String> {
        bounded::read(path, DEFAULT_LIMIT).map_err(|error| error.to_string())
    }

    fn mode_and_owner(&self, path: &str) -> Option<(u32, u32)> {
        fs::metadata(path)
            .ok()
            .map(|metadata| (metadata.mode(), metadata.uid()))
    }

    fn stays_inside(&self, path: &str, directory: &str) -> bool {
        let resolved = (fs::canonicalize(path), fs::canonicalize(directory));
        matches!(resolved, (Ok(path), Ok(directory)) if path.starts_with(&directory))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_links_within_a_directory_stay_inside() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name).display().to_string();
        fs::create_dir(path("conf")).unwrap();
        fs::write(path("conf/site"), "").unwrap();
        fs::write(path("conf-key"), "").unwrap();
        symlink("site", path("conf/enabled")).unwrap();
        symlink("../conf-key", path("conf/key")).unwrap();
        symlink("conf", path("linked")).unwrap();
        assert!(Disk.stays_inside(&path("linked/enabled"), &path("linked")));
        assert!(!Disk.stays_inside(&path("conf/key"), &path("conf")));
    }
}
