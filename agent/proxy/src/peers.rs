//! The client side of proxy-to-proxy connections: one HTTP/2 connection over mutual TLS to each other node.
//! Each connection to a remote task is one stream. The remote proxy reports its task counts on another stream.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http2::{self, SendRequest};
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::routing_table::{Counts, Own, RoutingTable, Shared};
use crate::stream::{Stream, Tunnel, connect};
use swarmer_core::model::NodeId;
use swarmer_core::plan::proxy::{PORT, Peer, Trouble};
use swarmer_runtime::pki::proxy::PeerTls;
use swarmer_runtime::task::{AbortOnDrop, Backoff, spawn};

/// For the TLS handshake, and for a task behind the other entry to take a connection.
const ANSWER: Duration = Duration::from_secs(2);
/// A node that answers no ping for so long has lost its power or its network.
const PING: Duration = Duration::from_secs(1);
const SILENT: Duration = Duration::from_secs(2);
/// So much of a body may be on its way. Together there is no limit: a few slow clients would stop all other
/// answers between two nodes.
pub(crate) const STREAM_WINDOW: u32 = 256 * 1024;
pub(crate) const WINDOW: u32 = (1 << 31) - 1;
/// The lists of a thousand services.
const LONGEST: usize = 1024 * 1024;
pub(crate) const TASKS: &str = "/tasks";
/// Before a token that a CA has asked for.
pub(crate) const CHALLENGES: &str = "/challenges/";

#[derive(Default)]
pub(crate) struct Peers {
    open: Mutex<HashMap<NodeId, SendRequest<Empty<Bytes>>>>,
}

#[derive(Debug, thiserror::Error)]
enum PeerError {
    #[error("port {PORT} does not answer")]
    Connect,
    #[error("{0}")]
    Tls(std::io::Error),
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error("the remote proxy closed the connection")]
    Closed,
    #[error("the remote proxy refused the request: {0}")]
    Refused(StatusCode),
    #[error("the remote proxy sent an invalid task list")]
    Garbled,
}

impl Peers {
    /// A connection to a task of `service` on that node.
    pub(crate) async fn open(&self, node: NodeId, service: &str) -> Option<Stream> {
        let mut sender = self.open.lock().get(&node).cloned()?;
        let request = Request::connect(service).body(Empty::new()).ok()?;
        let answer = async {
            sender.ready().await.ok()?;
            sender.send_request(request).await.ok()
        };
        let answer = timeout(ANSWER, answer).await.ok()??;
        if answer.status() != StatusCode::OK {
            return None;
        }
        let stream = hyper::upgrade::on(answer).await.ok()?;
        let (reader, writer) = tokio::io::split(TokioIo::new(stream));
        Some(Box::new(tokio::io::join(Tunnel::new(reader), writer)))
    }

    /// What a CA is to be answered, if one of the other entries knows it.
    pub(crate) async fn challenge(&self, token: &str) -> Option<String> {
        let all: Vec<_> = self.open.lock().values().cloned().collect();
        for mut peer in all {
            let request = Request::get(format!("{CHALLENGES}{token}")).body(Empty::new());
            let Ok(request) = request else { return None };
            let asked = async {
                peer.ready().await.ok()?;
                let answer = peer.send_request(request).await.ok()?;
                let found = answer.status() == StatusCode::OK;
                let text = answer.into_body().collect().await.ok()?.to_bytes();
                found.then(|| String::from_utf8_lossy(&text).into_owned())
            };
            if let Ok(Some(answer)) = timeout(ANSWER, asked).await {
                return Some(answer);
            }
        }
        None
    }
}

