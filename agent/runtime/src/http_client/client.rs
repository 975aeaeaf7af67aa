//! HTTP requests by URL, with timeouts. Each request opens a new connection, because the callers (cloud clients, health
//! checks and commands) send few requests.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, COOKIE, HOST, HeaderValue, LOCATION, PROXY_AUTHORIZATION};
use hyper::{Method, Request, Response, Uri};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use super::connect::{AddressFilter, handshake, host_tls, tcp};
use super::proxy::{Proxies, Proxy};
use super::url::{basic_credentials, resolve, without_password};
use crate::task::Chain;

pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// An HTTP/1 client for `http://` and `https://`. Clones are cheap.
#[derive(Clone)]
pub struct HttpClient {
    tls: Option<Arc<ClientConfig>>,
    server_name: Option<ServerName<'static>>,
    connect: Duration,
    answer: Duration,
    max_answer: usize,
    max_redirects: usize,
    proxies: Option<Arc<Proxies>>,
    allowed: Option<AddressFilter>,
}

#[derive(Debug, thiserror::Error)]
#[error("{at}: {cause}")]
pub struct HttpError {
    /// Host and port.
    pub at: String,
    pub cause: Cause,
}

#[derive(Debug, thiserror::Error)]
pub enum Cause {
    #[error("{0:?} is not an http:// or https:// URL")]
    Url(String),
    #[error("the connection attempt timed out after {} s", .0.as_secs_f32())]
    ConnectTimeout(Duration),
    #[error("{0}")]
    Connect(io::Error),
    #[error("{0}")]
    Tls(io::Error),
    #[error("the proxy {0}")]
    Proxy(String),
    #[error("the request timed out after {} s", .0.as_secs_f32())]
    AnswerTimeout(Duration),
    #[error("{}", Chain(.0))]
    Http(#[from] hyper::Error),
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    #[error("stopped after {0} redirects")]
    Redirects(usize),
}

impl HttpClient {
    /// Creates a client that trusts the host's CAs, uses no proxy, follows no redirects, and accepts responses of any
    /// size.
    #[must_use]
    pub fn new() -> Self {
        Self {
            tls: None,
            server_name: None,
            connect: Duration::from_secs(3),
            answer: Duration::from_secs(15),
            max_answer: usize::MAX,
            max_redirects: 0,
            proxies: None,
            allowed: None,
        }
    }

    /// Uses this TLS configuration instead of trusting the host's CAs.
    #[must_use]
    pub fn with_tls(mut self, config: Arc<ClientConfig>) -> Self {
        self.tls = Some(config);
        self
    }

    /// Sets the timeouts for connecting and for receiving the response.
    #[must_use]
    pub fn with_timeouts(mut self, connect: Duration, answer: Duration) -> Self {
        self.connect = connect;
        self.answer = answer;
        self
    }

    /// Limits the size of a response body. A larger body is an error.
    #[must_use]
    pub fn with_max_answer(mut self, bytes: usize) -> Self {
        self.max_answer = bytes;
        self
    }

    #[must_use]
    pub fn with_max_redirects(mut self, redirects: usize) -> Self {
        self.max_redirects = redirects;
        self
    }

    /// Expects this name in the server's certificate instead of the URL's host.
    #[must_use]
    pub fn with_server_name(mut self, name: ServerName<'static>) -> Self {
        self.server_name = Some(name);
        self
    }

    /// Uses these proxies for public addresses.
    #[must_use]
    pub fn with_proxies(mut self, proxies: Arc<Proxies>) -> Self {
        self.proxies = Some(proxies);
        self
    }

    /// Disables proxies. Cloud metadata services only answer requests that come directly from the machine.
    #[must_use]
    pub fn without_proxies(mut self) -> Self {
        self.proxies = None;
        self
    }

    /// Connects only to addresses that `allowed` accepts, also after a redirect.
    #[must_use]
    pub fn restricted_to(mut self, allowed: AddressFilter) -> Self {
        self.allowed = Some(allowed);
        self
    }

