//! An HTTP server for tests that stands in for a cloud's API and records its requests.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use aws_lc_rs::digest;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response, body::Incoming};
use hyper_util::rt::TokioIo;
use rustls::pki_types::PrivateKeyDer;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use swarmer_runtime::task::{AbortOnDrop, spawn};

#[derive(Clone, Debug)]
pub(super) struct TestRequest {
    /// `PUT /latest/api/token`.
    pub(super) line: String,
    /// Path and query.
    pub(super) target: String,
    pub(super) headers: HeaderMap,
    pub(super) body: String,
}

impl TestRequest {
    /// A header's value; empty if there is none.
    pub(super) fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value.map_or("", |value| value.to_str().unwrap())
    }
}

/// Status, headers, body.
pub(super) type Answer = (u16, Vec<(&'static str, String)>, String);

pub(super) fn json(value: &serde_json::Value) -> Answer {
    let kind = ("content-type", "application/json".to_owned());
    (200, vec![kind], value.to_string())
}

pub(super) fn bare(status: u16) -> Answer {
    (status, Vec::new(), String::new())
}

/// Runs until it is dropped.
pub(super) struct TestServer {
    pub(super) address: SocketAddr,
    pub(super) url: String,
    /// The SHA-256 of its certificate, in hex.
    pub(super) thumbprint: String,
    requests: Arc<Mutex<Vec<TestRequest>>>,
    _task: AbortOnDrop,
}

impl TestServer {
    pub(super) async fn http(
        answer: impl Fn(&TestRequest) -> Answer + Send + Sync + 'static,
    ) -> Self {
        Self::serve(None, String::new(), answer).await
    }

    /// With a self-signed certificate.
    pub(super) async fn https(
        answer: impl Fn(&TestRequest) -> Answer + Send + Sync + 'static,
    ) -> Self {
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let certificate = made.cert.der().clone();
        let digest = digest::digest(&digest::SHA256, &certificate);
        let digits = digest.as_ref().iter().map(|byte| format!("{byte:02x}"));
        let thumbprint = digits.collect();
        let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
        let provider = swarmer_runtime::pki::tls::provider();
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)
            .unwrap();
        let tls = TlsAcceptor::from(Arc::new(config));
        Self::serve(Some(tls), thumbprint, answer).await
    }

    pub(super) fn requests(&self) -> Vec<TestRequest> {
        self.requests.lock().unwrap().clone()
    }

    /// How many requests had this method and target.
    pub(super) fn count(&self, line: &str) -> usize {
        let requests = self.requests();
        requests
            .iter()
            .filter(|request| request.line == line)
            .count()
    }

    async fn serve(
        tls: Option<TlsAcceptor>,
        thumbprint: String,
        answer: impl Fn(&TestRequest) -> Answer + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        let answer = Arc::new(answer);
        let task = spawn("test server", async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let seen = Arc::clone(&seen);
                let answer = Arc::clone(&answer);
                let reply = service_fn(move |request| {
                    let seen = Arc::clone(&seen);
                    let answer = Arc::clone(&answer);
                    async move {
                        let request = read(request).await;
                        seen.lock().unwrap().push(request.clone());
                        Ok::<_, !>(response(answer(&request)))
                    }
                });
                let tls = tls.clone();
                spawn("test connection", async move {
                    let server = http1::Builder::new();
                    // A client that refuses the certificate disconnects.
                    let _ = match tls {
                        None => server.serve_connection(TokioIo::new(stream), reply).await,
                        Some(tls) => match tls.accept(stream).await {
                            Ok(stream) => {
                                server.serve_connection(TokioIo::new(stream), reply).await
                            }
                            Err(_) => Ok(()),
                        },
                    };
                });
            }
        });
        Self {
            address,
            url: format!("http://{address}"),
            thumbprint,
            requests,
            _task: task.abort_on_drop(),
        }
    }
}

async fn read(request: Request<Incoming>) -> TestRequest {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    TestRequest {
        line: format!("{} {}", head.method, head.uri),
        target: head.uri.to_string(),
        headers: head.headers,
        body: String::from_utf8(body.to_vec()).unwrap(),
    }
}

fn response((status, headers, body): Answer) -> Response<Full<Bytes>> {
    let mut response = Response::builder().status(status);
    for (name, value) in headers {
        response = response.header(name, value);
    }
    response.body(Full::new(Bytes::from(body))).unwrap()
}
