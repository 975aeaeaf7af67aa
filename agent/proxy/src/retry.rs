//! The retry policy: decides whether to retry a request that a task accepted but did not answer.
//!
//! The proxy may retry a GET or HEAD request without a body. It may retry another request only if that request
//! is small and the task reset the connection without reading it. There is no retry after a timeout or for a
//! protocol upgrade.

use std::error::Error as _;
use std::io::{self, ErrorKind};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::{Body as _, Incoming};
use hyper::http::request::Parts;
use hyper::{Method, Request};

/// Servers read so much at once. A system that resets a connection with unread bytes has given its program
/// none of such a request: the connection was still waiting when the task stopped to listen.
const SMALL: usize = 4096;
/// How often a GET is sent that gets no answer. One that kills its task must not kill them all.
const TRIES: usize = 3;
/// How often tasks may reset a connection.
const RESETS: usize = 10;

pub(crate) type Body = Either<Full<Bytes>, Incoming>;

/// A request that can be sent again.
pub(crate) struct Retry {
    parts: Parts,
    body: Bytes,
    /// A GET or HEAD, which does no harm twice.
    is_safe: bool,
    tries: usize,
    resets: usize,
}

impl Retry {
    /// What to send now; and `None` if that can only be sent once. Fails if the client breaks off.
    pub(crate) async fn prepare(
        parts: Parts,
        body: Incoming,
        upgrades: bool,
    ) -> Result<(Request<Body>, Option<Self>), hyper::Error> {
        let is_safe = matches!(parts.method, Method::GET | Method::HEAD) && body.is_end_stream();
        let fits = || {
            let length = body.size_hint().exact();
            let length = length.and_then(|length| usize::try_from(length).ok());
            length.is_some_and(|length| length + head(&parts) <= SMALL)
        };
        if upgrades || !is_safe && !fits() {
            return Ok((Request::from_parts(parts, Either::Right(body)), None));
        }
        let body = body.collect().await?.to_bytes();
        let retry = Self {
            parts,
            body,
            is_safe,
            tries: 1,
            resets: 0,
        };
        Ok((retry.request(), Some(retry)))
    }

    pub(crate) fn is_safe(&self) -> bool {
        self.is_safe
    }

    /// The next try after this error, if there may be one.
    pub(crate) fn after(&mut self, error: &hyper::Error) -> Option<Request<Body>> {
        let may = if kind(error) == Some(ErrorKind::ConnectionReset) {
            self.resets += 1;
            self.resets <= RESETS
        } else {
            self.tries += 1;
            self.is_safe && self.tries <= TRIES
        };
        may.then(|| self.request())
    }

    fn request(&self) -> Request<Body> {
        let body = Full::new(self.body.clone());
        Request::from_parts(self.parts.clone(), Either::Left(body))
    }
}

/// About as many bytes as the request's head has.
fn head(parts: &Parts) -> usize {
    let headers = parts.headers.iter();
    let headers = headers.map(|(name, value)| name.as_str().len() + value.len() + 4);
    let path = parts.uri.path_and_query();
    headers.sum::<usize>() + path.map_or(0, |path| path.as_str().len()) + 20
}

/// What has happened to the connection.
pub(crate) fn kind(error: &hyper::Error) -> Option<ErrorKind> {
    let cause = error.source()?.downcast_ref::<io::Error>()?;
    Some(cause.kind())
}
