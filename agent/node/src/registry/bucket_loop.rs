//! Keeps the bucket complete, while this server leads the cluster. The first leader takes over what the
//! bucket has already.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use swarmer_cluster::store::report::Report;
use swarmer_cluster::store::{StoreError, Watch};
use swarmer_core::model::Op;
use swarmer_plan::facts;
use swarmer_plan::registry::{Digest, Repository};
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown, clock};

use super::blobs::Purpose;
use super::bucket::{Bucket, BucketError, SavedIndex};
use super::images::Images;

/// The internal entry that says that the bucket was taken over.
pub(super) const TAKEN: &str = "registry/bucket";
const TICK: Duration = Duration::from_mins(1);
const AFTER_CHANGE: Duration = Duration::from_secs(5);
/// A round that takes longer counts as a problem, until a shorter one has caught up.
const LATE: Duration = Duration::from_mins(1);
const LIST_EVERY: Duration = Duration::from_mins(10);
/// Content that no image needs is deleted from the bucket when its upload is older than this.
const KEPT: Duration = Duration::from_hours(7 * 24);

pub struct BucketLoop {
    images: Images,
    bucket: Arc<Bucket>,
    report: Arc<Report>,
    shutdown: Shutdown,
    watch: Watch,
    listed: Option<Instant>,
    saved: BTreeMap<String, Repository>,
}

#[derive(Debug, thiserror::Error)]
enum BucketLoopError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot upload {0}: {1}")]
    Upload(Digest, io::Error),
    #[error("cannot import an image from the bucket: {0}")]
    TakeOver(String),
    #[error(
        "another cluster uses the same directory in the bucket, so this cluster deletes nothing there"
    )]
    Shared,
}

impl From<object_store::Error> for BucketLoopError {
    fn from(error: object_store::Error) -> Self {
        Self::Bucket(error.into())
    }
}

impl BucketLoop {
    pub fn run(
        images: Images,
        bucket: Arc<Bucket>,
        report: Arc<Report>,
        shutdown: &Shutdown,
    ) -> impl Future<Output = ()> + use<> {
        let this = Self {
            watch: images.index.watch(),
            images,
            bucket,
            report,
            shutdown: shutdown.clone(),
            listed: None,
            saved: BTreeMap::new(),
        };
        Looper::new("images-bucket", TICK, shutdown).run(this)
    }

    async fn work(&mut self) -> Result<(), BucketLoopError> {
        let store = Arc::clone(self.images.peers.store());
        let me = self.images.peers.me();
        let leads = || store.contact().leader == Some(me);
        let since = |then: Instant| clock::now() - then;
        let mut blobs = BTreeMap::new();
        if self.listed.is_none_or(|listed| since(listed) >= LIST_EVERY) {
            blobs = self.bucket.list().await?;
            self.listed = Some(clock::now());
        }
        if !leads() || !self.images.index.refresh().await {
            return Ok(());
        }
        if store.state().internal(TAKEN).is_none() {
            self.take_over().await?;
        }
        // The index follows its content (I2), so an image that is pushed during the uploads waits for the next round.
        let repositories = self.images.index.repositories();
        let needed = self.images.index.needed();
        self.upload(&needed).await?;
        if self.shutdown.is_begun() || !leads() {
            return Ok(());
        }
        self.save(repositories).await?;
        let now = clock::wall();
        let is_old = |put: &SystemTime| now.duration_since(*put).is_ok_and(|age| age > KEPT);
        blobs.retain(|digest, put| is_old(put) && !needed.contains(digest));
        if !blobs.is_empty() && !self.is_ours().await? {
            return Err(BucketLoopError::Shared);
        }
        for digest in blobs.keys() {
            self.bucket.delete(digest).await?;
        }
        Ok(())
    }

    /// Uploads the content that the bucket lacks, until the shutdown begins. Content that is lost is left out.
    async fn upload(&self, needed: &BTreeSet<Digest>) -> Result<(), BucketLoopError> {
        let missing = needed.iter().filter(|digest| !self.bucket.has(digest));
        let missing: BTreeSet<Digest> = missing.cloned().collect();
        let lost = self.images.lost(missing.clone()).await.unwrap_or_default();
        let mut result = Ok(());
        for digest in missing.difference(&lost) {
            if self.shutdown.is_begun() {
                break;
            }
            let failed = |error| BucketLoopError::Upload(digest.clone(), error);
            match self.open(digest).await {
                Ok(file) => self.bucket.put(digest, file).await.map_err(failed)?,
                Err(error) => result = Err(failed(error)),
            }
        }
        result
    }

