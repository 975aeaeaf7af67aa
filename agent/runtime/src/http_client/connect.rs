//! The separate steps of opening a connection, for callers that reuse the connection or stream over it.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use hyper::body::Body;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, ToSocketAddrs};

use crate::pki::tls::client_builder;
use crate::{nat, task};

/// After this time without a connection, a host's next address is tried as well (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Decides whether the client may connect to an address. The filter is applied after name resolution, so a host name
/// cannot bypass it.
pub type AddressFilter = Arc<dyn Fn(SocketAddr) -> bool + Send + Sync>;

/// Those of a host's addresses that `allowed` accepts. It is an error if it accepts none.
pub(super) async fn allowed_addresses(
    address: impl ToSocketAddrs,
    allowed: Option<&AddressFilter>,
) -> io::Result<Vec<SocketAddr>> {
    let found = tokio::net::lookup_host(address).await?;
    let (accepted, refused): (Vec<_>, Vec<_>) =
        found.partition(|address| allowed.is_none_or(|allowed| allowed(*address)));
    match refused.last() {
        Some(address) if accepted.is_empty() => {
            let why = format!("connecting to {address} is not allowed");
            Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
        }
        _ => Ok(accepted),
    }
}

/// Connects to the first of a host's addresses that takes the connection.
pub async fn tcp(
    address: impl ToSocketAddrs,
    allowed: Option<&AddressFilter>,
) -> io::Result<TcpStream> {
    let mut last = io::Error::new(
        io::ErrorKind::NotFound,
        "the host name does not resolve to any address",
    );
    let mut addresses = allowed_addresses(address, allowed).await?.into_iter();
    let mut attempts = FuturesUnordered::new();
    loop {
        if let Some(address) = addresses.next() {
            attempts.push(TcpStream::connect(nat::outside(address)));
        }
        match tokio::time::timeout(ATTEMPT_DELAY, attempts.next()).await {
            Ok(Some(Ok(stream))) => return stream.set_nodelay(true).map(|()| stream),
            Ok(Some(Err(error))) => last = error,
            Ok(None) => return Err(last),
            Err(_) => {}
        }
    }
}

/// Starts HTTP/1 on a connection, which closes when the sender and the last answer are dropped.
pub async fn handshake<S, B>(stream: S) -> hyper::Result<SendRequest<B>>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // Connection errors also reach the caller through its requests, so a debug line is enough here.
    task::spawn("http-client", async move {
        if let Err(error) = connection.with_upgrades().await {
            tracing::debug!("an HTTP connection ended: {error}");
        }
    });
    Ok(sender)
}

pub fn host_authorities() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

/// TLS for servers that this host trusts. The authorities are loaded once, when first needed.
pub(super) fn host_tls() -> Arc<ClientConfig> {
    static CONFIG: OnceLock<Arc<ClientConfig>> = OnceLock::new();
    let config = CONFIG.get_or_init(|| {
        let builder = client_builder().with_root_certificates(host_authorities());
        Arc::new(builder.with_no_client_auth())
    });
    Arc::clone(config)
}
