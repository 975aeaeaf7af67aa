//! The TLS handshake of the proxy's port 443.

use std::io;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::server::{Acceptor, ClientHello, ResolvesServerCert};
use rustls::version::{TLS12, TLS13};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::PkiError;
use super::proxy::ALPN;
use super::tls::{TlsError, WallClock, provider_with};

/// One configuration for each choice of key exchange, the preferred one first. With a single configuration, rustls would
/// prefer P-384, and then follow the visitor's order.
pub struct WebTls([Arc<ServerConfig>; 3]);

impl WebTls {
    /// `names` selects the certificate of each handshake.
    pub fn new(names: Arc<dyn ResolvesServerCert>) -> Result<Self, PkiError> {
        let with = |groups: &[_]| config(provider_with(groups), Arc::clone(&names));
        Ok(Self([
            with(&[X25519MLKEM768, X25519])?,
            with(&[SECP256R1])?,
            with(&[SECP384R1])?,
        ]))
    }

    pub async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let config = Arc::clone(self.config_for(&start.client_hello()));
        start.into_stream(config).await
    }

    fn config_for(&self, hello: &ClientHello<'_>) -> &Arc<ServerConfig> {
        let offered = hello.named_groups().unwrap_or_default();
        let fits = |config: &&Arc<ServerConfig>| {
            let groups = &config.crypto_provider().kx_groups;
            groups.iter().any(|group| offered.contains(&group.name()))
        };
        self.0.iter().find(fits).unwrap_or(&self.0[0])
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
