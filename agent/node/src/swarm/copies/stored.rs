//! Stores Swarm snapshots and stack definitions on a server's disk. They contain secrets, so each file is encrypted
//! with the data key, which only servers have. A file's name is its digest.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::SystemTime;

use aws_lc_rs::digest::{SHA256, digest};
use swarmer_runtime::disk::{DataDir, DiskError};
use swarmer_runtime::pki::{DataKey, PkiError, open, seal};

use super::CopyError;

/// The older snapshots help if the Swarm was already damaged when the newest one was made.
const COPIES: usize = 3;

/// Where one kind of content is in the data directory, and the context for which it is encrypted.
#[derive(Clone, Copy)]
pub(crate) struct FileKind {
    pub(crate) directory: &'static str,
    pub(crate) context: &'static str,
}

pub(crate) const SWARM_FILES: FileKind = FileKind {
    directory: "swarm-copies",
    context: "swarm copy",
};
pub(crate) const DEPLOY_FILES: FileKind = FileKind {
    directory: "deploys",
    context: "deploy",
};

#[derive(Clone)]
pub struct StoredCopies {
    disk: DataDir,
    key: DataKey,
    kind: FileKind,
    /// The number of files that are kept. The oldest ones are removed first.
    most: usize,
}

impl StoredCopies {
    pub fn new(disk: DataDir, key: DataKey) -> Self {
        Self {
            disk,
            key,
            kind: SWARM_FILES,
            most: COPIES,
        }
    }

    /// The store for stack definitions. Only [`Self::keep_only`] removes them.
    pub fn of_deploys(disk: DataDir, key: DataKey) -> Self {
        Self {
            kind: DEPLOY_FILES,
            most: usize::MAX,
            ..Self::new(disk, key)
        }
    }

    pub fn seal(&self, packed: &[u8]) -> Result<Vec<u8>, PkiError> {
        seal(&self.key, self.kind.context, packed)
    }

    pub fn open(&self, sealed: &[u8]) -> Result<Vec<u8>, PkiError> {
        open(&self.key, self.kind.context, sealed)
    }

    /// Returns the decrypted content, or `None` if this server does not have it.
    pub fn read(&self, digest: &str) -> Result<Option<Vec<u8>>, CopyError> {
        let sealed = self.get(digest)?;
        let opened = sealed.map(|sealed| self.open(&sealed));
        Ok(opened.transpose()?)
    }

    pub fn has(&self, digest: &str) -> bool {
        self.name(digest)
            .is_some_and(|name| self.disk.path(&name).exists())
    }

    /// Returns the encrypted content, or `None` if this server does not have it.
    pub fn get(&self, digest: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.name(digest)
            .map_or(Ok(None), |name| self.disk.read(&name))
    }

    /// Stores encrypted content. Returns its digest, or `None` if that is not the `expected` one.
    pub fn put(&self, sealed: &[u8], expected: Option<&str>) -> Result<Option<String>, DiskError> {
        let found = hex::encode(digest(&SHA256, sealed));
        let fits = expected.is_none_or(|expected| expected == found);
        let Some(name) = self.name(&found).filter(|_| fits) else {
            return Ok(None);
        };
        self.disk.write_atomic(&name, sealed, 0o600)?;
        self.remove_old();
        Ok(Some(found))
    }

    /// Returns the modification time and the path of each file, the newest first.
    fn files(&self) -> Vec<(SystemTime, PathBuf)> {
        let entries = fs::read_dir(self.disk.path(self.kind.directory));
        let entries = entries.into_iter().flatten().flatten();
        let mut files: Vec<_> = entries
            .filter_map(|entry| Some((entry.metadata().ok()?.modified().ok()?, entry.path())))
            .collect();
        files.sort();
        files.reverse();
        files
    }

    /// A file that cannot be removed is tried again the next time.
    fn remove_old(&self) {
        for (_, old) in self.files().into_iter().skip(self.most) {
            let _ = fs::remove_file(old);
        }
    }

    /// Removes each file that has none of these digests and was written before `before`.
    pub fn keep_only(&self, digests: &BTreeSet<String>, before: SystemTime) {
        for (written, file) in self.files() {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            if written < before && !digests.contains(name.as_ref()) {
                let _ = fs::remove_file(&file);
            }
        }
    }

    /// Returns the path in the data directory, or `None` if `digest` is malformed.
    fn name(&self, digest: &str) -> Option<String> {
        let is_valid = digest.len() == 64 && digest.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_valid.then(|| format!("{}/{digest}", self.kind.directory))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_three_copies_are_kept_encrypted() {
        let directory = tempfile::tempdir().unwrap();
        let disk = DataDir::open(directory.path()).unwrap();
        let stored = StoredCopies::new(disk, DataKey::generate());
        let mut digests = Vec::new();
        for number in 0..5u8 {
            let sealed = stored.seal(&[number; 100]).unwrap();
            assert_eq!(
                stored.put(&sealed, Some("0")).unwrap(),
                None,
                "another's digest"
            );
            digests.push(stored.put(&sealed, None).unwrap().unwrap());
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        let kept: Vec<bool> = digests.iter().map(|digest| stored.has(digest)).collect();
        assert_eq!(kept, [false, false, true, true, true]);
        let newest = &digests[4];
        let sealed = stored.get(newest).unwrap().unwrap();
        assert!(!sealed.windows(20).any(|part| part == [4; 20]));
        assert_eq!(stored.read(newest).unwrap().unwrap(), [4; 100]);
        assert!(!stored.has("../node.json"));
    }

    #[tokio::test]
    async fn a_copy_of_0_1_0_brings_the_swarm_back() {
        let (_directory, disk) = crate::test_format_1::data_directory();
        let credentials = swarmer_api::credentials::load(&disk);
        let secrets = credentials.unwrap().unwrap().server.unwrap();
        let stored = StoredCopies::new(disk, DataKey::from_bytes(secrets.data_key));
        let digest = "a74a03b9fba092c822daef62463b66ecd584007bc6905d008ad9e8bc8e4ffd2b";
        let engine = tempfile::tempdir().unwrap();
        let root = engine.path().to_str().unwrap();
        super::super::restore(&stored, digest.to_owned(), root)
            .await
            .unwrap();
        let certificate = engine.path().join("swarm/certificates/swarm-node.crt");
        assert_eq!(fs::read_to_string(certificate).unwrap(), "certificate");
    }
}
