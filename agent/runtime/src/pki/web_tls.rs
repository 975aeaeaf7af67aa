//! The TLS handshake of the proxy's port 443.

use std::io;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::server::{Acceptor, ClientHello, ResolvesServerCert};
use rustls::version::{TLS12, TLS13};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::PkiError;
use super::proxy::ALPN;
use super::tls::{TlsError, WallClock, provider, server_provider};

pub struct WebTls {
    preferred: Arc<ServerConfig>,
    /// For a visitor that supports none of the preferred key exchanges.
    complete: Arc<ServerConfig>,
}

impl WebTls {
    /// `names` selects the certificate of each handshake.
    pub fn new(names: Arc<dyn ResolvesServerCert>) -> Result<Self, PkiError> {
        Ok(Self {
            preferred: config(server_provider(), Arc::clone(&names))?,
            complete: config(provider(), names)?,
        })
    }

    pub async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let config = Arc::clone(self.config_for(&start.client_hello()));
        start.into_stream(config).await
    }

    fn config_for(&self, hello: &ClientHello<'_>) -> &Arc<ServerConfig> {
        let offered = hello.named_groups().unwrap_or_default();
        let preferred = &self.preferred.crypto_provider().kx_groups;
        if preferred
            .iter()
            .any(|group| offered.contains(&group.name()))
        {
            &self.preferred
        } else {
            &self.complete
        }
    }
}

fn config(
    provider: Arc<CryptoProvider>,
    names: Arc<dyn ResolvesServerCert>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let mut config = ServerConfig::builder_with_details(provider, Arc::new(WallClock::system()))
        .with_protocol_versions(&[&TLS13, &TLS12])?
        .with_no_client_auth()
        .with_cert_resolver(names);
    config.alpn_protocols = vec![ALPN.to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
