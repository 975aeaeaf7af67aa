//! Byte streams to tasks: direct TCP connections on this node, and tunnels through another node's proxy.
//! Both report a connection reset if the task stopped before it read the request.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, timeout};

/// A task on the same machine answers at once, or its container is gone.
const CONNECT: Duration = Duration::from_secs(1);
/// For the same machine to say that it has refused bytes.
const REFUSED: Duration = Duration::from_millis(10);

/// What another entry sends instead of an answer if the task has reset the connection. No answer begins so.
pub(crate) const RESET: u8 = 0;

pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}
pub(crate) type Stream = Box<dyn Duplex>;

/// `None`: refused, or no answer in time. Nothing was sent.
pub(crate) async fn connect(address: SocketAddr) -> Option<Task> {
    let connecting = timeout(CONNECT, TcpStream::connect(address));
    let stream = connecting.await.ok()?.ok()?;
    let _ = stream.set_nodelay(true);
    Some(Task {
        stream,
        any: false,
        closed: None,
    })
}

/// The reading half of a connection to a task through another node's proxy.
pub(crate) struct Tunnel<S> {
    stream: S,
    /// Nothing has come yet.
    first: bool,
}

impl<S> Tunnel<S> {
    pub(crate) fn new(stream: S) -> Self {
        let first = true;
        Self { stream, first }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Tunnel<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let is_first = std::mem::take(&mut self.first);
        match buffer.filled().get(before) {
            Some(&RESET) if is_first => {
                buffer.set_filled(before);
                Poll::Ready(Err(ErrorKind::ConnectionReset.into()))
            }
            _ => Poll::Ready(Ok(())),
        }
    }
}

/// Passes on what both sides send, and whether the task has read nothing.
pub(crate) async fn join(mut client: impl Duplex, mut task: Task) {
    let joined = tokio::io::copy_bidirectional(&mut client, &mut task).await;
    let is_reset = joined.is_err_and(|error| error.kind() == ErrorKind::ConnectionReset);
    if is_reset && !task.any && client.write_all(&[RESET]).await.is_ok() {
        let _ = client.shutdown().await;
    }
}

/// A connection to a task on this machine. If the task stops before it has read what was sent, reading fails
/// with [`ErrorKind::ConnectionReset`]: its system says so, at once or when the bytes arrive.
pub(crate) struct Task {
    stream: TcpStream,
    /// It has sent something, or has ended without an answer.
    any: bool,
    /// It has closed the connection without an answer, and its system may still refuse what was sent.
    closed: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for Task {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.closed.is_none() {
            let before = buffer.filled().len();
            let read = Pin::new(&mut self.stream).poll_read(context, buffer);
            self.any |= buffer.filled().len() > before;
            if self.any || !matches!(read, Poll::Ready(Ok(()))) {
                return read;
            }
            self.closed = Some(Box::pin(tokio::time::sleep(REFUSED)));
        }
        if let Some(closed) = &mut self.closed {
            ready!(closed.as_mut().poll(context));
        }
        self.closed = None;
        if matches!(self.stream.take_error(), Ok(Some(_))) {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        self.any = true;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Task {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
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
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    /// What the other side of a tunnel reads from a task that does this with its connection.
    async fn read_from(task: impl AsyncFnOnce(TcpStream)) -> io::Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = connect(listener.local_addr().unwrap()).await.unwrap();
        let (near, far) = tokio::io::duplex(64);
        let (reader, writer) = tokio::io::split(near);
        let mut tunnel = tokio::io::join(Tunnel::new(reader), writer);
        tunnel.write_all(b"POST").await.unwrap();
        let acts = async {
            let (stream, _) = listener.accept().await.unwrap();
            stream.readable().await.unwrap();
            task(stream).await;
        };
        let mut read = String::new();
        let _joined = swarmer_runtime::task::spawn("tunnel", join(far, to)).abort_on_drop();
        let ((), end) = tokio::join!(acts, tunnel.read_to_string(&mut read));
        end.map(|_| read)
    }

    #[tokio::test]
    async fn whoever_waits_learns_that_the_task_has_read_nothing() {
        // The system resets a connection that is closed with unread bytes.
        let unread = read_from(async |stream| drop(stream)).await;
        assert_eq!(unread.unwrap_err().kind(), ErrorKind::ConnectionReset);
        // Here the bytes arrive when it is closed already.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut task = connect(listener.local_addr().unwrap()).await.unwrap();
        drop(listener.accept().await.unwrap());
        tokio::time::sleep(REFUSED).await;
        task.write_all(b"POST").await.unwrap();
        let refused = task.read_u8().await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionReset);
        let died = read_from(async |mut stream| {
            stream.read_exact(&mut [0; 4]).await.unwrap();
        });
        assert_eq!(died.await.unwrap(), "");
        let answered = read_from(async |mut stream| {
            stream.read_exact(&mut [0; 4]).await.unwrap();
            stream.write_all(b"HTTP").await.unwrap();
        });
        assert_eq!(answered.await.unwrap(), "HTTP");
    }
}