/// Keeps a connection to each node while this one serves the web.
pub(crate) async fn follow_all(shared: Arc<Shared>, peers: Arc<Peers>) {
    let mut news = shared.view.subscribe();
    let mut running: BTreeMap<NodeId, (Peer, AbortOnDrop)> = BTreeMap::new();
    loop {
        let view = Arc::clone(&news.borrow_and_update());
        let own = view.own.as_ref().filter(|_| view.web).map(|own| own.id);
        let wanted = |id: &NodeId| own.is_some_and(|own| own != *id);
        running.retain(|id, (peer, _)| wanted(id) && is_there(&view, id, peer));
        for (id, peer) in view.peers.iter().filter(|(id, _)| wanted(id)) {
            running.entry(*id).or_insert_with(|| {
                let following = follow(Arc::clone(&shared), Arc::clone(&peers), *id, peer.clone());
                (
                    peer.clone(),
                    spawn("another entry", following).abort_on_drop(),
                )
            });
        }
        let gone: Vec<NodeId> = view.elsewhere.keys().copied().collect();
        for id in gone.into_iter().filter(|id| !running.contains_key(id)) {
            forget(&shared, &peers, id);
        }
        if news.changed().await.is_err() {
            return;
        }
    }
}

/// Its connection stays while anything else about the node changes.
fn is_there(view: &RoutingTable, id: &NodeId, peer: &Peer) -> bool {
    let now = view.peers.get(id);
    now.is_some_and(|now| now.address == peer.address)
}

async fn follow(shared: Arc<Shared>, peers: Arc<Peers>, id: NodeId, peer: Peer) {
    let mut backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));
    let mut failures = 0;
    loop {
        let Some(own) = shared.now().own.clone() else {
            return;
        };
        let address = SocketAddr::new(peer.address, PORT);
        let ended = listen(&shared, &peers, id, address, &own).await;
        let was_there = shared.now().elsewhere.contains_key(&id);
        forget(&shared, &peers, id);
        if was_there {
            backoff.reset();
            failures = 0;
        }
        failures += 1;
        // A node that restarts is no trouble.
        if let Err(error) = ended
            && failures > 3
        {
            let trouble = Trouble::Peer(peer.name.clone(), error.to_string());
            shared.trouble(&id.to_string(), Some(trouble));
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// Its tasks can't be reached any more.
fn forget(shared: &Shared, peers: &Peers, id: NodeId) {
    peers.open.lock().remove(&id);
    if shared.now().elsewhere.contains_key(&id) {
        shared.change(|view| drop(Arc::make_mut(&mut view.elsewhere).remove(&id)));
    }
}

/// Connects, and hears which tasks the node has until the connection ends.
async fn listen(
    shared: &Shared,
    peers: &Peers,
    id: NodeId,
    address: SocketAddr,
    own: &Own,
) -> Result<(), PeerError> {
    let stream = connect(address).await.ok_or(PeerError::Connect)?;
    let name = PeerTls::name_of(id).ok_or(PeerError::Garbled)?;
    let tls = TlsConnector::from(Arc::clone(&own.tls.client)).connect(name, stream);
    let tls = timeout(ANSWER, tls).await.map_err(|_| PeerError::Connect)?;
    let (mut sender, connection) = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(PING)
        .keep_alive_timeout(SILENT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(WINDOW)
        .handshake(TokioIo::new(tls.map_err(PeerError::Tls)?))
        .await?;
    let _connection = spawn("connection to another entry", connection).abort_on_drop();
    let request = Request::get(TASKS).body(Empty::new());
    let answer = sender.send_request(request.map_err(|_| PeerError::Garbled)?);
    let answer = timeout(ANSWER, answer)
        .await
        .map_err(|_| PeerError::Connect)??;
    if answer.status() != StatusCode::OK {
        return Err(PeerError::Refused(answer.status()));
    }
    peers.open.lock().insert(id, sender);
    shared.trouble(&id.to_string(), None);
    let mut body = answer.into_body();
    let mut line = Vec::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame?.into_data() else {
            continue;
        };
        line.extend_from_slice(&data);
        if line.len() > LONGEST {
            return Err(PeerError::Garbled);
        }
        while let Some(end) = line.iter().position(|byte| *byte == b'\n') {
            let counts: Result<Counts, _> = serde_json::from_slice(&line[..end]);
            line.drain(..=end);
            let counts = counts.map_err(|_| PeerError::Garbled)?;
            shared.change(|view| drop(Arc::make_mut(&mut view.elsewhere).insert(id, counts)));
        }
    }
    Err(PeerError::Closed)
}
