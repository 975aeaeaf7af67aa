//! The server side of proxy-to-proxy connections. It reports this node's task counts to other nodes, tunnels
//! their requests to local tasks, and answers their queries for ACME challenges.
//!
//! A tunnel can only reach tasks of services that have a host name, even if the caller has a stolen
//! certificate.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http_body_util::{BodyExt as _, Empty, Full, StreamBody, combinators::BoxBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::load_balancing::local_tasks;
use crate::peers::{CHALLENGES, STREAM_WINDOW, TASKS, WINDOW};
use crate::routing_table::{Counts, Own, RoutingTable, Shared};
use crate::stream::{connect, join};
use swarmer_core::model::NodeId;
use swarmer_runtime::pki::proxy::PeerTls;
use swarmer_runtime::task::spawn;

const HANDSHAKE: Duration = Duration::from_secs(5);
/// Each is a request that goes on.
const STREAMS: u32 = 100_000;
const PING: Duration = Duration::from_secs(5);

type Reply = Response<BoxBody<Bytes, Infallible>>;

/// Serves one connection. Dropping it ends it, with all that goes on over it.
pub(crate) async fn serve(shared: Arc<Shared>, own: Own, stream: TcpStream) {
    let _ = stream.set_nodelay(true);
    let tls = TlsAcceptor::from(Arc::clone(&own.tls.server)).accept(stream);
    let Ok(Ok(tls)) = timeout(HANDSHAKE, tls).await else {
        return;
    };
    let shown = tls.get_ref().1.peer_certificates();
    let caller = shown.and_then(|shown| PeerTls::node_of(shown.first()?));
    let Some(caller) = caller else {
        tracing::warn!(
            "refused a connection: the client's certificate does not belong to a node's proxy"
        );
        return;
    };
    let (during, by) = (Arc::clone(&shared), caller);
    let service = service_fn(move |request| {
        let shared = Arc::clone(&during);
        async move { Ok::<_, Infallible>(answer(&shared, by, request).await) }
    });
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(PING)
        .max_concurrent_streams(STREAMS)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(WINDOW)
        .serve_connection(TokioIo::new(tls), service);
    let mut news = shared.view.subscribe();
    tokio::select! {
        _ = connection => {}
        // Its rights end when it stops to serve the web, or to be a member.
        _ = news.wait_for(|view| !may_call(view, caller)) => {}
    }
}

fn may_call(view: &RoutingTable, caller: NodeId) -> bool {
    view.peers.get(&caller).is_some_and(|peer| peer.web)
}

async fn answer(shared: &Arc<Shared>, caller: NodeId, request: Request<Incoming>) -> Reply {
    if !may_call(&shared.now(), caller) {
        return status(StatusCode::FORBIDDEN);
    }
    let path = request.uri().path();
    match (request.method(), path) {
        (&Method::GET, TASKS) => tasks(shared),
        (&Method::GET, _) => {
            let view = shared.now();
            let token = path.strip_prefix(CHALLENGES);
            match token.and_then(|token| view.challenges.get(token)) {
                Some(answer) => Response::new(Full::from(answer.clone()).boxed()),
                None => status(StatusCode::NOT_FOUND),
            }
        }
        (&Method::CONNECT, _) => tunnel(shared, request).await,
        _ => status(StatusCode::NOT_FOUND),
    }
}

/// How many tasks there are of each service, again whenever that changes.
fn tasks(shared: &Shared) -> Reply {
    let news = shared.view.subscribe();
    let lines = stream::unfold((news, None::<Counts>), |(mut news, last)| async move {
        loop {
            let counts = counts(&news.borrow_and_update());
            if last.as_ref() != Some(&counts) {
                let mut line = serde_json::to_vec(&counts).unwrap_or_default();
                line.push(b'\n');
                return Some((Ok(Frame::data(Bytes::from(line))), (news, Some(counts))));
            }
            news.changed().await.ok()?;
        }
    });
    Response::new(BoxBody::new(StreamBody::new(lines)))
}

/// None while this process stops: other nodes send no new requests then, and those that go on can end.
fn counts(view: &RoutingTable) -> Counts {
    let tasks = view.instances.iter().filter(|_| !view.stops);
    tasks.map(|(id, all)| (id.clone(), all.len())).collect()
}

/// Connects to a task and passes on what both sides send.
async fn tunnel(shared: &Shared, request: Request<Incoming>) -> Reply {
    let view = shared.now();
    let service = request.uri().authority().map(|service| service.as_str());
    let site = service.and_then(|service| view.site(service));
    let Some(site) = site.filter(|site| !site.closed) else {
        return status(StatusCode::NOT_FOUND);
    };
    for address in local_tasks(&view, &site.id, shared.next_turn()) {
        if let Some(task) = connect(address).await {
            let goes_on = Arc::clone(&shared.tunnels);
            let _ = spawn("tunnel", async move {
                if let Ok(stream) = hyper::upgrade::on(request).await {
                    join(TokioIo::new(stream), task).await;
                }
                drop(goes_on);
            });
            return status(StatusCode::OK);
        }
    }
    status(StatusCode::SERVICE_UNAVAILABLE)
}

fn status(status: StatusCode) -> Reply {
    let mut reply = Response::new(Empty::new().boxed());
    *reply.status_mut() = status;
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_that_stops_offers_no_tasks() {
        let mut view = RoutingTable {
            instances: Arc::new(
                [("web".to_owned(), vec!["172.18.0.3:80".parse().unwrap()])].into(),
            ),
            ..RoutingTable::default()
        };
        assert_eq!(counts(&view), [("web".to_owned(), 1)].into());
        view.stops = true;
        assert!(counts(&view).is_empty());
    }
}
