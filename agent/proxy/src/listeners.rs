//! The TCP listeners for HTTP, HTTPS and connections from other nodes.
//!
//! Ports 80 and 443 are open only while the proxy is enabled on this node and has received its routes, so
//! that no request gets a 404 just because the process has recently started.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use rustls::ServerConfig;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::fd_store::FdStore;
use crate::idle_timeout::{MayIdle, Watched};
use crate::peer_server;
use crate::proxy_protocol;
use crate::routing_table::{Own, RoutingTable, Shared};
use crate::web::Web;
use swarmer_core::plan::proxy::{PORT, Trouble};
use swarmer_runtime::task::{AcceptLoop, Shutdown, spawn};

const HTTP: u16 = 80;
const HTTPS: u16 = 443;
/// Until a taken port is tried again.
const RETRY: Duration = Duration::from_secs(5);
/// For a TLS handshake, and for the head of a request.
const HEAD: Duration = Duration::from_secs(10);
/// Connections that the kernel keeps while this process is busy.
const BACKLOG: i32 = 4096;

const WEB: AcceptLoop = AcceptLoop {
    service: "the proxy's HTTP or HTTPS port",
    task: "client",
    authenticated: 1,
    unauthenticated: (50_000, 10_000),
};
const PEERS: AcceptLoop = AcceptLoop {
    service: "the proxy's node-to-node port",
    task: "entry",
    authenticated: 1,
    unauthenticated: (1000, 20),
};

/// Opens and closes the proxy's HTTP or HTTPS ports, as the agent says.
pub(crate) async fn serve_web(
    shared: Arc<Shared>,
    web: Arc<Web>,
    fd_store: Arc<FdStore>,
    tls: Arc<ServerConfig>,
    shutdown: Shutdown,
) {
    let mut news = shared.view.subscribe();
    while !shutdown.is_begun() {
        let opens = |view: &Arc<RoutingTable>| view.web && view.sites.is_some();
        let opens = tokio::select! {
            opens = news.wait_for(opens) => opens.is_ok(),
            () = shutdown.begun() => false,
        };
        if !opens {
            return;
        }
        let closes = Shutdown::new();
        let ports = async {
            tokio::join!(
                open(&shared, &fd_store, HTTP, &shutdown),
                open(&shared, &fd_store, HTTPS, &shutdown)
            )
        };
        let ports = tokio::select! {
            ports = ports => ports,
            _ = news.wait_for(|view| !view.web) => (None, None),
        };
        let (Some(plain), Some(secure)) = ports else {
            continue;
        };
        shared
            .said
            .send_modify(|said| said.open = vec![HTTP, HTTPS]);
        tracing::info!("the proxy is listening on ports {HTTP} and {HTTPS}");
        let serving = async {
            tokio::join!(
                WEB.run(plain, &closes, |stream, peer, place| {
                    let (web, shared, shutdown) =
                        (Arc::clone(&web), Arc::clone(&shared), shutdown.clone());
                    async move {
                        if let Some((stream, peer)) = known(&shared, stream, peer).await {
                            serve_plain(&web, stream, peer, shutdown).await;
                        }
                        drop(place);
                    }
                }),
                WEB.run(secure, &closes, |stream, peer, place| {
                    let (web, tls, shared, shutdown) = (
                        Arc::clone(&web),
                        Arc::clone(&tls),
                        Arc::clone(&shared),
                        shutdown.clone(),
                    );
                    async move {
                        if let Some((stream, peer)) = known(&shared, stream, peer).await {
                            serve_secure(web, tls, stream, peer, shutdown).await;
                        }
                        drop(place);
                    }
                }),
            )
        };
        tokio::select! {
            _ = serving => {}
            () = shutdown.begun() => {}
            _ = news.wait_for(|view| !view.web) => {
                fd_store.forget(HTTP);
                fd_store.forget(HTTPS);
                tracing::info!("the proxy is disabled; closed ports {HTTP} and {HTTPS}");
            }
        }
        shared.said.send_modify(|said| said.open.clear());
    }
}

/// The connection, and for whom it is: a trusted balancer may say that first.
async fn known(
    shared: &Shared,
    mut stream: TcpStream,
    peer: SocketAddr,
) -> Option<(TcpStream, IpAddr)> {
    let peer = peer.ip().to_canonical();
    if !shared.now().trusted.iter().any(|one| one.contains(&peer)) {
        return Some((stream, peer));
    }
    let client = timeout(HEAD, proxy_protocol::client(&mut stream))
        .await
        .ok()?;
    Some((stream, client.ok()?.unwrap_or(peer)))
}

