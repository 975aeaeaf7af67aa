//! Requests to one agent, or to any of a cluster's servers.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST, HeaderValue, UPGRADE};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_util::io::{InspectReader, InspectWriter};

use super::answer::Answer;
use super::connect::{handshake, tcp};
use super::error::{Cause, ClientError, Failed};
use super::target::Target;
use super::url::escape;
use crate::task::Chain;
use swarmer_core::config::Secret;
use swarmer_core::model::url::split_port;

const CONNECT: Duration = Duration::from_secs(2);
/// The response timeout. It exceeds the longest commit, which the agent abandons after about 10 s.
const ANSWER: Duration = Duration::from_secs(30);

/// The error code of a server whose Docker Engine is not available. That server has changed nothing.
pub const NO_DOCKER_CODE: &str = "no_docker";

trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

#[derive(Clone)]
pub struct Request<'a> {
    pub method: &'a str,
    /// Path and query, escaped.
    pub path: &'a str,
    pub body: Bytes,
    /// Whether to declare the body as JSON. Docker refuses a body without that content type.
    pub is_json: bool,
    /// The credentials for an image's registry, sent as Docker's `X-Registry-Auth`. This value is secret.
    pub login: Option<&'a str>,
    /// Whether the response may be compressed. The client does not decompress it.
    pub accepts_gzip: bool,
}

impl<'a> Request<'a> {
    pub fn get(path: &'a str) -> Self {
        Self::new("GET", path, Bytes::new())
    }

    pub fn put(path: &'a str, body: impl Into<Bytes>) -> Self {
        Self::new("PUT", path, body.into())
    }

    pub fn delete(path: &'a str) -> Self {
        Self::new("DELETE", path, Bytes::new())
    }

    pub fn new(method: &'a str, path: &'a str, body: Bytes) -> Self {
        Self {
            method,
            path,
            body,
            is_json: false,
            login: None,
            accepts_gzip: false,
        }
    }

    pub fn json(method: &'a str, path: &'a str, body: &serde_json::Value) -> Self {
        Self {
            is_json: true,
            ..Self::new(method, path, body.to_string().into())
        }
    }
}

/// A client for an agent's HTTP API. A token is sent over TLS only.
#[derive(Clone)]
pub struct AgentClient {
    target: Target,
    token: Option<Secret>,
    datacenter: Option<String>,
    byte_counter: Option<Arc<AtomicU64>>,
    timeout: Duration,
}

impl AgentClient {
    pub fn new(target: Target) -> Self {
        Self {
            target,
            token: None,
            datacenter: None,
            byte_counter: None,
            timeout: ANSWER,
        }
    }

    /// Sends this token (`X-Consul-Token`), over TLS only.
    #[must_use]
    pub fn with_token(mut self, token: Option<Secret>) -> Self {
        self.token = token;
        self
    }

    /// Sends `dc=` with each request: agents of another data center refuse it.
    #[must_use]
    pub fn with_datacenter(mut self, datacenter: Option<String>) -> Self {
        self.datacenter = datacenter;
        self
    }

    #[must_use]
    pub fn with_timeout(mut self, answer: Duration) -> Self {
        self.timeout = answer;
        self
    }

    /// Adds the bytes that are sent and received to `counter` while they are transferred.
    #[must_use]
    pub fn with_byte_counter(mut self, counter: Arc<AtomicU64>) -> Self {
        self.byte_counter = Some(counter);
        self
    }

    /// Tries the next of several servers first from now on. A server can accept connections and still be useless,
    /// for example behind a network partition.
    pub fn prefer_next_server(&mut self) {
        if let Target::Tls { servers, .. } = &mut self.target
            && !servers.is_empty()
        {
            servers.rotate_left(1);
        }
    }

