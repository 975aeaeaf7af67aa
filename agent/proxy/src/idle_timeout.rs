//! The idle timeout: closes a connection on which nothing was read or written for 60 seconds.
//!
//! The idle timeout does not limit a request's total duration, so a large upload over a slow link succeeds.
//! WebSockets and event streams are exempt.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use swarmer_runtime::task::clock;

const LONGEST: Duration = Duration::from_secs(60);

/// Whether a connection may be silent for as long as it likes: WebSockets and event streams.
#[derive(Clone, Debug, Default)]
pub(crate) struct MayIdle(Arc<AtomicBool>);

impl MayIdle {
    pub(crate) fn set(&self, may: bool) {
        self.0.store(may, Ordering::Relaxed);
    }
}

/// A stream that fails once nothing was read or written for [`LONGEST`].
pub(crate) struct Watched<S> {
    stream: S,
    /// When something has moved last. The timer is only set again when it has run out.
    moved: Instant,
    until: Pin<Box<Sleep>>,
    may: MayIdle,
    longest: Duration,
}

impl<S> Watched<S> {
    pub(crate) fn new(stream: S, may: MayIdle) -> Self {
        Self::within(stream, may, LONGEST)
    }

    fn within(stream: S, may: MayIdle, longest: Duration) -> Self {
        Self {
            stream,
            moved: Instant::from_std(clock::now()),
            until: Box::pin(tokio::time::sleep(longest)),
            may,
            longest,
        }
    }

    /// Notes that something has moved, or fails if the time is over.
    fn look<T>(
        &mut self,
        context: &mut Context<'_>,
        moved: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if moved.is_ready() {
            self.moved = Instant::from_std(clock::now());
            return moved;
        }
        while self.until.as_mut().poll(context).is_ready() {
            let now = Instant::from_std(clock::now());
            if self.may.0.load(Ordering::Relaxed) {
                self.moved = now;
            }
            let next = self.moved + self.longest;
            if next <= now {
                return Poll::Ready(Err(ErrorKind::TimedOut.into()));
            }
            self.until.as_mut().reset(next);
        }
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let moved = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.look(context, moved)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let moved = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.look(context, moved)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn a_silent_connection_ends_unless_it_may_be_silent() {
        let briefly = Duration::from_millis(50);
        let (near, mut far) = tokio::io::duplex(64);
        let may = MayIdle::default();
        let mut near = Watched::within(near, may.clone(), briefly);
        far.write_all(b"a").await.unwrap();
        assert_eq!(near.read_u8().await.unwrap(), b'a');
        let error = near.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut);
        may.set(true);
        let waits = tokio::time::timeout(briefly * 4, near.read_u8());
        assert!(waits.await.is_err());
    }
}
