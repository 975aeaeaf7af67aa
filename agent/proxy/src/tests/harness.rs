//! A proxy that receives its sites directly, and scripted backends. Everything listens on loopback addresses.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use swarmer_core::model::{ClusterId, Name, NodeId};
use swarmer_core::proxy::names::Place;
use swarmer_core::proxy::protocol::{AgentMessage, Credentials, Keys, PORT, Peer, Trouble};
use swarmer_core::proxy::site::Site;
use swarmer_runtime::pki::WebTls;
use swarmer_runtime::pki::tls::any_server_config;
use swarmer_runtime::pki::{Ca, Csr, Lifetime, NodeKey};
use swarmer_runtime::task::{Shutdown, clock, spawn};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use crate::certificates::Certificates;
use crate::client_connection::{serve_plain, serve_secure};
use crate::fd_store::FdStore;
use crate::listeners::Listeners;
use crate::peers::{Peers, follow_all};
use crate::routing_table::Shared;
use crate::stream::{Duplex, Stream};
use crate::upstream::Upstreams;
use crate::web::Web;
use crate::workers::Workers;

pub(super) const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
/// The name in the TLS handshake of all test clients. Requests may name any host.
const SERVER_NAME: &str = "proxy.test";

pub(super) type TestBody = UnsyncBoxBody<Bytes, !>;

/// A site whose ID, name and host name are `host`.
pub(super) fn site(host: &str) -> Site {
    Site {
        id: host.to_owned(),
        name: host.to_owned(),
        places: vec![Place::parse(host).unwrap()],
        ..Site::default()
    }
}

/// Fails the test if `step` hangs.
pub(super) async fn promptly<T>(step: impl Future<Output = T>) -> T {
    let finished = tokio::time::timeout(Duration::from_secs(20), step).await;
    finished.expect("the step did not finish within 20 s")
}

/// The head of an HTTP/1 request or response, as it was sent.
#[derive(Clone, Debug)]
pub(super) struct Head {
    pub(super) text: String,
}

impl Head {
    pub(super) fn line(&self) -> &str {
        self.text.lines().next().unwrap()
    }

    pub(super) fn status(&self) -> u16 {
        self.line().split(' ').nth(1).unwrap().parse().unwrap()
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers(name).first().copied()
    }

    pub(super) fn headers(&self, name: &str) -> Vec<&str> {
        let lines = self
            .text
            .lines()
            .skip(1)
            .filter_map(|line| line.split_once(':'));
        let named = lines.filter(|(found, _)| found.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.trim()).collect()
    }
}

/// One end of an HTTP/1 connection.
pub(super) struct Wire {
    pub(super) stream: BufReader<Stream>,
    /// The trailer lines of the latest chunked body.
    pub(super) trailers: String,
    heads: Arc<Mutex<Vec<Head>>>,
}

impl Wire {
    fn new(stream: impl Duplex + 'static, heads: Arc<Mutex<Vec<Head>>>) -> Self {
        let stream = BufReader::new(Box::new(stream) as Stream);
        let trailers = String::new();
        Self {
            stream,
            trailers,
            heads,
        }
    }

    /// Ignores errors, because the peer may close the connection early.
    pub(super) async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        let _ = promptly(self.stream.write_all(bytes.as_ref())).await;
        let _ = promptly(self.stream.flush()).await;
    }

    /// Reads up to an empty line. Returns `None` if the connection ends first.
    async fn section(&mut self) -> Option<String> {
        let mut text = String::new();
        while text != "\r\n" && !text.ends_with("\r\n\r\n") {
            let read = promptly(self.stream.read_line(&mut text)).await;
            read.ok().filter(|count| *count > 0)?;
        }
        Some(text)
    }

    pub(super) async fn head(&mut self) -> Option<Head> {
        let head = Head {
            text: self.section().await?,
        };
        self.heads.lock().push(head.clone());
        Some(head)
    }

    pub(super) async fn body(&mut self, head: &Head) -> String {
        let body = self.bytes(head).await.unwrap_or_default();
        String::from_utf8_lossy(&body).into_owned()
    }

    /// Returns `None` if the body is incomplete.
    pub(super) async fn bytes(&mut self, head: &Head) -> Option<Vec<u8>> {
        if head.header("transfer-encoding").is_none() {
            let length = head
                .header("content-length")
                .map_or(0, |length| length.parse().unwrap());
            return self.read(length).await;
        }
        let mut body = Vec::new();
        loop {
            let mut size = String::new();
            promptly(self.stream.read_line(&mut size)).await.ok()?;
            let size = usize::from_str_radix(size.trim(), 16).ok()?;
            if size == 0 {
                self.trailers = self.section().await?.trim().to_owned();
                return Some(body);
            }
            body.extend_from_slice(&self.read(size + 2).await?[..size]);
        }
    }

    pub(super) async fn read(&mut self, length: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; length];
        promptly(self.stream.read_exact(&mut bytes)).await.ok()?;
        Some(bytes)
    }

    /// Sends a raw request, and returns the response.
    pub(super) async fn exchange(&mut self, request: impl AsRef<[u8]>) -> (Head, String) {
        let is_head = request.as_ref().starts_with(b"HEAD ");
        self.send(request).await;
        let head = self
            .head()
            .await
            .expect("the connection ended without a response");
        let body = if is_head {
            String::new()
        } else {
            self.body(&head).await
        };
        (head, body)
    }
}