    /// Replaces the addresses of a TLS target, for example with those of the registry's ports.
    #[must_use]
    pub fn with_servers(mut self, addresses: Vec<String>) -> Self {
        if let Target::Tls { servers, .. } = &mut self.target {
            *servers = addresses;
        }
        self
    }

    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Sends the request to the first server that accepts the connection, and reads the full response. If that server's
    /// Docker Engine is unavailable, the other servers are tried.
    pub async fn send(&self, request: Request<'_>) -> Result<Answer, ClientError> {
        let (from, answer) = self.fetch(request.clone()).await?;
        let mut answer = Answer::new(from, answer);
        let Target::Tls { servers, .. } = &self.target else {
            return Ok(answer);
        };
        let mut rest = servers.clone();
        while answer.error_code.as_deref() == Some(NO_DOCKER_CODE) {
            rest.retain(|at| *at != answer.from);
            let others = self.clone().with_servers(rest.clone());
            match Box::pin(others.fetch(request.clone())).await {
                Ok((from, next)) => answer = Answer::new(from, next),
                Err(ClientError::Unreachable(_)) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(answer)
    }

    /// Sends the request to the first server that accepts the connection. Returns its address and the raw response.
    pub async fn fetch(
        &self,
        request: Request<'_>,
    ) -> Result<(String, hyper::Response<Bytes>), ClientError> {
        let (at, stream, message) = self.reach(&request).await?;
        let work = async {
            let (head, body) = exchange(stream, message).await?.into_parts();
            let body = body.collect().await?.to_bytes();
            Ok((at.clone(), hyper::Response::from_parts(head, body)))
        };
        self.in_time(&at, work).await
    }

    /// Returns the response before its body has arrived. `upgrade` asks Docker to hand over the connection.
    pub async fn stream(
        &self,
        request: Request<'_>,
        upgrade: bool,
    ) -> Result<hyper::Response<Incoming>, ClientError> {
        let (at, stream, mut message) = self.reach(&request).await?;
        if upgrade {
            let headers = message.headers_mut();
            headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
            headers.insert(UPGRADE, HeaderValue::from_static("tcp"));
        }
        self.in_time(&at, exchange(stream, message)).await
    }

    async fn in_time<T>(
        &self,
        at: &str,
        work: impl Future<Output = hyper::Result<T>>,
    ) -> Result<T, ClientError> {
        let at = at.to_owned();
        let after = self.timeout;
        match timeout(after, work).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => {
                let why = Chain(&error).to_string();
                Err(ClientError::Broken { at, why })
            }
            Err(_) => Err(ClientError::Late { at, after }),
        }
    }

    /// Connects to the first server that accepts, and returns its address with the message for it.
    async fn reach(
        &self,
        request: &Request<'_>,
    ) -> Result<(String, Box<dyn Io>, hyper::Request<Bytes>), ClientError> {
        let addresses = match &self.target {
            Target::Plain(at) => vec![at.clone()],
            Target::Socket(path) => vec![path.display().to_string()],
            Target::Tls { servers, .. } => servers.clone(),
        };
        let mut failed = Vec::new();
        for at in addresses {
            let message = self.message(&at, request)?;
            match self.connect(&at).await {
                Ok(stream) => return Ok((at, self.counted(stream), message)),
                Err(cause) => failed.push(unreachable(at, &cause)),
            }
        }
        Err(ClientError::Unreachable(failed))
    }

    /// Opens a connection for another program's requests. The client must have a single server.
    pub async fn tunnel(&self) -> Result<impl AsyncRead + AsyncWrite + Unpin, ClientError> {
        let at = match &self.target {
            Target::Plain(at) => at.clone(),
            Target::Socket(path) => path.display().to_string(),
            Target::Tls { servers, .. } => servers.first().cloned().unwrap_or_default(),
        };
        match self.connect(&at).await {
            Ok(stream) => Ok(stream),
            Err(cause) => Err(ClientError::Unreachable(vec![unreachable(at, &cause)])),
        }
    }

    fn counted(&self, stream: Box<dyn Io>) -> Box<dyn Io> {
        let Some(counter) = self.byte_counter.clone() else {
            return stream;
        };
        let count = move |bytes: &[u8]| {
            counter.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        };
        Box::new(InspectReader::new(
            InspectWriter::new(stream, count.clone()),
            count,
        ))
    }

    fn message(
        &self,
        at: &str,
        request: &Request<'_>,
    ) -> Result<hyper::Request<Bytes>, ClientError> {
        let mut path = request.path.to_owned();
        if let Some(datacenter) = &self.datacenter {
            let joint = if path.contains('?') { '&' } else { '?' };
            path.push_str(&format!("{joint}dc={}", escape(datacenter)));
        }
        let host = match &self.target {
            Target::Socket(_) => "localhost",
            Target::Plain(_) | Target::Tls { .. } => at,
        };
        let head = hyper::Request::builder().method(request.method);
        let mut head = head.uri(&path).header(HOST, host);
        if let (Target::Tls { .. }, Some(token)) = (&self.target, &self.token) {
            head = head.header("X-Consul-Token", token.expose());
        }
        if request.accepts_gzip {
            head = head.header("Accept-Encoding", "gzip");
        }
        if request.is_json {
            head = head.header(CONTENT_TYPE, "application/json");
        }
        if let Some(login) = request.login {
            head = head.header("X-Registry-Auth", login);
        }
        head.body(request.body.clone())
            .map_err(|error| ClientError::Request {
                what: path,
                why: error.to_string(),
            })
    }

    async fn connect(&self, at: &str) -> Result<Box<dyn Io>, Cause> {
        let connected = timeout(CONNECT, self.dial(at)).await;
        let connected = connected.map_err(|_| Cause::ConnectTimeout(CONNECT))?;
        connected.map_err(Cause::Connect)
    }

    async fn dial(&self, at: &str) -> io::Result<Box<dyn Io>> {
        match &self.target {
            Target::Socket(path) => Ok(Box::new(UnixStream::connect(path).await?)),
            Target::Plain(_) => Ok(Box::new(tcp(at, None).await?)),
            Target::Tls { config, .. } => {
                let (host, _) = split_port(at);
                let name = ServerName::try_from(host.to_owned());
                let name = name.map_err(io::Error::other)?;
                let stream = tcp(at, None).await?;
                let tls = TlsConnector::from(Arc::clone(config));
                Ok(Box::new(tls.connect(name, stream).await?))
            }
        }
    }
}

async fn exchange(
    stream: Box<dyn Io>,
    request: hyper::Request<Bytes>,
) -> hyper::Result<hyper::Response<Incoming>> {
    let mut sender = handshake(stream).await?;
    sender.send_request(request.map(Full::new)).await
}

fn unreachable(at: String, cause: &Cause) -> Failed {
    let kind = match cause {
        Cause::Connect(error) => error.kind(),
        _ => io::ErrorKind::Other,
    };
    Failed {
        at,
        why: cause.to_string(),
        absent: matches!(
            kind,
            io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound
        ),
        denied: kind == io::ErrorKind::PermissionDenied,
    }
}
