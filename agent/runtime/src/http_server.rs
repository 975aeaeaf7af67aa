//! Serves one HTTP/1 connection. Nothing here is generic, so hyper is compiled once, in this crate and for speed.

use std::convert::Infallible;
use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::task::Shutdown;

/// An idle connection is closed after this. Clients keep theirs for less (Go: 90 s), so it is they
/// who close them; otherwise we might close one just when the next request arrives.
const HEAD: Duration = Duration::from_secs(120);
/// Request line and headers must fit in this.
const HEAD_BYTES: usize = 16 * 1024;

pub trait Connection: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection for T {}

type Body = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;
type Answer<'a> = BoxFuture<'a, Result<Response<Body>, Infallible>>;

/// Answers requests until the client closes the connection. A shutdown lets the running request finish.
pub fn serve<'a>(
    stream: Box<dyn Connection>,
    answer: &'a (dyn Fn(Request<Incoming>) -> Answer<'a> + Sync),
    shutdown: &'a Shutdown,
) -> BoxFuture<'a, ()> {
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(HEAD)
        .max_buf_size(HEAD_BYTES);
    let mut connection = Box::pin(http.serve_connection(TokioIo::new(stream), service_fn(answer)));
    Box::pin(async move {
        let done = tokio::select! {
            done = connection.as_mut() => done,
            () = shutdown.begun() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = done {
            tracing::debug!("an HTTP connection ended with an error: {error}");
        }
    })
}
