//! Copies outside images into this registry: the engine pushes each architecture, and an index then joins them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use swarmer_api::digest::digest_of;
use swarmer_cluster::peers::inventory;
use swarmer_core::model::{MemberStatus, size};
use swarmer_plan::image_copies::{MissingCopy, has_capacity, index_of};
use swarmer_plan::registry::{Algorithm, Manifest, ManifestRecord, TagRecord};
use swarmer_plan::spec::json::items;
use swarmer_runtime::disk::space;
use swarmer_runtime::task::{self, clock};

use super::answer::Refusal;
use super::images::Images;
use crate::deploys::{CopyResult, StartCopy};
use crate::docker::LocalEngine;
use crate::docker::image_copies::{TRANSFER_TIMEOUT, has_architecture};

pub struct ImageCopier {
    images: Images,
    engine: Arc<LocalEngine>,
    /// Held while a tag names the image of another architecture.
    foreign_pull: tokio::sync::Mutex<()>,
}

impl ImageCopier {
    /// Returns the function that starts a copy in the background, or joins the one that is already running.
    pub fn starter(images: Images, engine: Arc<LocalEngine>) -> StartCopy {
        let copier = Arc::new(Self {
            images,
            engine,
            foreign_pull: tokio::sync::Mutex::default(),
        });
        let running: Mutex<BTreeMap<_, CopyResult>> = Mutex::default();
        Box::new(move |missing: MissingCopy, login: Option<String>| {
            let mut running = running.lock();
            running.retain(|_, result| result.peek().is_none());
            let key = (missing.repository.clone(), missing.architectures.clone());
            let result = running.entry(key).or_insert_with(|| {
                let result = Arc::clone(&copier).run(missing, login).boxed().shared();
                let _ = task::spawn("image-copy", result.clone().map(drop));
                result
            });
            result.clone()
        })
    }

    async fn run(
        self: Arc<Self>,
        missing: MissingCopy,
        login: Option<String>,
    ) -> Result<(), String> {
        let result = self.copy(&missing, login.as_deref()).await;
        let image = missing.image;
        match &result {
            Ok(()) => tracing::info!(image, "copied an outside image into the registry"),
            Err(why) => tracing::warn!(
                image,
                "cannot copy an outside image into the registry: {why}"
            ),
        }
        result
    }

    /// If only some architectures fail, the others still become a copy.
    async fn copy(&self, missing: &MissingCopy, login: Option<&str>) -> Result<(), String> {
        let repository = missing.repository.as_deref();
        let repository = repository.ok_or("its name is too long or unusual for a repository")?;
        let image = &missing.image;
        let registry_root = self.images.blobs.root();
        check_room(registry_root, 0)?;
        if self.engine.inspect_image(image).await.is_none()
            && let Some(root) = self.engine.image_root().await
        {
            check_room(&root, 0)?;
        }
        let pulled = self.engine.pull_missing(image, login).await;
        let local = self.engine.inspect_image(image).await;
        let bytes = local.as_ref().and_then(|found| found["Size"].as_u64());
        let mut parts = BTreeMap::new();
        let mut failure = None;
        for architecture in &missing.architectures {
            let target = format!("{}/{repository}:{}", missing.host, part_tag(architecture));
            let pushed = async {
                check_room(registry_root, bytes.unwrap_or(0))?;
                if let Some(found) = &local
                    && has_architecture(found, architecture)
                {
                    return self.engine.push_as(image, architecture, &target).await;
                }
                let by_other = self.push_from_other_server(image, architecture, &target);
                if by_other.await {
                    return Ok(());
                }
                if let Err(why) = &pulled
                    && !why.contains("no match")
                {
                    return Err(why.clone());
                }
                let _turn = self.foreign_pull.lock().await;
                let pushed = self
                    .engine
                    .push_foreign_as(image, architecture, &target, login);
                pushed
                    .await
                    .map_err(|why| format!("for {architecture}: {why}"))
            };
            match pushed.await {
                Ok(()) => {
                    let part = self.images.part(repository, architecture).await;
                    let part = part.ok_or("the registry does not have the pushed manifest")?;
                    parts.insert(architecture.clone(), part);
                }
                Err(why) => failure = Some(why),
            }
        }
        if !parts.is_empty() {
            let joined = self.images.join_parts(repository, &parts).await;
            joined.map_err(|refusal| refusal.to_string())?;
        }
        failure.map_or(Ok(()), Err)
    }

    /// Another server may still have an image that its registry has deleted. Workers are not trusted with a copy.
    async fn push_from_other_server(&self, image: &str, architecture: &str, target: &str) -> bool {
        let store = self.images.peers.store();
        let me = self.images.peers.me();
        let servers: Vec<_> = store.state().servers().cloned().collect();
        for server in servers {
            if server.status != MemberStatus::Alive || server.id == me {
                continue;
            }
            let names = [image, architecture, target].map(str::to_owned);
            let pushed = inventory::push(store, &server, names, TRANSFER_TIMEOUT).await;
            if pushed.is_ok() {
                return true;
            }
        }
        false
    }
}

/// The tag of an architecture's manifest, until the index has it.
fn part_tag(architecture: &str) -> String {
    format!("part-{architecture}")
}

fn check_room(directory: &Path, bytes: u64) -> Result<(), String> {
    match space(directory) {
        Ok(disk) if !has_capacity(disk.total, disk.free, bytes) => Err(format!(
            "the server's disk is low on space, with {} free for {}",
            size(disk.free),
            directory.display()
        )),
        _ => Ok(()),
    }
}

impl Images {
    /// The descriptor of the manifest that an engine has pushed. Docker's containerd store may push a whole index.
    async fn part(&self, repository: &str, architecture: &str) -> Option<Value> {
        let (digest, record) = self.find(repository, &part_tag(architecture)).await?;
        let content: Value = serde_json::from_slice(&self.read(&digest).await.ok()?).ok()?;
        if content["manifests"].is_array() {
            let mut listed = items(&content["manifests"]);
            return listed
                .find(|manifest| manifest["platform"]["architecture"] == architecture)
                .cloned();
        }
        Some(json!({ "mediaType": record.media_type, "digest": digest, "size": record.size }))
    }

    async fn join_parts(
        &self,
        repository: &str,
        parts: &BTreeMap<String, Value>,
    ) -> Result<(), Refusal> {
        let (tag, index) = index_of(parts);
        let bytes = bytes::Bytes::from(index.to_string());
        let digest = digest_of(&bytes, Algorithm::Sha256);
        let manifest = Manifest::parse(&bytes, "").map_err(Refusal::manifest)?;
        let record = ManifestRecord::new(manifest, bytes.len(), clock::unix_millis().as_secs());
        self.store(&digest, bytes).await?;
        let tags = vec![(tag, TagRecord::new(digest.clone(), record.pushed))];
        self.index.put(repository, &digest, &record, tags).await?;
        for architecture in parts.keys() {
            self.index
                .delete_tag(repository, &part_tag(architecture))
                .await?;
        }
        Ok(())
    }
}
