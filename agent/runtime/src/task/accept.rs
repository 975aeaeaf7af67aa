//! Accepting TCP connections until the shutdown.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};

use super::connection_limits::{ConnectionLimits, Place};
use super::latch::Shutdown;
use super::spawn;

/// After an accept failed, for instance because of too many open files.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Accepts connections for one service.
#[derive(Clone, Copy, Debug)]
pub struct AcceptLoop {
    /// For the log: "the engine's front".
    pub service: &'static str,
    /// The name of the task that serves a connection.
    pub task: &'static str,
    /// Of peers that have proved who they are. Beyond these limits a connection is closed at once
    /// rather than left waiting.
    pub authenticated: usize,
    /// Of all others: in all, and from one address.
    pub unauthenticated: (usize, usize),
}

impl AcceptLoop {
    /// Serves each connection in a task of its own, which drops the connection's place at its end.
    /// Returns when the shutdown begins; connections that are open then must end by themselves.
    pub async fn run<S>(
        self,
        listener: TcpListener,
        shutdown: &Shutdown,
        serve: impl Fn(TcpStream, SocketAddr, Place) -> S,
    ) where
        S: Future<Output = ()> + Send + 'static,
    {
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
