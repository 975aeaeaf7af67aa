//! The TLS proxy on a node's engine port: connects operators with the engine's socket.
//!
//! The engine itself opens no port, because it reads its certificate only when it starts. The proxy
//! uses the node's current certificate for every handshake. Then it copies bytes in both directions,
//! so `docker exec`, `attach` and `logs -f` work as they do on the socket. The only request that the proxy
//! handles itself is that of [`port_forward`]. It also notes for how long `swarmer up` builds an image.

mod port_forward;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use socket2::{SockRef, TcpKeepalive};
use swarmer_cluster::audit::{AuditedStream, NameOf, Recorder, certificate_holder};
use swarmer_plan::disks::BUILD_REQUEST;
use swarmer_runtime::task::{AcceptLoop, Chain, PeerLog, Place, Shutdown};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio_rustls::TlsAcceptor;

use super::Additions;

const HANDSHAKE: Duration = Duration::from_secs(10);
/// A refused client gets the reason as the response to its first request, which must come in this
/// time.
const HEAD: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Ends the idle connections of a machine that has vanished.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(30))
    .with_interval(Duration::from_secs(10));
/// Each connection needs two sockets, and an operator a few connections.
const ACCEPT_LOOP: AcceptLoop = AcceptLoop {
    service: "the Docker Engine proxy",
    task: "engine-proxy",
    authenticated: 256,
    unauthenticated: (256, 32),
};
/// For the headers of a request that is refused, in bytes.
const MAX_HEAD: usize = 16 * 1024;

/// Whether the client with this certificate may use the engine, or why it may not. The future returns,
/// with the reason, when it may no longer.
pub type Admit = Arc<
    dyn Fn(Option<&CertificateDer<'_>>) -> Result<BoxFuture<'static, String>, String> + Send + Sync,
>;

/// Clones share everything.
#[derive(Clone)]
pub struct EngineProxy {
    tls: Arc<ServerConfig>,
    admit: Admit,
    socket: PathBuf,
    additions: Arc<Additions>,
    refusals: Arc<PeerLog>,
    audit: Arc<Recorder>,
    name_of: NameOf,
}

impl EngineProxy {
    /// `tls` requests a client certificate, but does not require one: a client without gets an HTTP
    /// response that the `docker` command shows. `socket` is the engine's.
    pub fn new(
        tls: Arc<ServerConfig>,
        admit: Admit,
        socket: PathBuf,
        additions: Arc<Additions>,
        audit: Arc<Recorder>,
        name_of: NameOf,
    ) -> Self {
        Self {
            tls,
            admit,
            socket,
            additions,
            refusals: Arc::default(),
            audit,
            name_of,
        }
    }

    pub async fn run(self, listener: TcpListener, shutdown: Shutdown) {
        let serve = |stream, peer, place| {
            let proxy = self.clone();
            let shutdown = shutdown.clone();
            async move {
                tokio::select! {
                    () = shutdown.begun() => {}
                    () = proxy.connection(stream, peer, place) => {}
                }
            }
        };
        ACCEPT_LOOP.run(listener, &shutdown, serve).await;
    }

    async fn connection(self, stream: TcpStream, peer: SocketAddr, place: Place) {
        let _ = stream.set_nodelay(true);
        let _ = SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE);
        let accept = TlsAcceptor::from(Arc::clone(&self.tls)).accept(stream);
        let client = match tokio::time::timeout(HANDSHAKE, accept).await {
            Ok(Ok(client)) => client,
            Ok(Err(error)) => {
                tracing::debug!(%peer, "TLS handshake with a Docker client failed: {error}");
                return;
            }
            Err(_) => return,
        };
        let shown = client.get_ref().1.peer_certificates();
        let shown = shown.and_then(<[_]>::first);
        let holder = certificate_holder(shown.map(|der| &der[..]), peer.ip());
        let admitted = (self.admit)(shown);
        let client = AuditedStream::new(
            client,
            Arc::clone(&self.audit),
            holder,
            Arc::clone(&self.name_of),
        );
        let ended = match admitted {
            Ok(ended) => ended,
            Err(why) => {
                if self.refusals.is_due(peer.ip()) {
                    tracing::info!(%peer, "refused a client on the Docker Engine port: {why}");
                }
                return answer(client, StatusCode::FORBIDDEN, &why).await;
            }
        };
        let Some(_place) = place.authenticated() else {
            let why = "too many connections";
            return answer(client, StatusCode::SERVICE_UNAVAILABLE, why).await;
        };
        let mut engine = match UnixStream::connect(&self.socket).await {
            Ok(engine) => engine,
            Err(error) => {
                let why = unreachable(&self.socket, &error);
                return answer(client, StatusCode::SERVICE_UNAVAILABLE, &why).await;
            }
        };
        let mut client = BufReader::new(client);
        let copy = async {
            // A client sends the beginning of its request in one TLS record.
            let request = client.fill_buf().await?;
            let _build = built_image(request).map(|image| self.additions.begin_build(image));
            if request.starts_with(port_forward::REQUEST.as_bytes()) {
                port_forward::serve(&mut client, &self.socket).await
            } else {
                relay(&mut client, &mut engine).await
            }
        };
        let copied = tokio::select! {
            copied = copy => copied,
            why = ended => {
                tracing::info!(%peer, why, "closing an operator's connection to the Docker Engine");
                return;
            }
        };
        if let Err(error) = copied {
            tracing::debug!(%peer, "a connection to the Docker Engine ended: {error}");
            // Without TLS's close message the client would report a truncation attack.
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, client.shutdown()).await;
        }
    }
}

