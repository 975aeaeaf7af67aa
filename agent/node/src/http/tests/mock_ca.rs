//! A small ACME CA on loopback that can fail in the ways of Let's Encrypt. It has one order at a time, checks no
//! signatures, and validates no challenges.

use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::{Mutex, MutexGuard};
use rcgen::{CertificateParams, CertificateSigningRequestParams, Issuer, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use swarmer_runtime::task::spawn;

pub(super) const TOKEN: &str = "token-1";
pub(super) const VALIDATION_ERROR: &str = "Timeout during connect (likely firewall problem)";

pub(super) struct MockCa {
    pub(super) directory: String,
    /// The self-signed certificate of its port, in PEM.
    pub(super) root: String,
    state: Arc<Mutex<CaState>>,
}

#[derive(Default)]
pub(super) struct CaState {
    url: String,
    /// The path and the payload of each request.
    requests: Vec<(String, Value)>,
    /// Error responses that are each sent once: the path, the status, `Retry-After` and the body.
    errors: Vec<(&'static str, u16, Option<u64>, String)>,
    pub(super) order_status: &'static str,
    /// The order stays pending, and asks for a pause that is longer than an attempt.
    pub(super) is_slow: bool,
    /// A new order is answered with an existing one, which lacks the `replaces` field.
    pub(super) reuses_order: bool,
    replaces: Value,
    certificate: String,
}

impl MockCa {
    pub(super) async fn start() -> Self {
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
        let provider = swarmer_runtime::pki::tls::provider();
        let tls =
            ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let tls = tls.unwrap().with_no_client_auth();
        let tls = tls.with_single_cert(vec![own.cert.der().clone()], key);
        let acceptor = TlsAcceptor::from(Arc::new(tls.unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let ca = Self {
            directory: format!("{url}/directory"),
            root: own.cert.pem(),
            state: Arc::new(Mutex::new(CaState {
                url,
                ..CaState::default()
            })),
        };
        let state = Arc::clone(&ca.state);
        let _ = spawn("mock CA", async move {
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).unwrap();
                let Ok(stream) = acceptor.accept(stream).await else {
                    continue;
                };
                let service = service_fn(|request| handle(Arc::clone(&state), request));
                let mut builder = http1::Builder::new();
                let _ = builder
                    .keep_alive(false)
                    .serve_connection(TokioIo::new(stream), service)
                    .await;
            }
        });
        ca
    }

    pub(super) fn state(&self) -> MutexGuard<'_, CaState> {
        self.state.lock()
    }

    /// The next request for `path` fails with an ACME problem, or with an HTML page if `problem` is empty.
    pub(super) fn fail(
        &self,
        path: &'static str,
        status: u16,
        retry_after: Option<u64>,
        problem: &str,
    ) {
        let body = match problem.split_once(": ") {
            Some((kind, detail)) => acme_problem(kind, detail).to_string(),
            None => "<html>Down for maintenance</html>".to_owned(),
        };
        self.state().errors.push((path, status, retry_after, body));
    }

    /// The payloads of the requests for `path` so far.
    pub(super) fn requests(&self, path: &str) -> Vec<Value> {
        let state = self.state();
        let matching = state.requests.iter().filter(|(other, _)| other == path);
        matching.map(|(_, payload)| payload.clone()).collect()
    }
}

fn acme_problem(kind: &str, detail: &str) -> Value {
    json!({ "type": format!("urn:ietf:params:acme:error:{kind}"), "detail": detail })
}

fn decode(value: &Value) -> Vec<u8> {
    BASE64_URL_SAFE_NO_PAD
        .decode(value.as_str().unwrap_or_default())
        .unwrap()
}

async fn handle(
    state: Arc<Mutex<CaState>>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, !> {
    let path = request.uri().path().to_owned();
    let body = request.into_body().collect().await.unwrap().to_bytes();
    let signed: Value = serde_json::from_slice(&body).unwrap_or_default();
    let payload: Value = serde_json::from_slice(&decode(&signed["payload"])).unwrap_or_default();
    let mut state = state.lock();
    state.requests.push((path.clone(), payload.clone()));
    let (status, retry_after, body) = match state.errors.iter().position(|error| error.0 == path) {
        Some(position) => {
            let (_, status, retry_after, body) = state.errors.remove(position);
            (status, retry_after, body)
        }
        None => {
            let is_waiting = state.is_slow && path == "/order";
            (
                200,
                is_waiting.then_some(600),
                state.respond(&path, &payload),
            )
        }
    };
    let location = format!("{}{}", state.url, path.replace("/new-", "/"));
    let mut response = Response::builder()
        .status(status)
        .header("replay-nonce", "nonce");
    if let Some(seconds) = retry_after {
        response = response.header("retry-after", seconds);
    }
    Ok(response
        .header("location", location)
        .body(Full::from(body))
        .unwrap())
}

impl CaState {
    fn respond(&mut self, path: &str, payload: &Value) -> String {
        let url = self.url.clone();
        let at = |path: &str| format!("{url}/{path}");
        match path {
            "/new-order" => {
                self.order_status = "pending";
                self.replaces = if self.reuses_order {
                    Value::Null
                } else {
                    payload["replaces"].clone()
                };
            }
            "/challenge" if !self.is_slow => self.order_status = "ready",
            "/finalize" => {
                self.certificate = issue(&payload["csr"]);
                self.order_status = "valid";
            }
            "/certificate" => return self.certificate.clone(),
            _ => {}
        }
        let mut challenge = json!({ "type": "http-01", "url": at("challenge"), "token": TOKEN, "status": "pending" });
        if self.order_status == "invalid" {
            challenge["error"] = acme_problem("connection", VALIDATION_ERROR);
        }
        let response = match path {
            "/directory" => json!({
                "newNonce": at("nonce"),
                "newAccount": at("new-account"),
                "newOrder": at("new-order"),
                "renewalInfo": at("renewal-info"),
            }),
            "/new-order" | "/order" | "/finalize" => json!({
                "status": self.order_status,
                "authorizations": [at("authorization")],
                "finalize": at("finalize"),
                "certificate": at("certificate"),
                "replaces": self.replaces,
            }),
            "/authorization" => json!({
                "identifier": { "type": "dns", "value": "example.com" },
                "status": if self.order_status == "invalid" { "invalid" } else { "pending" },
                "challenges": [challenge],
            }),
            "/challenge" => challenge,
            _ => json!({ "status": "valid" }),
        };
        response.to_string()
    }
}

fn issue(csr: &Value) -> String {
    let mut request = CertificateSigningRequestParams::from_der(&decode(csr).into()).unwrap();
    request.params.use_authority_key_identifier_extension = true;
    let issuer = Issuer::new(CertificateParams::default(), KeyPair::generate().unwrap());
    request.signed_by(&issuer).unwrap().pem()
}
