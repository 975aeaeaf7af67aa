//! Maintains this server's replicas: fetches missing content from other servers, and deletes unused content.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::store::Watch;
use swarmer_cluster::store::report::Report;
use swarmer_core::model::{UnixMillis, list};
use swarmer_plan::facts;
use swarmer_plan::losses::{AfterRecovery, lost_images};
use swarmer_plan::registry::Digest;
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown, clock};

use super::blobs::{Purpose, blocking};
use super::images::Images;
use super::row;

const TICK: Duration = Duration::from_secs(30);
/// The pause after a change, so that a push finds the network and the disks free.
const AFTER_CHANGE: Duration = Duration::from_secs(1);
const UNTIL_ALIVE: Duration = Duration::from_millis(100);
/// The pause after a failure, and the time after which a running replication is reported.
const SOON: Duration = Duration::from_secs(5);
const CLEAN_EVERY: Duration = Duration::from_mins(10);
/// How long a stopping agent tries to leave the catalog.
const LEAVE_WITHIN: Duration = Duration::from_secs(2);

pub struct UpkeepLoop {
    images: Images,
    node: Arc<LocalNode>,
    report: Arc<Report>,
    watch: Watch,
    shutdown: Shutdown,
    /// Content that was not written, requested or referenced for this long does not belong to a running push.
    grace: Duration,
    cleaned: Instant,
    missing_since: Option<UnixMillis>,
    /// The version of the records and the number of losses, when this server last had all content.
    complete_at: Option<((usize, u64), u64)>,
}

/// The content that this server still has to replicate.
struct Missing {
    count: usize,
    /// The length of each, if another server has it.
    bytes: BTreeMap<Digest, u64>,
}

impl UpkeepLoop {
    /// Runs until the shutdown begins, and then takes this server's registry out of the catalog.
    pub fn run(
        images: Images,
        node: Arc<LocalNode>,
        report: Arc<Report>,
        grace: Duration,
        shutdown: &Shutdown,
    ) -> BoxFuture<'static, ()> {
        // A new server is not healthy until it has checked which replicas it lacks.
        report.set(facts::IMAGES_MISSING, None);
        let store = Arc::clone(images.peers.store());
        let this = Self {
            watch: images.index.watch(),
            images,
            node: Arc::clone(&node),
            report,
            shutdown: shutdown.clone(),
            grace,
            cleaned: clock::now(),
            missing_since: None,
            complete_at: None,
        };
        let looper = Looper::new("images", TICK.min(grace), shutdown);
        Box::pin(async move {
            looper.run(this).await;
            let removed = tokio::time::timeout(LEAVE_WITHIN, row::remove(&store, &node)).await;
            if let Ok(Err(error)) = removed {
                tracing::debug!(%error, "cannot remove this server's registry from the service catalog");
            }
        })
    }

    /// Reports the images that a recovery has lost, and returns their content. No server can replicate that content.
    async fn report_lost(&self, needed: &BTreeSet<Digest>) -> BTreeSet<Digest> {
        if AfterRecovery::of(&self.images.peers.store().state()).is_none() {
            return BTreeSet::new();
        }
        let lost = self.images.lost(needed.clone()).await.unwrap_or_default();
        let names = lost_images(&self.images.index.repositories(), &lost);
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        self.report.set(facts::IMAGES_LOST, list(&names));
        lost
    }

    /// Replicates the content that this server lacks. Returns the number of blobs that are still missing.
    async fn fetch(&mut self, needed: &BTreeSet<Digest>) -> usize {
        let images = self.images.clone();
        let is_here =
            |digest: &Digest| images.blobs.has(digest) || images.in_bucket(digest).is_some();
        let missing = needed.iter().filter(|digest| !is_here(digest));
        // A blob that was deleted just when a push referred to it is only hidden.
        let missing: Vec<Digest> = missing
            .filter(|digest| !images.blobs.reveal(digest, Purpose::Replication))
            .cloned()
            .collect();
        let mut left = Missing {
            count: missing.len(),
            bytes: images.lengths(&missing).await,
        };
        let begun = clock::now();
        for digest in &missing {
            let fetched = tokio::select! {
                fetched = images.fetch(digest, Purpose::Replication) => fetched,
                () = self.shutdown.begun() => return left.count,
            };
            match fetched {
                Ok(()) => {
                    left.count -= 1;
                    left.bytes.remove(digest);
                }
                Err(error) => {
                    tracing::debug!(%digest, %error, "cannot replicate an image blob to this server")
                }
            }
            // The short replication after each push is not reported.
            if clock::now() - begun > SOON {
                self.tell(&left);
            }
        }
        self.tell(&left);
        left.count
    }

    fn tell(&mut self, left: &Missing) {
        let now = clock::unix_millis();
        self.missing_since = (left.count > 0).then(|| self.missing_since.unwrap_or(now));
        let bytes: u64 = left.bytes.values().sum();
        let report = &self.report;
        report.set(facts::IMAGES_MISSING, left.count as u64);
        report.set(facts::IMAGES_MISSING_BYTES, bytes);
        report.set(facts::IMAGES_MISSING_SINCE, self.missing_since);
    }

    async fn clean(&self, needed: BTreeSet<Digest>) {
        let blobs = Arc::clone(&self.images.blobs);
        let images = self.images.clone();
        // When disk space is low, content that is in the bucket is deleted here.
        let is_low = blobs.is_low();
        let is_needed = move |digest: &Digest| {
            needed.contains(digest) && !(is_low && images.in_bucket(digest).is_some())
        };
        let grace = self.grace;
        let freed = blocking(move || blobs.clean(is_needed, grace));
        match freed.await {
            Ok(0) => {}
            Ok(freed) => {
                tracing::info!(mib = freed >> 20, "freed the disk space of deleted images")
            }
            Err(error) => tracing::warn!(%error, "cannot free the disk space of deleted images"),
        }
    }
}

