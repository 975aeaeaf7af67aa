//! Finds what version 0.1.0 stored under a short name: `v2web` as `web`.

use swarmer_plan::registry::{
    Digest, ManifestRecord, Repository, TagRecord, manifest_key, short_name, tag_key, wanted,
};

use super::answer::Refusal;
use super::images::Images;
use super::index::{FRESH_WITHIN, Index};

impl Images {
    /// The manifest that a tag or digest names.
    pub(super) async fn find(
        &self,
        repository: &str,
        reference: &str,
    ) -> Option<(Digest, ManifestRecord)> {
        self.index.refresh().await;
        let found = self.index.manifest(repository, reference);
        if found.is_some() {
            return found;
        }
        let stored = self.index.under_short_name(repository)?;
        let (digest, tag) = match Digest::parse(reference) {
            Some(digest) => (digest, None),
            None => {
                let record = stored.tags.get(reference)?;
                let tag = TagRecord::new(record.shared()?.clone(), record.pushed);
                (tag.digest.clone(), Some((reference.to_owned(), tag)))
            }
        };
        let key = match &tag {
            Some(_) => tag_key(repository, reference),
            None => manifest_key(repository, &digest),
        };
        let record = stored.manifests.get(&digest)?.clone();
        if self.index.has(&key) || record.own_name {
            return None;
        }
        // containerd pushes nothing that the registry has already. So this becomes the repository's own,
        // and outlives the other one's. Without a leader it is answered all the same.
        let taken = self.index.take(repository, &stored, &digest, tag);
        if !matches!(tokio::time::timeout(FRESH_WITHIN, taken).await, Ok(Ok(()))) {
            tracing::debug!(%repository, %reference, "cannot record an image under its full repository name yet; serving it from the name under which version 0.1.0 stored it");
        }
        Some((digest, record))
    }
}

impl Index {
    fn under_short_name(&self, repository: &str) -> Option<Repository> {
        self.repository(&short_name(repository)?)
    }

    /// Whether a lookup in this repository can find an image of another one.
    pub(super) fn falls_back_to_short_name(&self, repository: &str) -> bool {
        let stored = self.under_short_name(repository).unwrap_or_default();
        stored.manifests.values().any(|record| !record.own_name)
    }

    /// Records an image with all its parts; its tag comes last.
    async fn take(
        &self,
        repository: &str,
        stored: &Repository,
        digest: &Digest,
        tag: Option<(String, TagRecord)>,
    ) -> Result<(), Refusal> {
        let parts = wanted(stored, std::iter::once(digest)).into_iter();
        for part in parts.filter(|part| *part != digest) {
            self.take_one(repository, stored, part, None).await?;
        }
        self.take_one(repository, stored, digest, tag).await
    }

    async fn take_one(
        &self,
        repository: &str,
        stored: &Repository,
        digest: &Digest,
        tag: Option<(String, TagRecord)>,
    ) -> Result<(), Refusal> {
        let Some(record) = stored.manifests.get(digest) else {
            return Ok(());
        };
        let record = ManifestRecord {
            own_name: true,
            ..record.clone()
        };
        let tags = tag.into_iter().collect();
        self.put(repository, digest, &record, tags).await
    }

