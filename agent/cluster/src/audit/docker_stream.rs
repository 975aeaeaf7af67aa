//! Records the requests on a connection to the Docker API, without changing its bytes.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use swarmer_plan::audit::Interface;
use swarmer_plan::audit::docker_names::{Kind, with_names};
use swarmer_plan::audit::docker_requests::{Exchange, Observer};
use swarmer_runtime::task::clock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::recorder::{Client, Recorder};

/// The name of the container or service with an ID.
pub type NameOf = Arc<dyn Fn(Kind, &str) -> Option<String> + Send + Sync>;

/// Wraps the client's side of the connection.
pub struct AuditedStream<S> {
    stream: S,
    observer: Observer,
    recorder: Arc<Recorder>,
    client: Client,
    name_of: NameOf,
}

impl<S> AuditedStream<S> {
    pub fn new(stream: S, recorder: Arc<Recorder>, client: Client, name_of: NameOf) -> Self {
        Self {
            stream,
            observer: Observer::default(),
            recorder,
            client,
            name_of,
        }
    }

    fn record(&self, exchanges: Vec<Exchange>) {
        for exchange in exchanges {
            let method = &exchange.method;
            let target = &with_names(&exchange.target, &*self.name_of);
            let mut recording =
                (self.recorder).begin(Interface::Docker, method, target, || self.client);
            recording.arrived_at(exchange.time);
            if let Some(status) = exchange.status {
                recording.finish(status);
            }
        }
    }
}

impl<S> Drop for AuditedStream<S> {
    fn drop(&mut self) {
        let unanswered = self.observer.closed();
        self.record(unanswered);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AuditedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let read = &buffer.filled()[before..];
        let exchanges = self.observer.client_sent(read, clock::unix_millis());
        self.record(exchanges);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AuditedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.stream).poll_write(context, bytes))?;
        let exchanges = self.observer.engine_sent(&bytes[..count]);
        self.record(exchanges);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
