//! Byte streams to tasks: direct TCP connections on this node, and tunnels through another node's proxy.

use std::io::{self, ErrorKind, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::idle_timeout::keep_alive;
use swarmer_runtime::task_network;

/// A task on the same machine accepts a connection at once, unless its container is gone or its backlog is full.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}
pub(crate) type Stream = Box<dyn Duplex>;

/// Connects to a task on this node, at its overlay address if it listens only there. The error names the address.
pub(crate) async fn connect_to_task(
    address: SocketAddr,
    overlay: Option<IpAddr>,
) -> Result<TaskStream<TcpStream>, String> {
    let connected = timeout(CONNECT_TIMEOUT, task_network::connect(address, overlay)).await;
    let connected = connected.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()));
    let stream = connected.map_err(|error| {
        let address = SocketAddr::new(overlay.unwrap_or(address.ip()), address.port());
        format!("cannot connect to {address}: {}", error.kind())
    })?;
    keep_alive(&stream);
    // Without TIME_WAIT, a service whose connections cannot be reused does not exhaust the ephemeral ports.
    let _ = socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO));
    Ok(TaskStream {
        // After the task has closed first there is no TIME_WAIT, and a reset would discard what it has not read yet.
        at_end: |stream| drop(socket2::SockRef::from(stream).set_linger(None)),
        ..TaskStream::new(stream, Resets::AsErrors)
    })
}

/// hyper cannot reset a tunnel, so a piece of data with exactly these bytes reports that the task has reset its
/// connection. Without it, a response that ends with its connection would look complete.
const RESET_MARKER: &[u8] = b"\0\xf3\x9b\x1c\xe7\x42\xd8\x05\xaa\x6e\xc1\x37\x8d\xfe\x50\0";

/// How a stream carries a reset of the task's connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resets {
    AsErrors,
    /// The task's end of a tunnel, which reads [`RESET_MARKER`] in place of an error.
    ToMarker,
    /// The caller's end of a tunnel.
    FromMarker,
    /// The marker was read, and the stream has ended.
    Reported,
}

/// A connection on which a failed write does not hide the response.
///
/// A task may respond before it has read the request's body, for example with 413, and close the connection.
/// Writing the rest of the body then fails. This stream discards those writes, and reports the error to the reader
/// after everything that the task has sent.
pub(crate) struct TaskStream<S> {
    stream: S,
    write_error: Option<ErrorKind>,
    pub(crate) resets: Resets,
    /// Called when the task has closed its side of the connection.
    at_end: fn(&S),
}

impl<S> TaskStream<S> {
    pub(crate) fn new(stream: S, resets: Resets) -> Self {
        Self {
            stream,
            write_error: None,
            resets,
            at_end: |_| {},
        }
    }
}

impl<S: AsyncWrite + Unpin> TaskStream<S> {
    /// Returns `discarded` in place of the first error, and for every later write.
    fn write<T>(
        &mut self,
        discarded: T,
        write: impl FnOnce(Pin<&mut S>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.write_error.is_none() {
            match ready!(write(Pin::new(&mut self.stream))) {
                Ok(written) => return Poll::Ready(Ok(written)),
                Err(error) => self.write_error = Some(error.kind()),
            }
        }
        Poll::Ready(Ok(discarded))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TaskStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let resets = self.resets;
        if resets == Resets::Reported {
            return Poll::Ready(Ok(()));
        }
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        let is_reset = match (&buffer.filled()[before..], resets) {
            (RESET_MARKER, Resets::FromMarker) => true,
            ([], _) => {
                (self.at_end)(&self.stream);
                // The kernel reports a reset only once, and a write may have received it.
                self.write_error == Some(ErrorKind::ConnectionReset)
            }
            _ => false,
        };
        let error = read
            .err()
            .or(is_reset.then(|| ErrorKind::ConnectionReset.into()));
        let Some(error) = error else {
            return Poll::Ready(Ok(()));
        };
        buffer.set_filled(before);
        if resets != Resets::ToMarker || buffer.remaining() < RESET_MARKER.len() {
            return Poll::Ready(Err(error));
        }
        buffer.put_slice(RESET_MARKER);
        self.resets = Resets::Reported;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TaskStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.write(bytes.len(), |stream| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = slices.iter().map(|slice| slice.len()).sum();
        self.write(length, |stream| stream.poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write((), |stream| stream.poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write((), |stream| stream.poll_shutdown(context))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Uploads to a task that has sent `response` and closed the connection, and then reads.
    async fn read_after_close(response: &[u8]) -> io::Result<Vec<u8>> {
        let (near, mut far) = tokio::io::duplex(64);
        far.write_all(response).await?;
        drop(far);
        let mut stream = TaskStream::new(near, Resets::FromMarker);
        stream.write_all(&[1; 1000]).await?;
        let mut read = Vec::new();
        stream.read_to_end(&mut read).await?;
        Ok(read)
    }

    #[tokio::test]
    async fn an_early_response_is_read_although_writing_fails() {
        assert_eq!(read_after_close(b"413").await.unwrap(), b"413");
    }

    #[tokio::test]
    async fn only_the_marker_is_a_reset() {
        let reset = read_after_close(RESET_MARKER).await.unwrap_err();
        assert_eq!(reset.kind(), ErrorKind::ConnectionReset);
        assert_eq!(read_after_close(&[0]).await.unwrap(), [0]);
    }
}