impl Round for UpkeepLoop {
    async fn wake(&mut self) {
        self.watch.changed().await;
        tokio::time::sleep(AFTER_CHANGE).await;
    }

    async fn round(&mut self) -> RoundResult {
        match row::keep(self.images.peers.store(), &self.node).await {
            Ok(true) => {}
            Ok(false) => return Ok(Next::After(UNTIL_ALIVE)),
            Err(error) => {
                tracing::debug!(%error, "cannot register this server's registry in the service catalog; trying again");
                return Ok(Next::After(AFTER_CHANGE));
            }
        }
        let imported = self.images.take_over_directory().await;
        if let Err(error) = &imported {
            tracing::warn!(%error, "cannot import the images of the previous registry (CNCF Distribution)");
        }
        self.images.blobs.begin_replication();
        if !self.images.index.refresh().await {
            // A record that this server has not received yet may need content that looks unused.
            return Ok(Next::After(AFTER_CHANGE));
        }
        // A starting server may have seen the row that its last shutdown has removed.
        if !row::is_present(&self.images.peers.store().state(), &self.node) {
            return Ok(Next::After(UNTIL_ALIVE));
        }
        let interval = if self.images.blobs.is_low() {
            TICK
        } else {
            CLEAN_EVERY
        };
        let is_cleaning_due = clock::now() - self.cleaned >= interval.min(self.grace);
        let version = (self.images.index.version(), self.images.blobs.losses());
        let is_recovering = AfterRecovery::of(&self.images.peers.store().state()).is_some();
        // Looking for every file is too costly for each round of an idle server.
        if self.complete_at == Some(version) && !is_cleaning_due && !is_recovering {
            return Ok(Next::OnTick);
        }
        let needed = self.images.index.needed();
        let lost = self.report_lost(&needed).await;
        let left = self.fetch(&(&needed - &lost)).await;
        self.complete_at = (left == 0 && lost.is_empty()).then_some(version);
        // The content of an unfinished import looks unused.
        if imported.is_ok() && is_cleaning_due {
            self.cleaned = clock::now();
            self.clean(needed).await;
        }
        Ok(if left > 0 {
            Next::After(SOON)
        } else {
            Next::OnTick
        })
    }
}
