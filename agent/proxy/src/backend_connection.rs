//! An HTTP/1.1 or HTTP/2 connection to a task, optionally with TLS.
//!
//! The protocols run end to end. If the task is on another node, that node's proxy only relays bytes.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures_util::future::Either;
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper::header::{HOST, HeaderMap, UPGRADE};
use hyper::http::request::Parts;
use hyper::http::uri::{Authority, Scheme};
use hyper::{Request, Response, Uri, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ClientConfig;
use swarmer_core::proxy::site::BackendProtocol;
use swarmer_runtime::pki::tls::any_server_config;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;

use crate::headers::{self, MAX_HEADER_BYTES, MAX_HEADERS};
use crate::protocol_detection::{Detected, detecting};
use crate::request_body::RequestBody;
use crate::stream::Stream;
use crate::workers::spawn_connection;

const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The concurrent requests on one HTTP/2 connection. RFC 9113 recommends that servers allow at least 100.
const MAX_STREAMS: usize = 100;
const STREAM_WINDOW: u32 = 1024 * 1024;
/// The largest read from an HTTP/1.1 connection, and so the largest head of a response. Both smaller and larger
/// buffers make downloads more expensive.
const READ_BUFFER: usize = 256 * 1024;

static TLS_FOR_HTTP1: LazyLock<Arc<ClientConfig>> = LazyLock::new(|| tls_config(b"http/1.1"));
static TLS_FOR_HTTP2: LazyLock<Arc<ClientConfig>> = LazyLock::new(|| tls_config(b"h2"));

/// The certificate is not verified: tasks usually have self-signed ones, and the address comes from the engine.
fn tls_config(alpn: &[u8]) -> Arc<ClientConfig> {
    let mut config = Arc::unwrap_or_clone(any_server_config());
    config.alpn_protocols = vec![alpn.to_vec()];
    Arc::new(config)
}

/// How one request is sent to a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Transport {
    pub(crate) version: Version,
    has_tls: bool,
}

impl Transport {
    /// Only HTTP/1.1 has upgrades, and gRPC needs HTTP/2.
    pub(crate) fn of(protocol: BackendProtocol, headers: &HeaderMap) -> Self {
        let is_http2 = match protocol {
            BackendProtocol::Http => false,
            BackendProtocol::H2c => !headers.contains_key(UPGRADE),
            BackendProtocol::Https => headers::is_grpc(headers) && !headers.contains_key(UPGRADE),
        };
        Self {
            version: if is_http2 {
                Version::HTTP_2
            } else {
                Version::HTTP_11
            },
            has_tls: protocol == BackendProtocol::Https,
        }
    }

    /// The protocol in which the task is expected to answer.
    pub(crate) fn protocol(self) -> BackendProtocol {
        match (self.has_tls, self.version) {
            (true, _) => BackendProtocol::Https,
            (false, Version::HTTP_2) => BackendProtocol::H2c,
            (false, _) => BackendProtocol::Http,
        }
    }

    /// Sets the version of a request. For HTTP/2, the `Host` header becomes the URI's authority.
    pub(crate) fn address(self, parts: &mut Parts) {
        parts.version = self.version;
        if self.version != Version::HTTP_2 {
            return;
        }
        let host = parts.headers.remove(HOST);
        let mut uri = parts.uri.clone().into_parts();
        uri.scheme = Some(if self.has_tls {
            Scheme::HTTPS
        } else {
            Scheme::HTTP
        });
        uri.authority = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
        if let Ok(uri) = Uri::from_parts(uri) {
            parts.uri = uri;
        }
    }
}

enum Sender {
    Http1(http1::SendRequest<RequestBody>),
    Http2(http2::SendRequest<RequestBody>),
}

/// Dropping the last handle of a connection closes it after its running requests.
pub(crate) struct Connection {
    sender: Sender,
    driver: Arc<JoinHandle<()>>,
}