    /// `None`: there is no such repository.
    pub(super) fn tags(&self, repository: &str) -> Option<Vec<String>> {
        let own = self.repository(repository);
        let stored = self.under_short_name(repository).unwrap_or_default();
        let shared = stored.tags.into_iter().filter(|(tag, record)| {
            record.shared().is_some() && !self.has(&tag_key(repository, tag))
        });
        let shared: Vec<String> = shared.map(|(tag, _)| tag).collect();
        if own.is_none() && shared.is_empty() {
            return None;
        }
        let mut tags: Vec<String> = own.unwrap_or_default().tags.into_keys().collect();
        tags.extend(shared);
        tags.sort_unstable();
        Some(tags)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering;

    use rustls::RootCertStore;
    use swarmer_cluster::store::test_leader::{Cluster, member};
    use swarmer_core::model::{NodeId, Op, Role};
    use swarmer_plan::registry::Algorithm;

    use super::*;
    use crate::registry::Peers;

    fn digest(byte: u8) -> Digest {
        Digest::new(Algorithm::Sha256, &[byte; 32])
    }

    /// The entries of an image that version 0.1.0 stored, with a part that is a manifest, too.
    fn store_as_0_1_0(cluster: &Cluster, repository: &str, tag: &str, byte: u8) {
        let image = digest(byte);
        let part = digest(byte + 100);
        let record = r#"{"media_type":"m","size":1,"content":1,"pushed":5"#;
        for (key, value) in [
            (manifest_key(repository, &part), format!("{record}}}")),
            (
                manifest_key(repository, &image),
                format!(r#"{record},"needs":["{part}"]}}"#),
            ),
            (
                tag_key(repository, tag),
                format!(r#"{{"digest":"{image}","pushed":5}}"#),
            ),
        ] {
            let value = Some(value.into());
            let expect = None;
            cluster.apply(Op::InternalPut { key, value, expect });
        }
    }

    async fn push(images: &Images, repository: &str, tag: &str, byte: u8) {
        let record = ManifestRecord {
            media_type: "m".into(),
            size: 1,
            content: 1,
            pushed: 9,
            needs: Vec::new(),
            subject: None,
            built: None,
            own_name: true,
        };
        let digest = digest(byte);
        let tags = vec![(tag.to_owned(), TagRecord::new(digest.clone(), 9))];
        let put = images.index.put(repository, &digest, &record, tags);
        put.await.unwrap();
    }

    #[tokio::test]
    async fn what_version_0_1_0_stored_under_a_short_name_is_found_until_it_is_pushed_again() {
        let cluster = Cluster::of(vec![member(1, Role::Server)]);
        let directory = tempfile::tempdir().unwrap();
        let tls = swarmer_runtime::pki::tls::client_builder()
            .with_root_certificates(RootCertStore::empty());
        let tls = Arc::new(tls.with_no_client_auth());
        let peers = Peers::new(NodeId::from_u128(1), cluster.store(), tls, 1);
        let images = Images::open(directory.path(), peers, None).unwrap();
        for (tag, byte) in [("1", 1), ("2", 2), ("3", 3), ("4", 4)] {
            store_as_0_1_0(&cluster, "web", tag, byte);
        }
        let means = async |repository: &str, tag: &str| {
            let found = images.find(repository, tag).await;
            found.map(|(digest, _)| digest)
        };

        // Pushed under its own name since: what it meant is still there for the longer names.
        push(&images, "web", "2", 20).await;
        push(&images, "web", "5", 50).await;
        assert_eq!(means("web", "2").await, Some(digest(20)));
        assert_eq!(means("v2web", "2").await, Some(digest(2)));
        assert_eq!(means("v2web", "5").await, None);
        assert_eq!(means("v2web", digest(50).as_str()).await, None);
        let tags = images.index.tags("v2web").unwrap();
        assert_eq!(tags, ["1", "2", "3", "4"]);
        assert_eq!(images.index.tags("v2other"), None);

        // Once asked for, an image and its parts outlive those with the short name.
        assert_eq!(means("v2web", "1").await, Some(digest(1)));
        for byte in [1, 101] {
            let gone = images.index.delete_manifest("web", &digest(byte)).await;
            gone.unwrap();
        }
        assert_eq!(means("web", "1").await, None);
        assert_eq!(means("v2web", "1").await, Some(digest(1)));
        assert!(images.index.needed().contains(&digest(101)));

        // Pushed again, then deleted: the old image does not come back.
        push(&images, "v2web", "3", 30).await;
        assert_eq!(means("v2web", "3").await, Some(digest(30)));
        images.index.delete_tag("v2web", "3").await.unwrap();
        assert_eq!(means("v2web", "3").await, None);
        assert_eq!(means("web", "3").await, Some(digest(3)));
        assert_eq!(images.index.tags("v2web").unwrap(), ["1", "2", "4"]);

        cluster.leaderless.store(true, Ordering::SeqCst);
        assert_eq!(means("v2web", "4").await, Some(digest(4)));
    }
}
