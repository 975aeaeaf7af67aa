//! Accepting TCP connections until the shutdown.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;

use super::connection_limits::{ConnectionLimits, Place};
use super::latch::Shutdown;
use super::{ListenerSet, spawn};

/// The pause after a failed accept, for example because of too many open files.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Accepts connections for one service.
#[derive(Clone, Copy, Debug)]
pub struct AcceptLoop {
    /// The service's name in log lines, such as "the RPC port".
    pub service: &'static str,
    /// The name of the task that serves a connection.
    pub task: &'static str,
    /// The connection limit for authenticated peers. A connection beyond either limit is closed at once, not queued.
    pub authenticated: usize,
    /// The connection limits for unauthenticated peers: in total, and per address.
    pub unauthenticated: (usize, usize),
}

impl AcceptLoop {
    /// Serves each connection in its own task, which releases the connection's [`Place`] when it ends. Returns when the
    /// shutdown begins, without closing the connections that are still open.
    pub async fn run<S>(
        self,
        listener: impl Into<ListenerSet>,
        shutdown: &Shutdown,
        serve: impl Fn(TcpStream, SocketAddr, Place) -> S,
    ) where
        S: Future<Output = ()> + Send + 'static,
    {
        let listener = listener.into();
        let limits = ConnectionLimits::new(self.authenticated, self.unauthenticated);
        loop {
            let accepted = tokio::select! {
                () = shutdown.begun() => return,
                accepted = listener.accept() => accepted,
            };
            let (stream, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!("{} cannot accept a connection: {error}", self.service);
                    tokio::time::sleep(RETRY_AFTER).await;
                    continue;
                }
            };
            if let Some(place) = limits.admit(peer.ip()) {
                spawn(self.task, serve(stream, peer, place));
            }
        }
    }
}
