//! Reads all images again, slowly and for ever: disks lose bits, and nobody notices until an image is
//! needed. What is damaged is replaced by another server's copy.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use swarmer_plan::registry::Digest;
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown};

use super::blobs::{Blobs, Purpose, blocking};
use super::images::Images;

/// Bytes a second: 100 GB take a day.
const RATE: u32 = 1024 * 1024;
const TICK: Duration = Duration::from_mins(1);
/// The number of blobs that a round reads, and the pause after it.
const BLOBS_PER_ROUND: usize = 50;
const BETWEEN: Duration = Duration::from_secs(5);
/// The pause between rounds keeps smaller reads below the [`RATE`].
const SMALL_READ: usize = 64 * 1024;

pub struct RereadLoop {
    images: Images,
    shutdown: Shutdown,
    /// The blobs that this pass has yet to read.
    unread: Vec<Digest>,
}

impl RereadLoop {
    pub fn run(images: Images, shutdown: &Shutdown) -> BoxFuture<'static, ()> {
        let this = Self {
            images,
            shutdown: shutdown.clone(),
            unread: Vec::new(),
        };
        Box::pin(Looper::new("images-check", TICK, shutdown).run(this))
    }

    /// If this fails, [`super::UpkeepLoop`] goes on with it.
    async fn replace(&self, digest: &Digest) {
        let fetched = tokio::select! {
            fetched = self.images.fetch(digest, Purpose::Request) => fetched,
            () = self.shutdown.begun() => return,
        };
        match fetched {
            Ok(()) => {
                tracing::info!(%digest, "replaced a damaged image blob with an intact replica")
            }
            Err(error) => {
                tracing::warn!(%digest, %error, "cannot get an intact replica of a damaged image blob yet")
            }
        }
    }
}

impl Round for RereadLoop {
    async fn round(&mut self) -> RoundResult {
        let blobs = Arc::clone(&self.images.blobs);
        let mut unread = std::mem::take(&mut self.unread);
        let shutdown = self.shutdown.clone();
        let read = blocking(move || {
            if unread.is_empty() {
                unread = blobs.list()?;
            }
            let damaged = find_damaged(&blobs, &mut unread, &shutdown)?;
            Ok((unread, damaged))
        });
        match read.await {
            Ok((unread, damaged)) => {
                self.unread = unread;
                if let Some(damaged) = damaged {
                    self.replace(&damaged).await;
                    if !self.unread.is_empty() {
                        return Ok(Next::After(Duration::ZERO));
                    }
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => tracing::warn!(%error, "cannot read the images on this disk"),
        }
        Ok(if self.unread.is_empty() {
            Next::OnTick
        } else {
            Next::After(BETWEEN)
        })
    }
}

/// Reads the blobs of one round, and stops at the first that is damaged. Blocks.
fn find_damaged(
    blobs: &Blobs,
    unread: &mut Vec<Digest>,
    shutdown: &Shutdown,
) -> io::Result<Option<Digest>> {
    let slowly = |read: usize| -> io::Result<()> {
        if read >= SMALL_READ {
            std::thread::sleep(Duration::from_secs(read as u64) / RATE);
        }
        if shutdown.is_begun() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        Ok(())
    };
    for digest in std::iter::from_fn(|| unread.pop()).take(BLOBS_PER_ROUND) {
        if !blobs.check(&digest, slowly)? {
            return Ok(Some(digest));
        }
    }
    Ok(None)
}
