//! Takes over what CNCF Distribution has stored, in a directory or in a bucket.

use std::{fs, io};

use swarmer_plan::registry::{Digest, Manifest, ManifestRecord, OldFile, TagRecord};
use swarmer_runtime::task::clock;
use walkdir::WalkDir;

use super::answer::Refusal;
use super::images::Images;

/// In the directory of the images.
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
        let content = self.read(&image.digest).await?;
        let manifest = Manifest::parse(&content, "application/vnd.oci.image.manifest.v1+json");
        let manifest = manifest.map_err(Refusal::manifest)?;
        let known = self.index.repository(&image.repository).unwrap_or_default();
        let tags = image
            .tags
            .iter()
            .filter(|tag| !known.tags.contains_key(*tag));
        let now = clock::unix_millis().as_secs();
        let tag = |tag: &String| (tag.clone(), TagRecord::new(image.digest.clone(), now));
        let tags = tags.map(tag).collect();
        let record = ManifestRecord::new(manifest, content.len(), now);
        let repository = &image.repository;
        let digest = &image.digest;
        self.index.put(repository, digest, &record, tags).await
    }

    /// Imports the directory that Distribution had on this server, and deletes it. After an error, the directory
    /// stays, and the next call continues the import.
    pub(super) async fn take_over_directory(&self) -> io::Result<()> {
        let old = self.blobs.root().join(OLD);
        if !old.exists() {
            return Ok(());
        }
        let blobs = std::sync::Arc::clone(&self.blobs);
        let root = old.clone();
        let (files, tags) = super::blobs::blocking(move || {
            let mut files = Vec::new();
            let mut tags = Vec::new();
            let entries: Result<Vec<_>, _> = WalkDir::new(&root).into_iter().collect();
            for file in entries?.iter().filter(|entry| !entry.file_type().is_dir()) {
                let path = file.path();
                let name = path.strip_prefix(blobs.root()).unwrap_or(path);
                match OldFile::parse(&name.display().to_string()) {
                    Some(OldFile::Blob(digest)) => blobs.adopt(path, &digest)?,
                    Some(tag @ OldFile::Tag { .. }) => {
                        let means = Digest::parse(fs::read_to_string(path)?.trim());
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
                if !error.is_about_image() {
                    return Err(io::Error::other(error.to_string()));
                }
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

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use swarmer_cluster::store::test_leader::Cluster;
    use swarmer_core::model::NodeId;
    use swarmer_runtime::pki::tls;

    use super::super::peers::Peers;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_import_without_a_leader_loses_no_tag() {
        let directory = tempfile::tempdir().unwrap();
        let manifest = r#"{"schemaVersion": 2, "manifests": []}"#;
        let hex = "0a4be3fb1364bd1528d01ef54e2d12aa989d343f6f2fbe996e150a28e2b4a580";
        let digest = format!("sha256:{hex}");
        let tags = "repositories/app/_manifests";
        for (name, text) in [
            (format!("blobs/sha256/0a/{hex}/data"), manifest),
            (format!("{tags}/revisions/sha256/{hex}/link"), &digest),
            (format!("{tags}/tags/1/current/link"), &digest),
        ] {
            let path = directory.path().join("docker/registry/v2").join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let cluster = Cluster::of(Vec::new());
        let peers = Peers::new(
            NodeId::from_u128(1),
            cluster.store(),
            tls::any_server_config(),
            1,
        );
        let images = Images::open(directory.path(), peers, None).unwrap();

        cluster.leaderless.store(true, Ordering::SeqCst);
        assert!(images.take_over_directory().await.is_err());
        cluster.leaderless.store(false, Ordering::SeqCst);
        images.take_over_directory().await.unwrap();
        assert!(
            images
                .index
                .repository("app")
                .unwrap()
                .tags
                .contains_key("1")
        );
        assert!(!directory.path().join(OLD).exists());
    }
}
