//! Presents the registry's content as plain directories for the off-site backup.
//!
//! The files are hard links. They take no space, and they outlive a deletion in the registry, so a slow upload
//! needs no lock on the registry or on a volume's repository.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Value, json};
use swarmer_core::state::State;
use swarmer_plan::registry::{Algorithm, Digest, ImageRecord, ManifestRecord, PREFIX, TagRecord};

use super::blobs::{Purpose, blocking};
use super::images::Images;
use super::index::{RESTIC, ResticFile};
use super::upload::hash;

#[derive(Default)]
pub(crate) struct Exported {
    pub(crate) files: u64,
    pub(crate) bytes: u64,
    /// The files that this server could not get, and the cause for the last of them.
    pub(crate) missing: u64,
    pub(crate) cause: String,
}

/// Returns the blobs that the images need, and the entries of an OCI image index for their tags.
fn image_index(state: &State) -> (BTreeSet<Digest>, Vec<Value>) {
    let mut manifests = BTreeMap::new();
    let mut tags = Vec::new();
    for (key, value, _) in state.internal_under(PREFIX) {
        match ImageRecord::parse(key) {
            Some(ImageRecord::Manifest { digest, .. }) => {
                let record = serde_json::from_slice::<ManifestRecord>(value).ok();
                manifests.extend(record.map(|record| (digest, record)));
            }
            Some(ImageRecord::Tag { repository, tag }) => {
                let record = serde_json::from_slice::<TagRecord>(value).ok();
                tags.extend(record.map(|record| (format!("{repository}:{tag}"), record.digest)));
            }
            None => {}
        }
    }
    let entry = |(name, digest): &(String, Digest)| {
        let manifest = manifests.get(digest)?;
        Some(json!({
            "mediaType": manifest.media_type,
            "digest": digest,
            "size": manifest.size,
            "annotations": { "org.opencontainers.image.ref.name": name },
        }))
    };
    let layers = manifests.values().flat_map(|manifest| &manifest.needs);
    let blobs = layers.chain(manifests.keys()).cloned().collect();
    (blobs, tags.iter().filter_map(entry).collect())
}

/// Returns the file's size. Some network file systems have no hard links.
fn link(from: &Path, to: &Path) -> io::Result<u64> {
    fs::create_dir_all(to.parent().unwrap_or(to))?;
    match fs::hard_link(from, to) {
        Ok(()) => Ok(fs::metadata(to)?.len()),
        Err(_) => fs::copy(from, to),
    }
}

impl Images {
    /// A directory for exports that is on the same file system as the blobs.
    pub(crate) fn export_directory(&self) -> PathBuf {
        self.blobs.root().join("export")
    }

    /// Writes the images of `state` as an OCI image layout.
    pub(crate) async fn export_images(&self, state: &State, into: &Path) -> io::Result<Exported> {
        let (blobs, manifests) = image_index(state);
        fs::create_dir_all(into)?;
        let index = json!({ "schemaVersion": 2, "manifests": manifests });
        fs::write(into.join("index.json"), index.to_string())?;
        fs::write(into.join("oci-layout"), r#"{"imageLayoutVersion":"1.0.0"}"#)?;
        let place = |digest: Digest| {
            let directory = into.join("blobs").join(digest.algorithm().as_str());
            (directory.join(digest.hex()), digest)
        };
        self.export(blobs.into_iter().map(place).collect()).await
    }

    /// Writes the cluster's own repository of a volume, as of `state`, in restic's layout for a local directory.
    pub(crate) async fn export_repository(
        &self,
        state: &State,
        volume: &str,
        into: &Path,
    ) -> io::Result<Exported> {
        let prefix = format!("{RESTIC}{volume}/");
        let mut files = Vec::new();
        for (key, value, _) in state.internal_under(&prefix) {
            let digest = serde_json::from_slice::<ResticFile>(value)?.digest;
            let hex = digest.hex();
            let path = match key[prefix.len()..].split_once('/') {
                None => into.join("config"),
                Some(("data", _)) => into.join("data").join(&hex[..2]).join(hex),
                Some((kind @ ("index" | "keys" | "snapshots"), _)) => into.join(kind).join(hex),
                Some(_) => continue,
            };
            files.push((path, digest));
        }
        self.export(files).await
    }

    async fn export(&self, files: Vec<(PathBuf, Digest)>) -> io::Result<Exported> {
        let mut exported = Exported::default();
        let mut present = Vec::new();
        for (path, digest) in files {
            match self.make_local(&digest).await {
                Ok(()) => present.push((path, digest)),
                Err(error) => {
                    exported.missing += 1;
                    exported.cause = error.to_string();
                }
            }
        }
        let blobs = Arc::clone(&self.blobs);
        blocking(move || {
            for (path, digest) in present {
                exported.bytes += link(&blobs.path(&digest), &path)?;
                exported.files += 1;
            }
            Ok(exported)
        })
        .await
    }

    /// Fetches a blob that only another server or the bucket has, unless that would fill the disk.
    async fn make_local(&self, digest: &Digest) -> io::Result<()> {
        if self.blobs.has(digest) || self.blobs.reveal(digest, Purpose::Request) {
            return Ok(());
        }
        if self.blobs.is_low() {
            return Err(io::Error::other(
                "the leader's disk for images is too full to download them",
            ));
        }
        self.fetch(digest, Purpose::Request).await
    }
}

/// Returns the blobs of an OCI image layout. Fails if one does not match its digest. Blocks.
pub(crate) fn checked_blobs(layout: &Path) -> io::Result<Vec<(Digest, PathBuf)>> {
    let mut blobs = Vec::new();
    for algorithm in Algorithm::ALL {
        let directory = layout.join("blobs").join(algorithm.as_str());
        for entry in fs::read_dir(directory).into_iter().flatten() {
            let path = entry?.path();
            let sum = hash(&mut File::open(&path)?, algorithm, |_| Ok(()))?;
            let digest = Digest::new(algorithm, sum.finish().as_ref());
            if !path.ends_with(digest.hex()) {
                let name = path.file_name().unwrap_or_default().display();
                return Err(io::Error::other(format!(
                    "the image blob {name} does not match its digest"
                )));
            }
            blobs.push((digest, path));
        }
    }
    Ok(blobs)
}

#[cfg(test)]
mod tests {
    use swarmer_api::digest::digest_of;

    use super::*;

    #[test]
    fn a_blob_with_other_content_is_refused() {
        let layout = tempfile::tempdir().unwrap();
        let digest = digest_of(b"layer", Algorithm::Sha256);
        let path = layout.path().join("blobs/sha256").join(digest.hex());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "layer").unwrap();
        assert_eq!(
            checked_blobs(layout.path()).unwrap(),
            [(digest, path.clone())]
        );
        fs::write(&path, "other").unwrap();
        assert!(checked_blobs(layout.path()).is_err());
    }
}
