//! How long sent data may remain unacknowledged before the kernel ends the connection (`TCP_USER_TIMEOUT`).
//!
//! Linux also applies this timeout while a reachable receiver keeps its window closed, such as one that waits for
//! its disk. A bulk transfer therefore needs a longer timeout than other connections.

use std::io;
use std::time::Duration;

use socket2::{SockRef, Socket};
use tokio::net::TcpStream;

pub(super) const USUAL: Duration = Duration::from_secs(10);
/// After a network partition, TCP waits long before it retransmits, so a new connection is faster. A busy peer does
/// not reach this timeout, because its kernel acknowledges the data.
pub(super) const SHORT: Duration = Duration::from_secs(2);
pub(super) const FOR_SLOW_RECEIVER: Duration = Duration::from_mins(2);

/// A second descriptor of a connection's socket, because TLS owns the first one.
#[derive(Default)]
pub(super) struct SendTimeout(Option<Socket>);

impl SendTimeout {
    pub(super) fn of(tcp: &TcpStream) -> Self {
        Self(SockRef::from(tcp).try_clone().ok())
    }

    pub(super) fn set(&self, timeout: Duration) {
        if let Some(socket) = &self.0
            && let Err(error) = apply(socket, timeout)
        {
            tracing::debug!(%error, "cannot change the TCP user timeout of an RPC stream");
        }
    }
}

#[cfg(target_os = "linux")]
pub(super) fn apply(socket: &Socket, timeout: Duration) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(timeout))
}

/// macOS lacks the option. Its only RPC calls are logins, which have their own deadline.
#[cfg(not(target_os = "linux"))]
pub(super) fn apply(_: &Socket, _: Duration) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