    /// Sends a request to its absolute URI, follows redirects, and reads the whole answer.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let at = address(request.uri()).unwrap_or_default();
        let failed = |cause| HttpError {
            at: at.clone(),
            cause,
        };
        if self.max_redirects == 0 {
            return self.fetch(request).await.map_err(failed);
        }
        let work = async { self.read(self.open(request).await?).await.map_err(failed) };
        tokio::time::timeout(self.answer, work)
            .await
            .map_err(|_| failed(Cause::AnswerTimeout(self.answer)))?
    }
    async fn fetch(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Cause> {
        let (stream, request) = self.connect(request).await?;
        self.exchange(stream, request).await
    }

    /// Sends a request, follows redirects, and returns the last response with its body unread. The caller must apply
    /// its own timeout to reading the body.
    pub async fn open(&self, request: Request<Bytes>) -> Result<Response<Incoming>, HttpError> {
        let (mut head, mut body) = request.into_parts();
        for _ in 0..=self.max_redirects {
            let at = address(&head.uri).unwrap_or_default();
            let failed = |cause| HttpError {
                at: at.clone(),
                cause,
            };
            let request = Request::from_parts(head.clone(), body.clone());
            let answer = async {
                let (stream, request) = self.connect(request).await?;
                exchange(stream, request).await
            };
            let answer = answer.await.map_err(failed)?;
            let status = answer.status();
            let next = answer.headers().get(LOCATION);
            let next = next.and_then(|next| next.to_str().ok());
            let follow = status.is_redirection() && self.max_redirects > 0;
            let Some(next) = next.filter(|_| follow) else {
                return Ok(answer);
            };
            let next = resolve(&head.uri.to_string(), next);
            let next: Uri = next
                .parse()
                .map_err(|_| failed(Cause::Url(without_password(&next))))?;
            if next.host() != head.uri.host() {
                // These headers were meant for the original host, and must not leak to another.
                for name in [HOST, AUTHORIZATION, COOKIE] {
                    head.headers.remove(name);
                }
            }
            head.uri = next;
            if !matches!(status.as_u16(), 307 | 308) && head.method != Method::HEAD {
                head.method = Method::GET;
                body = Bytes::new();
            }
        }
        Err(HttpError {
            at: address(&head.uri).unwrap_or_default(),
            cause: Cause::Redirects(self.max_redirects),
        })
    }

    /// Opens the connection that a request to `uri` would use, with its TLS handshake, and sends no request.
    pub async fn check_connection(&self, uri: &Uri) -> Result<(), HttpError> {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = uri.clone();
        let connected = self.connect(request).await;
        connected.map(drop).map_err(|cause| HttpError {
            at: address(uri).unwrap_or_default(),
            cause,
        })
    }

    /// Opens a connection for the request. Returns it with the request in the form to send on that connection.
    pub(super) async fn connect(
        &self,
        request: Request<Bytes>,
    ) -> Result<(Box<dyn Io>, Request<Bytes>), Cause> {
        tokio::time::timeout(self.connect, self.dial(request))
            .await
            .map_err(|_| Cause::ConnectTimeout(self.connect))?
    }

    async fn dial(
        &self,
        mut request: Request<Bytes>,
    ) -> Result<(Box<dyn Io>, Request<Bytes>), Cause> {
        let uri = request.uri().clone();
        let wrong = || Cause::Url(without_password(&uri.to_string()));
        let at = address(&uri).ok_or_else(wrong)?;
        let proxy = match &self.proxies {
            Some(proxies) => proxies.of(&uri, &at).await.map_err(Cause::Proxy)?,
            None => None,
        };
        let to = proxy.as_ref().map_or(&at, |proxy| &proxy.address);
        let stream = tcp(to, self.allowed.as_ref()).await;
        let stream = stream.map_err(|error| match &proxy {
            Some(_) => Cause::Proxy(format!("{to} is unreachable: {error}")),
            None => Cause::Connect(error),
        });
        let mut stream: Box<dyn Io> = Box::new(stream?);
        let headers = request.headers_mut();
        let authority = uri.authority().map_or("", |authority| authority.as_str());
        let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        if !headers.contains_key(HOST) {
            headers.insert(HOST, HeaderValue::try_from(host).map_err(|_| wrong())?);
        }
        if !user.is_empty() && !headers.contains_key(AUTHORIZATION) {
            headers.insert(AUTHORIZATION, basic_credentials(user));
        }
        if uri.scheme_str() == Some("http") {
            match proxy {
                // A proxy needs the absolute form (RFC 9112 section 3.2.2).
                Some(Proxy { credentials, .. }) => {
                    if let Some(credentials) = credentials {
                        headers.insert(PROXY_AUTHORIZATION, credentials);
                    }
                    let whole = without_password(&uri.to_string());
                    *request.uri_mut() = whole.parse().map_err(|_| wrong())?;
                }
                None => *request.uri_mut() = origin_form(&uri),
            }
            return Ok((stream, request));
        }
        if let Some(proxy) = proxy {
            stream = proxy.tunnel(stream, &at).await.map_err(Cause::Proxy)?;
        }
        *request.uri_mut() = origin_form(&uri);
        let name = match &self.server_name {
            Some(name) => name.clone(),
            None => server_name(&uri).ok_or_else(wrong)?,
        };
        let config = self.tls.clone().unwrap_or_else(host_tls);
        let tls = TlsConnector::from(config).connect(name, stream);
        Ok((Box::new(tls.await.map_err(Cause::Tls)?), request))
    }

    /// Sends a request over a connection. The deadline applies only to the response's head.
    pub(super) async fn begin(
        &self,
        stream: Box<dyn Io>,
        request: Request<Bytes>,
    ) -> Result<Response<Incoming>, Cause> {
        tokio::time::timeout(self.answer, exchange(stream, request))
            .await
            .map_err(|_| Cause::AnswerTimeout(self.answer))?
    }

    /// Sends a request over a connection, and reads the whole answer.
    pub(super) async fn exchange(
        &self,
        stream: Box<dyn Io>,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, Cause> {
        let work = async { self.read(exchange(stream, request).await?).await };
        tokio::time::timeout(self.answer, work)
            .await
            .map_err(|_| Cause::AnswerTimeout(self.answer))?
    }

    async fn read(&self, response: Response<Incoming>) -> Result<Response<Bytes>, Cause> {
        let (head, body) = response.into_parts();
        let whole = Limited::new(body, self.max_answer).collect().await;
        let whole = whole.map_err(|error| match error.downcast::<hyper::Error>() {
            Ok(error) => Cause::Http(*error),
            Err(_) => Cause::TooLarge(self.max_answer),
        })?;
        Ok(Response::from_parts(head, whole.to_bytes()))
    }
}
impl Default for HttpClient {
    fn default() -> Self {
        Self::new()
    }
}

async fn exchange(
    stream: Box<dyn Io>,
    request: Request<Bytes>,
) -> Result<Response<Incoming>, Cause> {
    let mut sender = handshake(stream).await?;
    Ok(sender.send_request(request.map(Full::new)).await?)
}

/// Returns the URI's `host:port`, or `None` unless it is an `http://` or `https://` URL.
fn address(uri: &Uri) -> Option<String> {
    let default = match uri.scheme_str()? {
        "http" => 80,
        "https" => 443,
        _ => return None,
    };
    let host = uri.host().filter(|host| !host.is_empty())?;
    Some(format!("{host}:{}", uri.port_u16().unwrap_or(default)))
}

/// The path alone (RFC 9112 section 3.2.1); the host is in its header.
fn origin_form(uri: &Uri) -> Uri {
    let path = uri.path_and_query().cloned();
    path.map(Uri::from).unwrap_or_default()
}

fn server_name(uri: &Uri) -> Option<ServerName<'static>> {
    let host = uri.host()?.trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned()).ok()
}
