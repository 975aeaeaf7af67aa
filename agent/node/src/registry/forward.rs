//! A worker's registry port passes requests on to the servers. Its engine does not notice when one dies:
//! what can be repeated is asked of the next one.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::header::{
    AUTHORIZATION, CONNECTION, EXPECT, HOST, HeaderName, HeaderValue, TRANSFER_ENCODING,
};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response};
use swarmer_plan::registry::{Digest, Target};
use swarmer_runtime::task::{BoxError, clock};

use super::access::Admission;
use super::answer::{Answer, Body, Refusal, full};
use super::api::path;
use super::front::{AUTHENTICATED, PASSED, UNAUTHENTICATED};
use super::manifests::MOST_BYTES;
use super::peers::{Peer, Peers};

/// So long a request that can be repeated is repeated.
const PATIENCE: Duration = Duration::from_secs(20);
/// What only reads is asked of another server after this.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
const AGAIN_AFTER: Duration = Duration::from_millis(250);

impl Peers {
    pub(super) async fn forward(&self, request: Request<Incoming>, admission: Admission) -> Answer {
        let (mut parts, body) = request.into_parts();
        let is_granted = matches!(admission, Admission::Granted(_));
        let path = path(&parts.uri).unwrap_or_default();
        let target = Target::parse(&path);
        // Manifests, and requests without a body. Docker never repeats them itself.
        let mut is_small = matches!(target, Some(Target::Manifest { .. })) || body.is_end_stream();
        if let Some(Target::Blob { digest, .. }) = target
            && let Some(digest) = Digest::parse(digest)
            && parts.method == Method::GET
            && is_granted
        {
            match self.blob(&digest, &parts.headers).await {
                // Only a server can look beyond the disks, and it may need long to get a layer from the bucket.
                Err(refusal) if refusal.is_not_found() => is_small = false,
                answer => return answer,
            }
        }
        for name in [CONNECTION, EXPECT, HOST, TRANSFER_ENCODING, PASSED] {
            parts.headers.remove(name);
        }
        let passed = if is_granted {
            parts.headers.remove(AUTHORIZATION);
            AUTHENTICATED
        } else {
            UNAUTHENTICATED
        };
        let host = HeaderValue::from_static("registry");
        parts.headers.insert(HOST, host);
        parts
            .headers
            .insert(PASSED, HeaderValue::from_static(passed));
        if is_small {
            let body = Limited::new(body, MOST_BYTES).collect().await;
            let body = body.map_err(Refusal::manifest)?.to_bytes();
            return self.repeat(&parts, &body).await;
        }
        let mut servers = self.others();
        while let Some(server) = servers.pop() {
            // Nothing of the body is lost by finding out whether it answers.
            if self.answers(&server).await {
                let body = body.map_err(BoxError::from).boxed_unsync();
                let answer = self.send(&server, Request::from_parts(parts, body)).await;
                return Ok(streamed(answer.map_err(Refusal::unavailable)?));
            }
        }
        Err(Refusal::unavailable("no registry server is reachable"))
    }

    /// Asks one server after the other until one answers.
    async fn repeat(&self, parts: &Parts, body: &Bytes) -> Answer {
        let begun = clock::now();
        let reads = matches!(parts.method, Method::GET | Method::HEAD);
        let mut problem = "no registry server is reachable".to_owned();
        while clock::now() - begun < PATIENCE {
            let mut servers = self.others();
            if reads {
                servers.extend(self.lapsed());
            }
            for server in servers {
                let request = Request::from_parts(parts.clone(), full(body.clone()));
                let sending = self.send(&server, request);
                let answer = if reads {
                    // The next one may be faster, and this one gets another turn.
                    tokio::time::timeout(ANSWER_TIMEOUT * 4, sending).await
                } else {
                    Ok(sending.await)
                };
                match answer {
                    Ok(Ok(answer)) => return Ok(streamed(answer)),
                    Ok(Err(error)) => problem = error.to_string(),
                    Err(_) => problem = "the request to the registry servers timed out".to_owned(),
                }
            }
            tokio::time::sleep(AGAIN_AFTER).await;
        }
        Err(Refusal::unavailable(problem))
    }

    /// Whether the server responds within half a second.
    pub(super) async fn answers(&self, server: &Peer) -> bool {
        let request = Request::get("/v2/").header(HOST, "registry").body(full(""));
        let Ok(request) = request else {
            return false;
        };
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, self.send(server, request)).await;
        match answer {
            Ok(Ok(answer)) => answer.into_body().collect().await.is_ok(),
            _ => false,
        }
    }
}

fn streamed(mut answer: Response<Incoming>) -> Response<Body> {
    let keep_alive = HeaderName::from_static("keep-alive");
    for name in [CONNECTION, TRANSFER_ENCODING, keep_alive] {
        answer.headers_mut().remove(name);
    }
    answer.map(|body| body.map_err(BoxError::from).boxed_unsync())
}