/// Waits until the port is free; `None`: the shutdown has begun.
async fn open(
    shared: &Shared,
    fd_store: &FdStore,
    port: u16,
    shutdown: &Shutdown,
) -> Option<TcpListener> {
    let about = format!("port {port}");
    loop {
        let left = fd_store.take(port).map(|listener| {
            listener.set_nonblocking(true)?;
            TcpListener::from_std(listener)
        });
        match left.unwrap_or_else(|| bind(port)) {
            Ok(listener) => {
                fd_store.keep(port, &listener);
                shared.trouble(&about, None);
                return Some(listener);
            }
            Err(error) => {
                tracing::warn!(port, %error, "the proxy cannot listen on this port; retrying");
                shared.trouble(&about, Some(Trouble::Port(port, error.to_string())));
            }
        }
        tokio::select! {
            () = shutdown.begun() => return None,
            () = tokio::time::sleep(RETRY) => {}
        }
    }
}

/// For IPv6 and IPv4; on a machine without IPv6 for IPv4 only.
fn bind(port: u16) -> std::io::Result<TcpListener> {
    let listen = |domain, address: IpAddr| {
        let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
        if domain == Domain::IPV6 {
            socket.set_only_v6(false)?;
        }
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&SocketAddr::new(address, port).into())?;
        socket.listen(BACKLOG)?;
        TcpListener::from_std(socket.into())
    };
    match listen(Domain::IPV6, Ipv6Addr::UNSPECIFIED.into()) {
        Err(error) if error.kind() != std::io::ErrorKind::AddrInUse => {
            listen(Domain::IPV4, Ipv4Addr::UNSPECIFIED.into())
        }
        bound => bound,
    }
}

async fn serve_plain(web: &Web, stream: TcpStream, peer: IpAddr, shutdown: Shutdown) {
    let service =
        service_fn(|request| async move { Ok::<_, Infallible>(web.plain(request, peer).await) });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    tokio::select! {
        _ = connection.as_mut() => return,
        () = shutdown.begun() => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

async fn serve_secure(
    web: Arc<Web>,
    tls: Arc<ServerConfig>,
    stream: TcpStream,
    peer: IpAddr,
    shutdown: Shutdown,
) {
    let _ = stream.set_nodelay(true);
    let Ok(Ok(stream)) = timeout(HEAD, TlsAcceptor::from(tls).accept(stream)).await else {
        return;
    };
    let silent = MayIdle::default();
    let stream = Watched::new(stream, silent.clone());
    let service = service_fn(move |request| {
        let (web, silent) = (Arc::clone(&web), silent.clone());
        async move { Ok::<_, Infallible>(web.secure(request, peer, &silent).await) }
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(Duration::from_secs(20))
        // One upload that waits must not stop a browser's others.
        .initial_stream_window_size(256 * 1024)
        .initial_connection_window_size(8 * 1024 * 1024);
    let connection = builder.serve_connection_with_upgrades(TokioIo::new(stream), service);
    tokio::pin!(connection);
    tokio::select! {
        _ = connection.as_mut() => return,
        () = shutdown.begun() => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

/// Listens for other entries, at this node's address only.
pub(crate) async fn serve_peers(shared: Arc<Shared>, shutdown: Shutdown) {
    let mut news = shared.view.subscribe();
    while !shutdown.is_begun() {
        let own = match news.wait_for(|view| view.own.is_some()).await {
            Ok(view) => view.own.clone(),
            Err(_) => return,
        };
        let Some(Own { address, .. }) = own else {
            return;
        };
        let listener = match TcpListener::bind((address, PORT)).await {
            Ok(listener) => listener,
            Err(error) => {
                let trouble = Trouble::Port(PORT, error.to_string());
                shared.trouble("peers", Some(trouble));
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        shared.trouble("peers", None);
        let closes = Shutdown::new();
        let serving = PEERS.run(listener, &closes, |stream, _, place| {
            let shared = Arc::clone(&shared);
            async move {
                // The newest certificate, which is renewed every day or two.
                if let Some(own) = shared.now().own.clone() {
                    peer_server::serve(shared, own, stream).await;
                }
                drop(place);
            }
        });
        let moves =
            |view: &Arc<RoutingTable>| view.own.as_ref().is_none_or(|own| own.address != address);
        tokio::select! {
            () = serving => {}
            () = shutdown.begun() => {}
            _ = news.wait_for(moves) => {}
        }
    }
}

/// In a task of its own, so that its futures are small.
pub(crate) fn start(
    shared: &Arc<Shared>,
    web: &Arc<Web>,
    fd_store: &Arc<FdStore>,
    tls: Arc<ServerConfig>,
    shutdown: &Shutdown,
) {
    let (own, web, fd_store) = (Arc::clone(shared), Arc::clone(web), Arc::clone(fd_store));
    let _ = spawn("web", serve_web(own, web, fd_store, tls, shutdown.clone()));
    let _ = spawn("entries", serve_peers(Arc::clone(shared), shutdown.clone()));
}
