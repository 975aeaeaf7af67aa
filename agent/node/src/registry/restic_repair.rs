//! Repairs the cluster's own restic repositories where restic cannot.

use std::sync::Arc;

use hyper::header::HeaderMap;
use swarmer_cluster::store::StoreError;
use swarmer_plan::registry::Digest;
use swarmer_plan::volumes::PackSearch;

use super::blobs::blocking;
use super::images::Images;
use super::index::RESTIC;

impl Images {
    /// Deletes the keys of a repository that contains nothing else, as after an interrupted `restic init`.
    pub(crate) async fn remove_unused_restic_keys(&self, volume: &str) -> Result<(), StoreError> {
        let is_current = self.index.refresh().await;
        let files = self.index.restic_files(&format!("{RESTIC}{volume}/"));
        let keys = format!("{RESTIC}{volume}/keys/");
        if is_current && files.iter().all(|(name, _)| name.starts_with(&keys)) {
            for (name, _) in files {
                self.index.write(name, None).await?;
            }
        }
        Ok(())
    }

    /// Deletes this server's replica of a pack if it is damaged. The pack itself is only removed from the repository
    /// if all servers answer that they do not have it, and the registry has no bucket.
    pub(crate) async fn remove_lost_restic_pack(
        &self,
        volume: &str,
        id: &str,
    ) -> Result<(), StoreError> {
        let Some(digest) = Digest::parse(&format!("sha256:{id}")) else {
            return Ok(());
        };
        let blobs = Arc::clone(&self.blobs);
        let checked = digest.clone();
        if let Err(error) = blocking(move || blobs.check(&checked, |_| Ok(()))).await {
            tracing::warn!(%digest, %error, "cannot read a pack of a backup repository");
            return Ok(());
        }
        let unreachable_servers = self.peers.lapsed().len();
        let refusal = self.blob(&digest, &HeaderMap::new()).await.err();
        let search = PackSearch {
            is_not_found: refusal.is_some_and(|refusal| refusal.is_not_found()),
            // A server may lose or regain its lease during the search.
            unreachable_servers: unreachable_servers.max(self.peers.lapsed().len()),
            has_bucket: self.bucket.is_some(),
        };
        if search.is_lost() {
            let name = format!("{RESTIC}{volume}/data/{id}");
            self.index.write(name, None).await?;
        }
        Ok(())
    }
}