pub(super) struct Backend {
    pub(super) address: SocketAddr,
    connections: Arc<AtomicUsize>,
    heads: Arc<Mutex<Vec<Head>>>,
}

impl Backend {
    /// Runs `script` for each connection. The connection is reset when the script ends with unread input.
    pub(super) async fn start<F>(script: impl Fn(Wire) -> F + Send + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let connections = Arc::<AtomicUsize>::default();
        let heads = Arc::default();
        let counted = Arc::clone(&connections);
        let recorded = Arc::clone(&heads);
        let address = listen(move |stream, _| {
            counted.fetch_add(1, Ordering::Relaxed);
            script(Wire::new(stream, Arc::clone(&recorded)))
        });
        Self {
            address: address.await,
            connections,
            heads,
        }
    }

    /// Reads every request, and answers it with `response`.
    pub(super) async fn replying(response: &'static str) -> Self {
        Self::start(move |mut wire| async move {
            while let Some(head) = wire.head().await {
                wire.body(&head).await;
                wire.send(response).await;
            }
        })
        .await
    }

    pub(super) async fn ok() -> Self {
        Self::replying(OK).await
    }

    pub(super) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    pub(super) fn requests(&self) -> Vec<Head> {
        self.heads.lock().clone()
    }
}

/// Serves connections on a free port until the test's runtime ends.
pub(super) async fn listen<F>(serve: impl Fn(TcpStream, IpAddr) -> F + Send + 'static) -> SocketAddr
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let _ = spawn("test listener", async move {
        while let Ok((stream, peer)) = listener.accept().await {
            stream.set_nodelay(true).unwrap();
            let _ = spawn("test connection", serve(stream, peer.ip()));
        }
    });
    address
}

fn new_ca() -> Ca {
    let name = Name::new("test").unwrap();
    Ca::generate(ClusterId::from_u128(1), &name, &name, clock::wall()).unwrap()
}

fn keys(ca: &Ca, host: &str) -> Keys {
    let (chain, key) = ca.sign_site(host, clock::wall()).unwrap();
    Keys {
        chain,
        key: key.into(),
    }
}

/// The TLS configuration of a backend, with a certificate that nobody trusts.
pub(super) fn backend_tls() -> Arc<WebTls> {
    let certificates = Certificates::default();
    certificates.put("backend.test", Some(&keys(&new_ca(), "backend.test")));
    let certificate =
        rustls::sign::SingleCertAndKey::from(certificates.find("backend.test").unwrap());
    Arc::new(WebTls::new(Arc::new(certificate)).unwrap())
}

pub(super) struct Proxy {
    pub(super) shared: Arc<Shared>,
    pub(super) web: Arc<Web>,
    pub(super) https: SocketAddr,
    pub(super) http: SocketAddr,
}

impl Proxy {
    /// Starts a proxy with these sites and the addresses of their tasks.
    pub(super) async fn start(sites: Vec<(Site, Vec<SocketAddr>)>) -> Self {
        let shared = Shared::new();
        let peers = Arc::new(Peers::default());
        let ca = new_ca();
        let places = sites.iter().flat_map(|(site, _)| &site.places);
        for host in places.map(|place| place.host.as_str()).chain([SERVER_NAME]) {
            shared.take(AgentMessage::Certificate(
                host.to_owned(),
                Some(keys(&ca, host)),
            ));
        }
        let running = sites.iter().filter(|(_, tasks)| !tasks.is_empty());
        let tasks = running.map(|(site, tasks)| (site.id.clone(), tasks.clone()));
        shared.take(AgentMessage::Instances(tasks.collect()));
        shared.take(AgentMessage::Sites(
            sites.into_iter().map(|(site, _)| site).collect(),
        ));
        shared.take(AgentMessage::Serve {
            web: true,
            trusted: Vec::new(),
        });
        let web = Arc::new(Web::new(&shared, Upstreams::new(&shared, &peers)));
        let tls = Arc::new(WebTls::new(Arc::clone(&shared.certificates) as _).unwrap());
        let _ = spawn("peers", follow_all(Arc::clone(&shared), peers));
        let listeners = Listeners {
            shared: Arc::clone(&shared),
            web: Arc::clone(&web),
            tls: Arc::clone(&tls),
            fd_store: FdStore::from_environment(),
            workers: Workers::start(std::num::NonZero::<usize>::MIN).unwrap(),
        };
        let _ = spawn("peer server", async move { listeners.serve_peers().await });
        let plain = Arc::clone(&web);
        let http = listen(move |stream, peer| {
            serve_plain(Arc::clone(&plain), stream, peer, Shutdown::new())
        });
        let secure = Arc::clone(&web);
        let https = listen(move |stream, peer| {
            serve_secure(
                Arc::clone(&secure),
                Arc::clone(&tls),
                stream,
                peer,
                Shutdown::new(),
            )
        });
        Self {
            shared,
            web,
            https: https.await,
            http: http.await,
        }
    }

