//! The response type, and the plain-text responses that the proxy generates itself, such as error pages.

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use hyper::{Response, StatusCode};

pub(crate) type Reply = Response<Either<Full<Bytes>, Incoming>>;

/// In seconds: how soon a client should ask again while a service has no task.
const RETRY_AFTER_SECONDS: HeaderValue = HeaderValue::from_static("5");

pub(crate) fn text(status: StatusCode, text: &str) -> Reply {
    let body = Bytes::from(format!("{text}\n"));
    let mut reply = Response::new(Either::Left(Full::new(body)));
    *reply.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    reply.headers_mut().insert(CONTENT_TYPE, plain);
    if status == StatusCode::SERVICE_UNAVAILABLE {
        reply.headers_mut().insert(RETRY_AFTER, RETRY_AFTER_SECONDS);
    }
    reply
}