impl Connection {
    /// Performs the handshakes on `stream`, and stores the protocol of the task's first bytes in `detected`.
    pub(crate) async fn open(
        stream: Stream,
        transport: Transport,
        detected: &Detected,
    ) -> io::Result<Self> {
        let stream = detecting(stream, Arc::clone(detected));
        if !transport.has_tls {
            return Self::handshake(stream, transport).await;
        }
        let config = match transport.version {
            Version::HTTP_2 => &TLS_FOR_HTTP2,
            _ => &TLS_FOR_HTTP1,
        };
        // An address as the server name disables SNI. One connection carries requests for all host names.
        let name = IpAddr::from(Ipv4Addr::UNSPECIFIED).into();
        let connecting = TlsConnector::from(Arc::clone(config)).connect(name, stream);
        let connected = tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, Box::pin(connecting)).await;
        let stream = connected.map_err(|_| io::Error::from(ErrorKind::TimedOut))??;
        Self::handshake(Box::new(stream), transport).await
    }

    async fn handshake(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        transport: Transport,
    ) -> io::Result<Self> {
        let stream = TokioIo::new(stream);
        let (sender, driver) = if transport.version == Version::HTTP_2 {
            // No pings are sent, because gRPC servers close the connection of a client that pings more often than
            // every five minutes. TCP keepalive and the pings between nodes detect a dead peer.
            let mut builder = http2::Builder::new(TokioExecutor::new());
            builder
                .max_header_list_size(MAX_HEADER_BYTES)
                .initial_stream_window_size(STREAM_WINDOW)
                // Slow clients must not use up the window that all streams share.
                .initial_connection_window_size(STREAM_WINDOW * MAX_STREAMS as u32);
            let (sender, driver) = builder.handshake(stream).await.map_err(io::Error::other)?;
            let driver = spawn_connection(async move { drop(driver.await) });
            (Sender::Http2(sender), driver)
        } else {
            let mut builder = http1::Builder::new();
            builder
                .title_case_headers(true)
                .max_headers(MAX_HEADERS)
                .max_buf_size(READ_BUFFER)
                // RFC 9112, 5.1 and 5.2: a proxy repairs both.
                .allow_spaces_after_header_name_in_responses(true)
                .allow_obsolete_multiline_headers_in_responses(true);
            let (sender, driver) = builder.handshake(stream).await.map_err(io::Error::other)?;
            let driver = spawn_connection(async move { drop(driver.with_upgrades().await) });
            (Sender::Http1(sender), driver)
        };
        let driver = Arc::new(driver);
        Ok(Self { sender, driver })
    }

    /// The error contains the request if nothing of it was written.
    #[expect(clippy::result_large_err, reason = "the error is hyper's type")]
    pub(crate) fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> impl Future<Output = Result<Response<Incoming>, TrySendError<Request<RequestBody>>>> {
        match &mut self.sender {
            Sender::Http1(sender) => Either::Left(sender.try_send_request(request)),
            Sender::Http2(sender) => Either::Right(sender.try_send_request(request)),
        }
    }

    /// Returns another handle of an HTTP/2 connection.
    pub(crate) fn share(&self) -> Option<Self> {
        let Sender::Http2(sender) = &self.sender else {
            return None;
        };
        Some(Self {
            sender: Sender::Http2(sender.clone()),
            driver: Arc::clone(&self.driver),
        })
    }

    pub(crate) fn is_multiplexed(&self) -> bool {
        matches!(self.sender, Sender::Http2(_))
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.driver, &other.driver)
    }

    /// Whether other handles exist, each of which is a running request.
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.driver) > 1
    }

    pub(crate) fn is_ready(&self) -> bool {
        match &self.sender {
            Sender::Http1(sender) => sender.is_ready(),
            Sender::Http2(_) => Arc::strong_count(&self.driver) <= MAX_STREAMS,
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        match &self.sender {
            Sender::Http1(sender) => sender.is_closed(),
            Sender::Http2(sender) => sender.is_closed(),
        }
    }

    /// Closes the connection without waiting for data that the task does not read.
    pub(crate) fn abort(&self) {
        self.driver.abort();
    }
}
