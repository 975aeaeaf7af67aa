//! The HTTP request handler: routes by host name and path, checks access, and forwards the request to a task.
//! On port 80 it answers ACME challenges and redirects all other requests to HTTPS.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Either;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HeaderValue, LOCATION, WWW_AUTHENTICATE};
use hyper::http::request::Parts;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, timeout};

use crate::access_log::{AccessLog, Asked};
use crate::basic_auth::BasicAuth;
use crate::headers;
use crate::idle_timeout::{MayIdle, Watched};
use crate::pool::{Connection, ConnectionPool, To};
use crate::reply::{Reply, text};
use crate::retry::{Body, Retry, kind};
use crate::routing_table::{RoutingTable, Shared};
use crate::upstream::{NoTask, PATIENCE, Upstreams};
use swarmer_core::plan::proxy::{Site, Trouble, find};
use swarmer_runtime::http_client::unescape;
use swarmer_runtime::task::{Chain, clock, spawn};

const CHALLENGE: &str = "/.well-known/acme-challenge/";
/// How long a CA waits for the answer to a question that this node has not heard of yet.
const NEWS: Duration = Duration::from_secs(3);
/// How often tasks may take a connection and close it at once.
const UNSENT: usize = 10;

pub(crate) struct Web {
    shared: Arc<Shared>,
    upstreams: Upstreams,
    basic_auth: BasicAuth,
    log: AccessLog,
    pool: Arc<ConnectionPool>,
}

impl Web {
    pub(crate) fn new(shared: &Arc<Shared>, upstreams: Upstreams) -> Self {
        let shared = Arc::clone(shared);
        let basic_auth = BasicAuth::new();
        let pool = Arc::<ConnectionPool>::default();
        let _ = spawn("idle connections", Arc::clone(&pool).clean());
        Self {
            shared,
            upstreams,
            basic_auth,
            log: AccessLog::new(),
            pool,
        }
    }

    /// Answers a CA that checks whether a name leads here. It may be faster than the news of its question.
    async fn challenge(&self, token: &str) -> Reply {
        let mut news = self.shared.view.subscribe();
        let known = news.wait_for(|view| view.challenges.contains_key(token));
        let known = timeout(NEWS, known).await;
        let answer = known
            .ok()
            .and_then(|view| view.ok()?.challenges.get(token).cloned());
        // This node's agent may be away.
        let answer = match answer {
            None => self.upstreams.peers().challenge(token).await,
            known => known,
        };
        match answer {
            Some(answer) => text(StatusCode::OK, &answer),
            None => text(StatusCode::NOT_FOUND, "unknown ACME challenge token"),
        }
    }

    /// Port 80: answers a CA, and sends everybody else to HTTPS.
    pub(crate) async fn plain<B>(&self, request: Request<B>, client: IpAddr) -> Reply {
        let asked = Asked::of(&request, client, 80);
        let answer = self.send_on(request).await;
        self.log.add(&asked, &answer);
        answer
    }

    async fn send_on<B>(&self, request: Request<B>) -> Reply {
        if let Some(token) = request.uri().path().strip_prefix(CHALLENGE) {
            return self.challenge(token).await;
        }
        let view = self.shared.now();
        let host = match headers::host(request.uri(), request.headers()) {
            Ok(host) => host,
            Err((status, why)) => return text(status, why),
        };
        if !is_known(view.sites(), &host, request.uri().path()) {
            return unknown(&host);
        }
        if self.shared.certificates.find(&host).is_none() {
            let why = format!("{host} has no certificate yet: run `swarmer proxy` to see why");
            return text(StatusCode::SERVICE_UNAVAILABLE, &why);
        }
        let path = request.uri().path_and_query();
        let path = path.map_or("/", |path| path.as_str());
        moved(&format!("https://{host}{path}"))
    }

    /// Port 443.
    pub(crate) async fn secure(
        &self,
        request: Request<Incoming>,
        peer: IpAddr,
        silent: &MayIdle,
    ) -> Reply {
        silent.set(false);
        let view = self.shared.now();
        let trusted = |address: IpAddr| view.trusted.iter().any(|one| one.contains(&address));
        let client = headers::client(request.headers(), peer, trusted);
        let asked = Asked::of(&request, client, 443);
        let answer = self.answer(&view, request, client, silent).await;
        self.log.add(&asked, &answer);
        answer
    }

    async fn answer(
        &self,
        view: &RoutingTable,
        request: Request<Incoming>,
        client: IpAddr,
        silent: &MayIdle,
    ) -> Reply {
        let (parts, body) = request.into_parts();
        let host = match headers::host(&parts.uri, &parts.headers) {
            Ok(host) => host,
            Err((status, why)) => return text(status, why),
        };
        let Some(path) = plain(parts.uri.path()) else {
            return text(
                StatusCode::BAD_REQUEST,
                "the path must not contain . or .. segments",
            );
        };
        let path = path.as_str();
        let mut redirects = view.sites().iter();
        if !is_placed(view.sites(), &host, path)
            && let Some(site) = redirects.find(|site| site.redirects.contains(&host))
            && let Some(first) = site.places.first()
        {
            let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
            return moved(&format!("https://{}{path}", first.host));
        }
        let Some(site) = find(view.sites(), &host, path) else {
            return unknown(&host);
        };
        if let Some(refused) = refusal(site, client) {
            return refused;
        }
        if !self.basic_auth.admits(site, &parts.headers).await {
            return wants_password(&site.name);
        }
        // Meanwhile the task's side says what is too long.
        silent.set(true);
        let answer = self.forward(site, &host, parts, body, client).await;
        silent.set(may_be_silent(&answer));
        self.shared.counters.add(&site.name, answer.status());
        answer
    }

