//! A Docker Engine for tests, which answers what it is told to.

use std::path::Path;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use serde_json::Value;
use tokio::net::UnixListener;

use swarmer_runtime::task;

/// Serves at `socket`, for as long as the test runs. It answers pings by itself.
pub(crate) fn serve(
    socket: &Path,
    answer: impl Fn(&Request) -> (StatusCode, Value) + Clone + Send + Sync + 'static,
) {
    serve_all(socket, move |request| match request.uri().path() {
        "/_ping" => (StatusCode::OK, Value::Null),
        _ => answer(request),
    });
}

/// Like [`serve`], but `answer` also gets the pings.
pub(super) fn serve_all(
    socket: &Path,
    answer: impl Fn(&Request) -> (StatusCode, Value) + Clone + Send + Sync + 'static,
) {
    serve_text(socket, move |request| {
        let (status, body) = answer(&request.map(Body::from));
        (status, body.to_string())
    });
}

/// Like [`serve_all`], but `answer` gets the request's body, and need not return JSON.
pub(super) fn serve_text(
    socket: &Path,
    answer: impl Fn(Request<Bytes>) -> (StatusCode, String) + Clone + Send + Sync + 'static,
) {
    let listener = UnixListener::bind(socket).unwrap();
    let engine = Router::new().fallback(move |parts: Parts, body: Bytes| {
        std::future::ready(answer(Request::from_parts(parts, body)))
    });
    let _ = task::spawn("engine", async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = TowerToHyperService::new(engine.clone());
            let serving = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
            let _ = task::spawn("engine", async { serving.await.unwrap_or_default() });
        }
    });
}

/// Docker 29.0 refuses API versions below 1.44, and answers a path without a version in its newest one.
#[tokio::test]
async fn requests_have_no_api_version_that_an_engine_could_refuse() {
    use super::{Engine as _, LocalEngine};

    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    serve(&socket, |request| match request.uri().path() {
        "/info" => (StatusCode::OK, serde_json::json!({ "Name": "host1" })),
        _ => (StatusCode::BAD_REQUEST, Value::Null),
    });
    let info = LocalEngine::new(&socket).info().await.unwrap();
    assert_eq!(info.name, "host1");
}
