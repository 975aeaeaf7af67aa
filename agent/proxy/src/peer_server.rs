//! The server side of proxy-to-proxy connections. It lists this node's tasks for other nodes, tunnels
//! their requests to local tasks, and answers their queries for ACME challenges.
//!
//! A tunnel can only reach the ports of tasks that belong to a site, even if the caller has a stolen certificate.

use std::collections::BTreeMap;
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
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::idle_timeout::DEFAULT_TIMEOUT;
use crate::peers::{
    CHALLENGES, ERROR_HEADER, MAX_FRAME, READ_BUFFER, SEND_BUFFER, STREAM_WINDOW, TASK_HEADER,
    TASK_IDS, WINDOW,
};
use crate::relay::relay;
use crate::routing_table::{Own, RoutingTable, Shared, Target, TaskId};
use crate::stream::{Resets, connect_to_task};
use crate::workers::spawn_connection;
use swarmer_core::model::NodeId;
use swarmer_runtime::pki::proxy::PeerTls;
use swarmer_runtime::task::Place;

const HANDSHAKE: Duration = Duration::from_secs(5);
/// A caller without access has this long to read the reason.
const REFUSAL: Duration = Duration::from_secs(1);
/// Each stream is one connection to a task.
const STREAMS: u32 = 100_000;
const PING_INTERVAL: Duration = Duration::from_secs(5);
/// The tunnels of a node that does not answer a ping within this time are closed.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

type Reply = Response<BoxBody<Bytes, !>>;

/// Serves one connection. Dropping the future closes the connection and all of its tunnels.
pub(crate) async fn serve(shared: Arc<Shared>, own: Own, stream: TcpStream, place: Place) {
    let _ = stream.set_nodelay(true);
    let stream = BufReader::with_capacity(READ_BUFFER, stream);
    let tls = TlsAcceptor::from(Arc::clone(&own.tls.server)).accept(stream);
    let Ok(Ok(mut tls)) = timeout(HANDSHAKE, tls).await else {
        return;
    };
    tls.get_mut().1.set_buffer_limit(Some(SEND_BUFFER));
    let certificates = tls.get_ref().1.peer_certificates();
    let caller = certificates.and_then(|chain| PeerTls::node_of(chain.first()?));
    let Some(caller) = caller else {
        tracing::warn!(
            "refused a connection: the client's certificate does not belong to a node's proxy"
        );
        return;
    };
    let is_allowed = may_call(&shared.now(), caller);
    let Some(_place) = (if is_allowed {
        place.authenticated()
    } else {
        Some(place)
    }) else {
        return;
    };
    let for_requests = Arc::clone(&shared);
    let service = service_fn(move |request| {
        let shared = Arc::clone(&for_requests);
        async move { Ok::<_, !>(answer(&shared, caller, request).await) }
    });
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .max_concurrent_streams(STREAMS)
        .max_frame_size(MAX_FRAME)
        // The caller is authenticated, and a burst of cancelled requests must not end its other tunnels.
        .max_pending_accept_reset_streams(STREAMS as usize)
        .max_local_error_reset_streams(None)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(WINDOW)
        .serve_connection(TokioIo::new(tls), service);
    let mut updates = shared.view.subscribe();
    // The caller loses access when its proxy is disabled, or when it is removed from the cluster.
    let refused = async {
        if is_allowed {
            drop(updates.wait_for(|view| !may_call(view, caller)).await)
        } else {
            tokio::time::sleep(REFUSAL).await
        }
    };
    tokio::select! {
        _ = connection => {}
        () = refused => {}
    }
}

fn may_call(view: &RoutingTable, caller: NodeId) -> bool {
    view.peers.get(&caller).is_some_and(|peer| peer.web)
}

async fn answer(shared: &Arc<Shared>, caller: NodeId, request: Request<Incoming>) -> Reply {
    let view = shared.now();
    if !may_call(&view, caller) {
        let is_removed = !view.peers.is_empty() && !view.peers.contains_key(&caller);
        return status(if is_removed {
            StatusCode::GONE
        } else {
            StatusCode::FORBIDDEN
        });
    }
    let path = request.uri().path();
    match (request.method(), path) {
        (&Method::GET, TASK_IDS) => updates(shared),
        (&Method::GET, _) => {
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

/// Streams the task IDs as one line of JSON now, and again whenever they change.
fn updates(shared: &Shared) -> Reply {
    let start = (shared.view.subscribe(), String::new());
    let lines = stream::unfold(start, move |(mut updates, last)| async move {
        loop {
            let line = task_ids(&updates.borrow_and_update()) + "\n";
            if line != last {
                let frame = Frame::data(Bytes::from(line.clone()));
                return Some((Ok(frame), (updates, line)));
            }
            updates.changed().await.ok()?;
        }
    });
    Response::new(BoxBody::new(StreamBody::new(lines)))
}

/// A proxy that is stopping offers no tasks, so that other nodes send it no new requests.
fn task_ids(view: &RoutingTable) -> String {
    let sites = view.instances.keys().filter(|_| !view.stops);
    let offered = sites.map(|site| {
        let local = view.tasks(site).iter();
        let local = local.filter(|(_, target)| matches!(target, Target::Here(_)));
        (site, local.map(|(id, _)| id.to_string()).collect())
    });
    let offered: BTreeMap<&String, Vec<String>> = offered.collect();
    serde_json::to_string(&offered).unwrap_or_default()
}

/// Connects to the requested task, and relays bytes both ways.
async fn tunnel(shared: &Shared, request: Request<Incoming>) -> Reply {
    let view = shared.now();
    let site = request.uri().authority();
    let site = site.and_then(|site| view.site(site.as_str()));
    let Some(site) = site.filter(|site| !site.closed) else {
        return status(StatusCode::NOT_FOUND);
    };
    let id = request.headers().get(TASK_HEADER);
    let Some(id) = id.and_then(|id| id.to_str().ok()?.parse::<TaskId>().ok()) else {
        return status(StatusCode::BAD_REQUEST);
    };
    let Some(Target::Here(address)) = view.target(&site.id, id) else {
        return unavailable("the task is being stopped");
    };
    let mut task = match connect_to_task(address, view.overlay.get(&address).copied()).await {
        Ok(task) => task,
        Err(error) => return unavailable(&error),
    };
    task.resets = Resets::ToMarker;
    // The caller cannot cancel a tunnel that is blocked, so it must end soon after the caller's timeout.
    let timeout = site.timeout.unwrap_or_default().max(DEFAULT_TIMEOUT) + PING_TIMEOUT;
    let running = Arc::clone(&shared.tunnels);
    spawn_connection(async move {
        if let Ok(stream) = hyper::upgrade::on(request).await {
            relay(TokioIo::new(stream), task, timeout).await;
        }
        drop(running);
    });
    status(StatusCode::OK)
}

fn unavailable(error: &str) -> Reply {
    let mut reply = status(StatusCode::SERVICE_UNAVAILABLE);
    if let Ok(error) = error.parse() {
        reply.headers_mut().insert(ERROR_HEADER, error);
    }
    reply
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
    fn a_proxy_that_is_stopping_offers_no_tasks() {
        let shared = Shared::new();
        let tasks = [("web".to_owned(), vec!["172.18.0.3:80".parse().unwrap()])];
        shared.change(|view| view.instances = Arc::new(tasks.into()));
        let (id, _) = shared.now().tasks("web")[0];
        assert_eq!(task_ids(&shared.now()), format!(r#"{{"web":["{id}"]}}"#));
        shared.change(|view| view.stops = true);
        assert_eq!(task_ids(&shared.now()), "{}");
    }
}