    /// Opens content on this server's disk, after replicating it if it is not there yet.
    async fn open(&self, digest: &Digest) -> io::Result<File> {
        if !self.images.blobs.has(digest) {
            self.images.fetch(digest, Purpose::Replication).await?;
        }
        let (file, _) = self
            .images
            .blobs
            .get(digest)
            .ok_or(io::ErrorKind::NotFound)?;
        Ok(file)
    }

    async fn is_ours(&self) -> Result<bool, BucketLoopError> {
        let state = self.images.peers.store().state();
        let saved = self.bucket.index().await?;
        let own = state.cluster().map(|cluster| cluster.cluster);
        Ok(saved.map(|saved| saved.cluster) == own)
    }

    async fn save(
        &mut self,
        repositories: BTreeMap<String, Repository>,
    ) -> Result<(), BucketLoopError> {
        let state = self.images.peers.store().state();
        let Some(cluster) = state.cluster().filter(|_| repositories != self.saved) else {
            return Ok(());
        };
        let saved = SavedIndex {
            cluster: cluster.cluster,
            repositories,
        };
        self.bucket.put_index(&saved).await?;
        self.saved = saved.repositories;
        Ok(())
    }

    /// Records the images that the bucket has, from an earlier cluster or from CNCF Distribution.
    async fn take_over(&self) -> Result<(), BucketLoopError> {
        let mut count = 0;
        match self.bucket.index().await? {
            Some(saved) => {
                for (name, mut repository) in saved.repositories {
                    count += repository.manifests.len();
                    // This cluster lacks the deploy histories, so built images would expire at once.
                    repository.keep_builds();
                    self.restore(&name, &repository).await?;
                }
            }
            None => {
                for image in self.bucket.old_images().await? {
                    match self.images.take_over(&image).await {
                        Ok(()) => count += 1,
                        Err(error) if error.is_about_image() => {
                            let name = &image.repository;
                            let digest = &image.digest;
                            tracing::warn!(%name, %digest, %error, "skipping an incomplete image while importing from the bucket");
                        }
                        Err(error) => return Err(BucketLoopError::TakeOver(error.to_string())),
                    }
                }
            }
        }
        if count > 0 {
            tracing::info!(
                images = count,
                "imported the existing images from the bucket"
            );
        }
        let op = Op::put_raw(TAKEN.to_owned(), Some("taken over".into()));
        self.images.peers.store().write(op).await?;
        Ok(())
    }

    async fn restore(&self, name: &str, saved: &Repository) -> Result<(), BucketLoopError> {
        let known = self.images.index.repository(name).unwrap_or_default();
        let is_new = |digest: &Digest| !known.manifests.contains_key(digest);
        for (digest, record) in saved.manifests.iter().filter(|(digest, _)| is_new(digest)) {
            let tags = saved
                .tags
                .iter()
                .filter(|(tag, record)| record.digest == *digest && !known.tags.contains_key(*tag));
            let tags = tags.map(|(tag, record)| (tag.clone(), record.clone()));
            let tags = tags.collect();
            let put = self.images.index.put(name, digest, record, tags).await;
            put.map_err(|error| BucketLoopError::TakeOver(error.to_string()))?;
        }
        Ok(())
    }
}

impl Round for BucketLoop {
    async fn wake(&mut self) {
        self.watch.changed().await;
        tokio::time::sleep(AFTER_CHANGE).await;
    }

    async fn round(&mut self) -> RoundResult {
        let report = Arc::clone(&self.report);
        reported(&report, self.work()).await
    }
}

/// Runs a round, and reports whether the bucket is behind.
async fn reported(
    report: &Report,
    work: impl Future<Output = Result<(), BucketLoopError>>,
) -> RoundResult {
    tokio::pin!(work);
    let set = |problem: Option<String>| report.set(facts::IMAGES_BUCKET, problem);
    let done = match tokio::time::timeout(LATE, &mut work).await {
        Ok(done) => done,
        Err(_) => {
            set(Some("the transfers take more than a minute".to_owned()));
            match work.await {
                Ok(()) => return Ok(Next::After(AFTER_CHANGE)),
                failed => failed,
            }
        }
    };
    set(done.as_ref().err().map(ToString::to_string));
    done?;
    Ok(Next::OnTick)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_bucket_is_reported_until_a_short_round_has_caught_up() {
        let report = Report::default();
        let is_behind = || report.all().values().any(|problem| !problem.is_empty());
        let slow = async {
            tokio::time::sleep(LATE / 2).await;
            assert!(!is_behind());
            tokio::time::sleep(LATE).await;
            assert!(is_behind());
            Ok(())
        };
        reported(&report, slow).await.unwrap();
        assert!(is_behind());
        reported(&report, async { Ok(()) }).await.unwrap();
        assert!(!is_behind());
    }
}
