//! Reads all images again, slowly and for ever: disks lose bits, and nobody notices until an image is
//! needed. What is damaged is replaced by another server's copy.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use swarmer_plan::registry::Digest;
use swarmer_runtime::task::{Looper, Next, Round, Shutdown};

use super::blobs::{Purpose, blocking};
use super::images::Images;

/// Bytes a second: 100 GB take a day.
const RATE: u32 = 1024 * 1024;
const TICK: Duration = Duration::from_mins(1);
const BETWEEN: Duration = Duration::from_millis(100);

pub struct RereadLoop {
    images: Images,
    shutdown: Shutdown,
    /// What was read last.
    last: Option<Digest>,
}

impl RereadLoop {
    pub fn run(images: Images, shutdown: &Shutdown) -> BoxFuture<'static, ()> {
        let this = Self {
            images,
            shutdown: shutdown.clone(),
            last: None,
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
    type Error = Infallible;

    async fn round(&mut self) -> Result<Next, Infallible> {
        let blobs = Arc::clone(&self.images.blobs);
        let last = self.last.take();
        let shutdown = self.shutdown.clone();
        let slowly = move |read: usize| {
            std::thread::sleep(Duration::from_secs(read as u64) / RATE);
            let ends = shutdown.is_begun();
            if ends {
                Err(io::ErrorKind::Interrupted.into())
            } else {
                Ok(())
            }
        };
        let read = blocking(move || {
            let all = blobs.list()?;
            let next = all.into_iter().find(|digest| Some(digest) > last.as_ref());
            let good = match &next {
                Some(next) => blobs.check(next, slowly)?,
                None => true,
            };
            Ok((next, good))
        });
        match read.await {
            Ok((next, good)) => {
                if let Some(damaged) = next.as_ref()
                    && !good
                {
                    self.replace(damaged).await;
                }
                self.last = next;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => tracing::warn!(%error, "cannot read the images on this disk"),
        }
        // After the last one, from the beginning.
        Ok(match self.last {
            Some(_) => Next::After(BETWEEN),
            None => Next::OnTick,
        })
    }
}