    /// Starts a proxy with the site `a.test`, which has one task.
    pub(super) async fn before(backend: &Backend) -> Self {
        Self::start(vec![(site("a.test"), vec![backend.address])]).await
    }

    /// Starts the proxy of a second node, which has no tasks and tunnels all requests to this one.
    pub(super) async fn behind_another_node(&self) -> Self {
        let sites = self.shared.now().sites().to_vec();
        let other = Self::start(sites.into_iter().map(|site| (site, Vec::new())).collect()).await;
        let ca = new_ca();
        let mut peers = BTreeMap::new();
        for (number, proxy) in [(1, self), (2, &other)] {
            let id = NodeId::from_u128(number);
            let address = free_node_address();
            let key = NodeKey::generate().unwrap();
            let request = Csr::new(&key, "proxy").unwrap();
            let certificate = ca.sign_proxy(&request, id, clock::wall(), Lifetime::default());
            let credentials = Credentials {
                ca: ca.cert_pem().to_owned(),
                certificate: certificate.unwrap(),
                key: key.pem().into(),
            };
            proxy.shared.take(AgentMessage::Node {
                id,
                address,
                credentials,
            });
            peers.insert(
                id,
                Peer {
                    name: format!("s{number}"),
                    address,
                    web: true,
                    is_server: false,
                },
            );
        }
        for proxy in [self, &other] {
            proxy.shared.take(AgentMessage::Peers(peers.clone()));
        }
        let mut updates = other.shared.view.subscribe();
        let connected = updates.wait_for(|view| !view.elsewhere.is_empty());
        drop(promptly(connected).await.unwrap());
        other
    }

    async fn tls(&self, protocol: &[u8]) -> Box<impl Duplex + use<>> {
        let mut config = Arc::unwrap_or_clone(any_server_config());
        config.alpn_protocols = vec![protocol.to_vec()];
        let stream = TcpStream::connect(self.https).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let connector = TlsConnector::from(Arc::new(config));
        let connecting = Box::pin(connector.connect(SERVER_NAME.try_into().unwrap(), stream));
        Box::new(promptly(connecting).await.unwrap())
    }

    pub(super) async fn connect(&self) -> Wire {
        Wire::new(self.tls(b"http/1.1").await, Arc::default())
    }

    pub(super) async fn connect_plain(&self) -> Wire {
        Wire::new(TcpStream::connect(self.http).await.unwrap(), Arc::default())
    }

    pub(super) async fn http2(&self) -> http2::SendRequest<TestBody> {
        let stream = TokioIo::new(self.tls(b"h2").await);
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.max_header_list_size(1 << 20);
        let (sender, connection) = builder.handshake(stream).await.unwrap();
        let _ = spawn("test client", connection);
        sender
    }

    /// Sends a GET on a new HTTP/1.1 connection.
    pub(super) async fn get(
        &self,
        host: &str,
        path: &str,
        headers: &[(&str, &str)],
    ) -> (Head, String) {
        let headers = headers
            .iter()
            .map(|(name, value)| format!("{name}: {value}\r\n"));
        let headers = headers.collect::<Vec<_>>().concat();
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n");
        self.connect().await.exchange(request).await
    }

    /// The problem that the proxy reports to its agent about a service.
    pub(super) fn problem(&self) -> Option<String> {
        let report = self.shared.said.borrow();
        report.troubles.iter().find_map(|problem| match problem {
            Trouble::Service(_, text) => Some(text.clone()),
            _ => None,
        })
    }
}

/// All proxies use the same port for each other, so each node gets its own loopback address.
fn free_node_address() -> IpAddr {
    static NEXT: AtomicU16 = AtomicU16::new(2);
    let [.., high, low] = std::process::id().to_be_bytes();
    loop {
        let last = u8::try_from(NEXT.fetch_add(1, Ordering::Relaxed)).unwrap();
        let address = IpAddr::from([127, high | 1, low, last]);
        if std::net::TcpListener::bind((address, PORT)).is_ok() {
            return address;
        }
    }
}