    async fn forward(
        &self,
        site: &Site,
        host: &str,
        mut parts: Parts,
        body: Incoming,
        client: IpAddr,
    ) -> Reply {
        let upgrade = headers::upgrade(&parts);
        // The client's side of a WebSocket, once both have agreed to it.
        let changes = upgrade.as_ref().and_then(|_| parts.extensions.remove());
        let length = body.size_hint().exact();
        let client = client.to_string();
        headers::for_task(&mut parts, host, &client, length, upgrade.as_ref());
        let prepared = Retry::prepare(parts, body, upgrade.is_some()).await;
        let Ok((first, mut retry)) = prepared else {
            return text(StatusCode::BAD_REQUEST, "the request body is incomplete");
        };
        let until = Instant::from_std(clock::now() + PATIENCE);
        let (mut next, mut unsent) = (Some(first), 0);
        let may_reuse = retry.as_ref().is_some_and(Retry::is_safe);
        while let Some(request) = next.take() {
            match self.send(&site.id, request, may_reuse, until).await {
                Ok(answer) => {
                    self.shared.trouble(&site.id, None);
                    return complete(answer, changes);
                }
                Err(Failure::NoTask(why)) => return self.no_task(site, why),
                Err(Failure::NotSent(request)) if unsent < UNSENT => {
                    unsent += 1;
                    next = Some(*request);
                }
                Err(Failure::NotSent(_)) => return self.no_task(site, NoTask::TooLate),
                // Another try would take as long.
                Err(Failure::NoAnswer(error)) if kind(&error) == Some(ErrorKind::TimedOut) => {
                    self.tell(site, "a request to the service timed out after 60 s");
                    let why = "the service did not answer within 60 s";
                    return text(StatusCode::GATEWAY_TIMEOUT, why);
                }
                Err(Failure::NoAnswer(error)) => {
                    next = retry.as_mut().and_then(|retry| retry.after(&error));
                    if next.is_none() {
                        return self.broken(site, &error);
                    }
                }
            }
        }
        text(StatusCode::BAD_GATEWAY, "the service did not answer")
    }

    /// `may_reuse`: over a connection that may be closing, since then nobody knows whether the service has got
    /// the request.
    async fn send(
        &self,
        service: &str,
        request: Request<Body>,
        may_reuse: bool,
        until: Instant,
    ) -> Result<Response<Incoming>, Failure> {
        let turn = self.shared.next_turn();
        let target = self.upstreams.next(service, turn).filter(|_| may_reuse);
        let pooled = target.and_then(|target| {
            let to = (service.to_owned(), target);
            Some((self.pool.take(&to)?, to))
        });
        let (mut connection, to) = match pooled {
            Some(pooled) => pooled,
            None => self.connect(service, turn, until).await?,
        };
        connection.silent.set(false);
        // A program that does not read a body would take it for the next request, which may be another client's.
        let is_empty = request.body().is_end_stream();
        let answer = connection.sender.try_send_request(request).await;
        let answer = answer.map_err(|mut error| match error.take_message() {
            Some(request) => Failure::NotSent(Box::new(request)),
            None => Failure::NoAnswer(error.into_error()),
        })?;
        connection.silent.set(may_be_silent(&answer));
        if is_empty && answer.status() != StatusCode::SWITCHING_PROTOCOLS {
            self.pool.put(to, connection);
        }
        Ok(answer)
    }

    async fn connect(
        &self,
        service: &str,
        turn: usize,
        until: Instant,
    ) -> Result<(Connection, To), Failure> {
        let connected = self.upstreams.connect(service, turn, until).await;
        let (target, stream) = connected.map_err(Failure::NoTask)?;
        let silent = MayIdle::default();
        let stream = Watched::new(stream, silent.clone());
        let (sender, connection) = http1::handshake(TokioIo::new(stream))
            .await
            .map_err(Failure::NoAnswer)?;
        let _ = spawn("task's connection", connection.with_upgrades());
        let to = (service.to_owned(), target);
        Ok((Connection { sender, silent }, to))
    }

    fn no_task(&self, site: &Site, why: NoTask) -> Reply {
        let why = match why {
            NoTask::Stopped => "the service is stopped (it has no replicas)",
            NoTask::TooLate => "no task of the service could be reached within 30 s",
            NoTask::Full => "no task of the service is reachable, and the request queue is full",
            NoTask::Gone => {
                return text(
                    StatusCode::NOT_FOUND,
                    "no service uses this host name any more",
                );
            }
        };
        self.tell(site, why);
        text(
            StatusCode::SERVICE_UNAVAILABLE,
            "the service is currently unavailable",
        )
    }

