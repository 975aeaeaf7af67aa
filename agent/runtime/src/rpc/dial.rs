//! The client side: connecting.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::RpcError;
use super::send_timeout::{self, SendTimeout};
use super::serve::{Socket, channel_binding, tune};
use crate::task::clock;

/// The timeout of the TLS handshake. It allows for a reachable peer that is overloaded or distant.
const HANDSHAKE: Duration = Duration::from_secs(5);

pub struct Dialed {
    pub address: SocketAddr,
    /// The server's certificate chain, end entity first.
    pub certificates: Vec<CertificateDer<'static>>,
    /// 32 bytes of `EXPORTER-Channel-Binding` (RFC 9266).
    pub exporter: [u8; 32],
    pub(super) socket: Socket,
    pub(super) send_timeout: SendTimeout,
}

/// Connects to `address` within `deadline`.
pub async fn dial(
    address: SocketAddr,
    config: Arc<ClientConfig>,
    deadline: Duration,
) -> Result<Dialed, RpcError> {
    let work = async { handshake(address, config, connect(address).await?).await };
    within(address, deadline, work).await
}

/// Opens a connection that ends soon if the peer's host is lost, but waits for a slow peer. `deadline`
/// limits only the TCP connection, which the peer's kernel accepts. A TLS handshake that is abandoned and repeated
/// would add to the load that has delayed it.
pub async fn dial_lasting(
    address: SocketAddr,
    config: Arc<ClientConfig>,
    deadline: Duration,
) -> Result<Dialed, RpcError> {
    let tcp = within(address, deadline, connect(address)).await?;
    SendTimeout::of(&tcp).set(clock::scaled(send_timeout::SHORT));
    let work = handshake(address, config, tcp);
    within(address, clock::scaled(HANDSHAKE), work).await
}

async fn connect(address: SocketAddr) -> Result<TcpStream, RpcError> {
    let tcp = TcpStream::connect(crate::nat::outside(address))
        .await
        .map_err(|error| failed(address, &error))?;
    tune(&tcp);
    Ok(tcp)
}

async fn handshake(
    address: SocketAddr,
    config: Arc<ClientConfig>,
    tcp: TcpStream,
) -> Result<Dialed, RpcError> {
    let name = ServerName::IpAddress(address.ip().into());
    let tls = TlsConnector::from(config)
        .connect(name, tcp)
        .await
        .map_err(|error| failed(address, &error))?;
    let (tcp, session) = tls.get_ref();
    let exporter = channel_binding(session).map_err(|error| failed(address, &error))?;
    let certificates = session.peer_certificates().unwrap_or_default().to_vec();
    Ok(Dialed {
        address,
        certificates,
        exporter,
        send_timeout: SendTimeout::of(tcp),
        socket: Box::new(tls),
    })
}

async fn within<T>(
    address: SocketAddr,
    after: Duration,
    work: impl Future<Output = Result<T, RpcError>>,
) -> Result<T, RpcError> {
    let result = tokio::time::timeout(after, work).await;
    result.map_err(|_| RpcError::Timeout { address, after })?
}

fn failed(address: SocketAddr, error: &impl ToString) -> RpcError {
    let reason = error.to_string();
    RpcError::Connect { address, reason }
}
