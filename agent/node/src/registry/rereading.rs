//! Reads all images again, slowly and for ever: disks lose bits, and nobody notices until an image is
//! needed. What is damaged is replaced by another server's copy.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use swarmer_plan::registry::Digest;
use swarmer_runtime::task::{Looper, Next, Retry, Shutdown};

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

pub async fn reread_images(images: Images, shutdown: Shutdown) {
    let looper = Looper::new("rereading the images on this disk", TICK, &shutdown);
    // The blobs that this pass has yet to read.
    let mut unread = Vec::new();
    let round = async move || {
        let blobs = Arc::clone(&images.blobs);
        let mut left = std::mem::take(&mut unread);
        let stop = shutdown.clone();
        let read = blocking(move || {
            if left.is_empty() {
                left = blobs.list()?;
            }
            let damaged = find_damaged(&blobs, &mut left, &stop)?;
            Ok((left, damaged))
        });
        let (left, damaged) = match read.await {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(Next::OnTick),
            read => read?,
        };
        unread = left;
        if let Some(damaged) = &damaged {
            replace(&images, damaged, &shutdown).await;
        }
        Ok(match damaged {
            _ if unread.is_empty() => Next::OnTick,
            Some(_) => Next::After(Duration::ZERO),
            None => Next::After(BETWEEN),
        })
    };
    looper.retrying(Retry::OnTick).repeat(round).await;
}

/// If this fails, [`super::UpkeepLoop`] goes on with it.
async fn replace(images: &Images, digest: &Digest, shutdown: &Shutdown) {
    let fetched = tokio::select! {
        fetched = images.fetch(digest, Purpose::Request) => fetched,
        () = shutdown.begun() => return,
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
