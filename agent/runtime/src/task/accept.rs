//! Accepting TCP connections until the shutdown.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::connection_limits::{ConnectionLimits, Place};
use super::latch::Shutdown;
use super::{ListenerSet, RepeatedLog, spawn};

/// The pause after a failed accept, for example because of too many open files.
const RETRY_AFTER: Duration = Duration::from_millis(100);

static FAILURES: Mutex<RepeatedLog> = Mutex::new(RepeatedLog::every(Duration::from_hours(1)));

/// Calls `accept` until it returns a connection. A failure is logged once an hour. Cancel safe if `accept` is.
pub async fn next_connection<T, F>(service: &str, accept: impl Fn() -> F) -> T
where
    F: Future<Output = io::Result<T>>,
{
    loop {
        let message = match accept().await {
            Ok(connection) => return connection,
            Err(error) => {
                format!("{service} cannot accept a connection, and keeps trying: {error}")
            }
        };
        if FAILURES.lock().is_due(&message) {
            tracing::warn!("{message}");
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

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
            let (stream, peer) = tokio::select! {
                () = shutdown.begun() => return,
                accepted = next_connection(self.service, || listener.accept()) => accepted,
            };
            if let Some(place) = limits.admit(peer.ip()) {
                spawn(self.task, serve(stream, peer, place));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use rustix::io::Errno;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_listener_without_file_descriptors_logs_once_and_recovers() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap());
        let _logging = tracing::subscriber::set_default(subscriber.finish());
        let attempts = Cell::new(0);
        let accept = || {
            attempts.update(|count| count + 1);
            ready((attempts.get() % 10 == 0).ok_or(Errno::MFILE.into()))
        };
        next_connection("the test's port", accept).await;
        next_connection("the test's port", accept).await;
        assert_eq!(attempts.get(), 20);
        let logged = std::fs::read_to_string(log.path()).unwrap();
        assert_eq!(logged.matches("the test's port cannot accept").count(), 1);
    }
}
