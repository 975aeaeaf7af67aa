//! A server's part of the registry: its disk, and its way to the others.

use std::io;
use std::path::Path;
use std::sync::Arc;

use swarmer_plan::registry::Digest;

use super::blobs::Blobs;
use super::bucket::Bucket;
use super::index::Index;
use super::peers::Peers;

/// Clones share everything.
#[derive(Clone)]
pub struct Images {
    pub(super) blobs: Arc<Blobs>,
    pub(super) index: Index,
    pub(super) peers: Peers,
    pub(super) bucket: Option<Arc<Bucket>>,
}

impl Images {
    /// Blocks.
    pub fn open(directory: &Path, peers: Peers, bucket: Option<Arc<Bucket>>) -> io::Result<Self> {
        Ok(Self {
            blobs: Arc::new(Blobs::open(directory)?),
            index: Index::new(Arc::clone(peers.store())),
            peers,
            bucket,
        })
    }

    /// How large it is, if the bucket has it.
    pub(super) fn in_bucket(&self, digest: &Digest) -> Option<u64> {
        self.bucket.as_ref()?.length(digest)
    }
}