    fn broken(&self, site: &Site, error: &hyper::Error) -> Reply {
        tracing::info!(service = site.name, "502: {}", Chain(error));
        self.tell(
            site,
            &format!("a task accepted a request but did not respond: {error}"),
        );
        text(StatusCode::BAD_GATEWAY, "the service did not answer")
    }

    fn tell(&self, site: &Site, why: &str) {
        let trouble = Trouble::Service(site.name.clone(), why.to_owned());
        self.shared.trouble(&site.id, Some(trouble));
    }
}

enum Failure {
    NoTask(NoTask),
    /// The connection ended before anything of the request was written.
    NotSent(Box<Request<Body>>),
    /// The service may have got the request.
    NoAnswer(hyper::Error),
}

/// WebSockets and event streams have nothing to say for hours.
fn may_be_silent<B>(answer: &Response<B>) -> bool {
    let kind = answer.headers().get(CONTENT_TYPE);
    let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    answer.status() == StatusCode::SWITCHING_PROTOCOLS || kind.starts_with("text/event-stream")
}

fn wants_password(service: &str) -> Reply {
    let mut reply = text(StatusCode::UNAUTHORIZED, "this service requires a password");
    let asks = format!("Basic realm=\"{service}\", charset=\"UTF-8\"");
    if let Ok(asks) = HeaderValue::from_str(&asks) {
        reply.headers_mut().insert(WWW_AUTHENTICATE, asks);
    }
    reply
}

/// The path as most programs read it: they would take `/%61dmin` and `//admin` for `/admin`, which may be another
/// service's, with a lock. `None`: it leads up, and nobody knows where to.
fn plain(path: &str) -> Option<String> {
    let decoded = unescape(path)?;
    let decoded = String::from_utf8_lossy(&decoded);
    let parts = decoded.split(['/', '\\']).filter(|part| !part.is_empty());
    let parts: Vec<&str> = parts.collect();
    let is_plain = !parts.iter().any(|part| matches!(*part, "." | ".."));
    is_plain.then(|| format!("/{}", parts.join("/")))
}

/// Whether a service has this very host and path, and not only a wildcard.
fn is_placed(sites: &[Site], host: &str, path: &str) -> bool {
    let mut places = sites.iter().flat_map(|site| &site.places);
    places.any(|place| place.host == host && place.has(path))
}

fn is_known(sites: &[Site], host: &str, path: &str) -> bool {
    let mut redirects = sites.iter().flat_map(|site| &site.redirects);
    find(sites, host, path).is_some() || redirects.any(|name| name == host)
}

fn unknown(host: &str) -> Reply {
    text(
        StatusCode::NOT_FOUND,
        &format!("no service is configured for host {host} and this path"),
    )
}

fn moved(to: &str) -> Reply {
    let Ok(to) = HeaderValue::from_str(to) else {
        return text(StatusCode::BAD_REQUEST, "invalid URL for an HTTPS redirect");
    };
    let mut reply = text(StatusCode::PERMANENT_REDIRECT, "use HTTPS");
    reply.headers_mut().insert(LOCATION, to);
    reply
}

/// Why this client may not use the site.
fn refusal(site: &Site, client: IpAddr) -> Option<Reply> {
    if site.closed {
        let why = "the service is unavailable because its labels are invalid: run `swarmer proxy` for details";
        return Some(text(StatusCode::SERVICE_UNAVAILABLE, why));
    }
    let is_allowed = site.allow.is_empty() || site.allow.iter().any(|one| one.contains(&client));
    (!is_allowed).then(|| {
        text(
            StatusCode::FORBIDDEN,
            "your IP address is not allowed to access this service",
        )
    })
}

/// Joins the two sides if the service agrees to another protocol.
fn complete(mut answer: Response<Incoming>, changes: Option<hyper::upgrade::OnUpgrade>) -> Reply {
    if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
        headers::hop_by_hop(answer.headers_mut());
        return answer.map(Either::Right);
    }
    let theirs = hyper::upgrade::on(&mut answer);
    if let Some(ours) = changes {
        let _ = spawn("upgraded connection", async move {
            if let (Ok(ours), Ok(theirs)) = tokio::join!(ours, theirs) {
                let (mut ours, mut theirs) = (TokioIo::new(ours), TokioIo::new(theirs));
                let _ = tokio::io::copy_bidirectional(&mut ours, &mut theirs).await;
            }
        });
    }
    answer.map(Either::Right)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_other_spelling_of_a_path_walks_around_its_lock() {
        for (path, read) in [
            ("/", Some("/")),
            ("/admin/", Some("/admin")),
            ("/%61dmin/x", Some("/admin/x")),
            ("//admin", Some("/admin")),
            ("/x%2Fy", Some("/x/y")),
            ("/x/../admin", None),
            ("/x/%2e%2E/admin", None),
            ("/v1..2", Some("/v1..2")),
        ] {
            assert_eq!(plain(path).as_deref(), read, "{path}");
        }
    }
}