/// The image that `swarmer up` builds while the connection with this first request is open.
fn built_image(request: &[u8]) -> Option<&str> {
    let rest = request.strip_prefix(BUILD_REQUEST.as_bytes())?;
    str::from_utf8(rest.split(|byte| *byte == b' ').next()?).ok()
}

/// Copies bytes in both directions. If the engine stops reading, the client still gets all of its output: a command
/// may exit long before its input has ended.
async fn relay(client: impl AsyncRead + AsyncWrite, engine: &mut UnixStream) -> io::Result<()> {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_engine, mut to_engine) = engine.split();
    let upstream = async {
        let mut buffer = vec![0; 16 * 1024];
        let mut is_read = true;
        while let count @ 1.. = from_client.read(&mut buffer).await? {
            is_read = is_read && to_engine.write_all(&buffer[..count]).await.is_ok();
        }
        let _ = to_engine.shutdown().await;
        Ok(())
    };
    let downstream = async {
        match tokio::io::copy(&mut from_engine, &mut to_client).await {
            // A socket that is closed with unread input reports a reset after its last output.
            Err(error) if error.kind() != io::ErrorKind::ConnectionReset => Err(error),
            _ => to_client.shutdown().await,
        }
    };
    tokio::try_join!(upstream, downstream).map(drop)
}

fn unreachable(socket: &Path, error: &io::Error) -> String {
    format!(
        "cannot connect to this node's Docker Engine at {}: {error}; run `systemctl status docker` on the node",
        socket.display()
    )
}

/// Answers every request with this error, in the format of the engine's API
/// (<https://docs.docker.com/reference/api/engine/>).
async fn answer(client: impl AsyncRead + AsyncWrite + Unpin, status: StatusCode, why: &str) {
    let text = serde_json::json!({ "message": why }).to_string();
    let service = service_fn(|_| {
        let mut answer = Response::new(Full::new(Bytes::from(text.clone())));
        *answer.status_mut() = status;
        let json = HeaderValue::from_static("application/json");
        answer.headers_mut().insert(CONTENT_TYPE, json);
        std::future::ready(Ok::<_, !>(answer))
    });
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD)
        .max_buf_size(MAX_HEAD)
        .serve_connection(TokioIo::new(client), service);
    if let Err(error) = served.await {
        tracing::debug!("a refused client's connection ended: {}", Chain(&error));
    }
}
