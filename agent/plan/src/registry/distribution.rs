//! The files of CNCF Distribution, which stored images before, and in whose directories S3 keeps them.
//!
//! `docker/registry/v2/blobs/sha256/ab/abcd…/data` is content;
//! `docker/registry/v2/repositories/NAME/_manifests/` has `revisions/sha256/…/link` for each manifest and
//! `tags/TAG/current/link` for each tag. Links contain a digest.

use super::digest::Digest;
use super::names::{is_repository, is_tag};

const ROOT: &str = "docker/registry/v2";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OldFile {
    Blob(Digest),
    Manifest {
        repository: String,
        digest: Digest,
    },
    /// The file's content is the digest of what it means.
    Tag {
        repository: String,
        tag: String,
    },
}

pub fn blob_path(digest: &Digest) -> String {
    let algorithm = digest.algorithm().as_str();
    let hex = digest.hex();
    let first = hex.get(..2).unwrap_or_default();
    format!("{ROOT}/blobs/{algorithm}/{first}/{hex}/data")
}

impl OldFile {
    /// `None`: it is of no use for us.
    pub fn parse(path: &str) -> Option<Self> {
        let path = path.strip_prefix(ROOT)?;
        if let Some(blob) = path.strip_prefix("/blobs/") {
            let mut parts = blob.strip_suffix("/data")?.split('/');
            let algorithm = parts.next()?;
            let _prefix = parts.next()?;
            let hex = parts.next()?;
            return Digest::parse(&format!("{algorithm}:{hex}")).map(Self::Blob);
        }
        let repositories = path.strip_prefix("/repositories/")?;
        let (repository, file) = repositories.split_once("/_manifests/")?;
        let repository = is_repository(repository).then(|| repository.to_owned())?;
        if let Some(tag) = file.strip_prefix("tags/") {
            let tag = tag
                .strip_suffix("/current/link")
                .filter(|tag| is_tag(tag))?;
            let tag = tag.to_owned();
            return Some(Self::Tag { repository, tag });
        }
        let revision = file.strip_prefix("revisions/")?.strip_suffix("/link")?;
        let digest = Digest::parse(&revision.replacen('/', ":", 1))?;
        Some(Self::Manifest { repository, digest })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Algorithm;

    #[test]
    fn distribution_s_files_are_recognized() {
        let digest = Digest::new(Algorithm::Sha256, &[15; 32]);
        let hex = "0f".repeat(32);
        let repository = "team/app".to_owned();
        let path = format!("{ROOT}/blobs/sha256/0f/{hex}/data");
        assert_eq!(blob_path(&digest), path);
        assert_eq!(OldFile::parse(&path), Some(OldFile::Blob(digest.clone())));
        let manifests = format!("{ROOT}/repositories/team/app/_manifests");
        let found = OldFile::parse(&format!("{manifests}/revisions/sha256/{hex}/link"));
        let manifest = OldFile::Manifest {
            repository: repository.clone(),
            digest,
        };
        assert_eq!(found, Some(manifest));
        let found = OldFile::parse(&format!("{manifests}/tags/1.0/current/link"));
        let tag = "1.0".to_owned();
        assert_eq!(found, Some(OldFile::Tag { repository, tag }));
        for other in [
            "",
            "docker/registry/v2/blobs/sha256/0f/x/data",
            &format!("{manifests}/tags/1.0/index/sha256/{hex}/link"),
            &format!("{ROOT}/repositories/team/app/_layers/sha256/{hex}/link"),
            &format!("{ROOT}/repositories/../_manifests/tags/1/current/link"),
        ] {
            assert_eq!(OldFile::parse(other), None, "{other}");
        }
    }
}
