//! Takes over what CNCF Distribution has stored, in a folder or in a bucket.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::answer::Refusal;
use super::images::Images;
use swarmer_core::plan::registry::{Digest, Manifest, ManifestRecord, OldFile, TagRecord};
use swarmer_runtime::task::clock;

/// In the folder of the images.
const OLD: &str = "docker";

/// A manifest that Distribution has stored, with the tags that mean it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OldImage {
    pub(super) repository: String,
    pub(super) digest: Digest,
    pub(super) tags: Vec<String>,
}

/// `tags`: each with what it means.
pub(super) fn images(files: &[OldFile], tags: &[(OldFile, Digest)]) -> Vec<OldImage> {
    let manifests = files.iter().filter_map(|file| match file {
        OldFile::Manifest { repository, digest } => Some((repository, digest)),
        _ => None,
    });
    let images = manifests.map(|(own, digest)| {
        let mine = tags.iter().filter(|(_, means)| means == digest);
        let tags = mine.filter_map(|(file, _)| match file {
            OldFile::Tag { repository, tag } if repository == own => Some(tag.clone()),
            _ => None,
        });
        OldImage {
            repository: own.clone(),
            digest: digest.clone(),
            tags: tags.collect(),
        }
    });
    images.collect()
}

impl Images {
    /// Records an image whose content is here, or in the bucket. Tags that mean something already stay.
    pub(super) async fn take_over(&self, image: &OldImage) -> Result<(), Refusal> {
        let content = self.read(&image.digest).await;
        let content = content.ok_or_else(|| Refusal::no_blob(&image.digest))?;
        let manifest = Manifest::parse(&content, "application/vnd.oci.image.manifest.v1+json");
        let manifest = manifest.map_err(Refusal::manifest)?;
        let known = self.index.repository(&image.repository).unwrap_or_default();
        let tags = image
            .tags
            .iter()
            .filter(|tag| !known.tags.contains_key(*tag));
        let now = clock::unix_millis() / 1000;
        let tag = |tag: &String| (tag.clone(), TagRecord::new(image.digest.clone(), now));
        let tags = tags.map(tag).collect();
        let record = ManifestRecord::new(manifest, content.len(), now);
        let (repository, digest) = (&image.repository, &image.digest);
        self.index.put(repository, digest, &record, tags).await
    }

    /// Takes over the folder that Distribution had on this server, and deletes it.
    pub(super) async fn take_over_folder(&self) -> io::Result<()> {
        let old = self.blobs.root().join(OLD);
        if !old.exists() {
            return Ok(());
        }
        let (blobs, root) = (std::sync::Arc::clone(&self.blobs), old.clone());
        let (files, tags) = super::blobs::blocking(move || {
            let (mut files, mut tags) = (Vec::new(), Vec::new());
            for path in walk(&root)? {
                let name = path.strip_prefix(blobs.root()).unwrap_or(&path);
                match OldFile::parse(&name.display().to_string()) {
                    Some(OldFile::Blob(digest)) => blobs.adopt(&path, &digest)?,
                    Some(tag @ OldFile::Tag { .. }) => {
                        let means = Digest::parse(fs::read_to_string(&path)?.trim());
                        tags.extend(means.map(|means| (tag, means)));
                    }
                    Some(manifest) => files.push(manifest),
                    None => {}
                }
            }
            Ok((files, tags))
        })
        .await?;
        let images = images(&files, &tags);
        for image in &images {
            let name = &image.repository;
            if let Err(error) = self.take_over(image).await {
                tracing::warn!(%name, digest = %image.digest, %error, "skipping an incomplete image while importing from the previous registry (CNCF Distribution)");
            }
        }
        tracing::info!(
            images = images.len(),
            "imported the images of the previous registry (CNCF Distribution)"
        );
        fs::remove_dir_all(old)
    }
}

fn walk(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => files.extend(walk(&entry.path())?),
            false => files.push(entry.path()),
        }
    }
    Ok(files)
}
