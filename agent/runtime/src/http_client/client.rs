//! HTTP requests by URL, with timeouts. Each request opens a new connection, because the callers (cloud clients, health
//! checks and commands) send few requests.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, COOKIE, HOST, HeaderValue, LOCATION};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, Uri, Version};
use reqwest::Body;
use reqwest::redirect::Policy;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use swarmer_core::model::url::{Position, Url};
use tokio::time::timeout;

use super::connect::{AddressFilter, allowed_addresses, host_tls};
use super::error::{Cause, HttpError, address};
use super::proxy::{Proxies, invalid_proxy};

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

impl HttpClient {
    /// Creates a client that trusts the host's CAs, uses no proxy, follows no redirects, and accepts responses of any
    /// size.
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

    /// Uses these proxies, except for `localhost` and for URLs whose host is a private address.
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

    /// Connects only to addresses that `allowed` accepts, also after a redirect. No proxy is used.
    #[must_use]
    pub fn restricted_to(mut self, allowed: AddressFilter) -> Self {
        self.allowed = Some(allowed);
        self
    }

    /// Sends a request to its absolute URI, follows redirects, and reads the whole answer.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let url = url_of(request.uri())?;
        let work = async {
            let (head, body) = self.open(request).await?.into_parts();
            let whole = Limited::new(body, self.max_answer).collect().await;
            let whole = whole.map_err(|error| match error.downcast::<reqwest::Error>() {
                Ok(error) => Cause::of(*error, self.connect).at(&url),
                Err(_) => Cause::TooLarge(self.max_answer).at(&url),
            })?;
            Ok(Response::from_parts(head, whole.to_bytes()))
        };
        let answer = timeout(self.answer, work).await;
        answer.map_err(|_| Cause::AnswerTimeout(self.answer).at(&url))?
    }

    /// Sends a request, follows redirects, and returns the last response with its body unread. The caller must apply
    /// its own timeout to reading the body.
    pub async fn open(&self, request: Request<Bytes>) -> Result<Response<Body>, HttpError> {
        let (mut head, mut body) = request.into_parts();
        let mut url = url_of(&head.uri)?;
        let limit = self.connect.saturating_add(self.answer);
        // The address filter must see each hop, so reqwest cannot follow the redirects.
        for _ in 0..=self.max_redirects {
            let answer = timeout(limit, self.hop(url.clone(), &head, body.clone())).await;
            let answer = answer.unwrap_or(Err(Cause::AnswerTimeout(limit)));
            let answer = answer.map_err(|cause| cause.at(&url))?;
            let status = answer.status();
            let next = answer.headers().get(LOCATION);
            let next = next.and_then(|next| next.to_str().ok());
            let follow = status.is_redirection() && self.max_redirects > 0;
            let Some(next) = next.filter(|_| follow) else {
                return Ok(answer.into());
            };
            let next = url.join(next).ok().filter(is_http);
            let invalid = || Cause::Http("the server redirects to an invalid URL".to_owned());
            let next = next.ok_or_else(|| invalid().at(&url))?;
            if next.host() != url.host() {
                // These headers were meant for the original host, and must not leak to another.
                for name in [HOST, AUTHORIZATION, COOKIE] {
                    head.headers.remove(name);
                }
            }
            url = next;
            if !matches!(status.as_u16(), 307 | 308) && head.method != Method::HEAD {
                head.method = Method::GET;
                body = Bytes::new();
            }
        }
        Err(Cause::Redirects(self.max_redirects).at(&url))
    }

    /// Opens the connection that a request to `uri` would use, with its TLS handshake, and sends no request.
    pub async fn check_connection(&self, uri: &Uri) -> Result<(), HttpError> {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = uri.clone();
        // reqwest has no call that only connects. It refuses this version once it has an HTTP/1 connection.
        *request.version_mut() = Version::HTTP_2;
        match self.open(request).await {
            Err(error) if !matches!(error.cause, Cause::Http(_)) => Err(error),
            _ => Ok(()),
        }
    }

    async fn hop(
        &self,
        mut url: Url,
        head: &Parts,
        body: Bytes,
    ) -> Result<reqwest::Response, Cause> {
        let name = self
            .server_name
            .as_ref()
            .filter(|_| url.scheme() == "https");
        let mut addresses = Vec::new();
        if self.allowed.is_some() || name.is_some() {
            let found = allowed_addresses(address(&url), self.allowed.as_ref()).await;
            addresses = found.map_err(Cause::Connect)?;
        }
        let mut headers = head.headers.clone();
        if [Method::POST, Method::PUT, Method::PATCH].contains(&head.method) {
            // hyper leaves it out for an empty body, which some servers refuse with status 411.
            headers.insert(CONTENT_LENGTH, body.len().into());
        }
        if let Some(name) = name {
            let host = HeaderValue::try_from(&url[Position::BeforeHost..Position::AfterPort]);
            headers.entry(HOST).or_insert(host.map_err(|_| Cause::Url)?);
            rename(&mut url, &name.to_str())?;
        }
        let request = self
            .client(&url, &addresses)?
            .request(head.method.clone(), url);
        let request = request.version(head.version).headers(headers).body(body);
        let answer = request.send().await;
        answer.map_err(|error| Cause::of(error, self.connect))
    }

    /// A client for one request to `url`. If there are `addresses`, they replace the lookup and the proxy.
    pub(super) fn client(
        &self,
        url: &Url,
        addresses: &[SocketAddr],
    ) -> Result<reqwest::Client, Cause> {
        let tls = self.tls.clone().unwrap_or_else(host_tls);
        let mut builder = reqwest::Client::builder()
            .tls_backend_preconfigured(Arc::unwrap_or_clone(tls))
            .connect_timeout(self.connect)
            .pool_max_idle_per_host(0)
            .redirect(Policy::none())
            .no_proxy();
        if self.allowed.is_some() || !addresses.is_empty() {
            builder = builder.resolve_to_addrs(url.host_str().unwrap_or_default(), addresses);
        } else if let Some(proxies) = &self.proxies {
            builder = proxies.add(builder, url)?;
        }
        // Of these settings, only a proxy can be invalid.
        builder.build().map_err(|_| invalid_proxy(url))
    }
}

impl Default for HttpClient {
    fn default() -> Self {
        Self::new()
    }
}

fn is_http(url: &Url) -> bool {
    matches!(url.scheme(), "http" | "https")
}

fn url_of(uri: &Uri) -> Result<Url, HttpError> {
    let url = Url::parse(&uri.to_string()).ok().filter(is_http);
    url.ok_or_else(|| HttpError {
        at: String::new(),
        cause: Cause::Url,
    })
}

/// Replaces the URL's host, which reqwest expects in the certificate. An IP address cannot replace another host,
/// because reqwest would connect to it instead of the addresses that have passed the filter.
fn rename(url: &mut Url, name: &str) -> Result<(), Cause> {
    let own = address(url);
    if url.set_host(Some(name)).is_ok() && (url.domain().is_some() || address(url) == own) {
        return Ok(());
    }
    let why = format!("the server name {name} must be a DNS name or the URL's own address");
    Err(Cause::Tls(io::Error::other(why)))
}
