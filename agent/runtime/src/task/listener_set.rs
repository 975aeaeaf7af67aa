//! One service's listeners on several addresses.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::Poll;

use tokio::net::{TcpListener, TcpStream};

#[derive(Debug)]
pub struct ListenerSet(pub Vec<TcpListener>);

impl ListenerSet {
    /// The next connection to any of the addresses.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        poll_fn(|context| {
            let mut polled = self.0.iter().map(|listener| listener.poll_accept(context));
            polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await
    }
}

impl From<TcpListener> for ListenerSet {
    fn from(listener: TcpListener) -> Self {
        Self(vec![listener])
    }
}
