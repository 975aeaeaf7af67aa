//! Errors of [`HttpClient`](super::HttpClient) and [`AgentClient`](super::AgentClient).

use std::error::Error;
use std::io;
use std::iter::successors;
use std::time::Duration;

use swarmer_core::model::url::Url;

/// Contains no more of the URL than its host and port, because the rest may be secret.
#[derive(Debug, thiserror::Error)]
#[error("{at}: {cause}")]
pub struct HttpError {
    /// Host and port.
    pub at: String,
    pub cause: Cause,
}

#[derive(Debug, thiserror::Error)]
pub enum Cause {
    #[error(
        "the URL is not a valid http:// or https:// URL: check its port, and write / in a password as %2F"
    )]
    Url,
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
    #[error("{0}")]
    Http(String),
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    #[error("stopped after {0} redirects")]
    Redirects(usize),
}

impl Cause {
    /// Keeps only the root cause, because reqwest's own message contains the URL.
    pub(super) fn of(error: reqwest::Error, connect_timeout: Duration) -> Self {
        let error = error.without_url();
        let first: &(dyn Error + 'static) = &error;
        let root = successors(Some(first), |&error| error.source()).last();
        let root = root.unwrap_or(first);
        let text = root.to_string();
        if !error.is_connect() {
            return Self::Http(text);
        }
        if error.is_timeout() {
            return Self::ConnectTimeout(connect_timeout);
        }
        if let Some(proxy) = error.proxy_url() {
            return Self::Proxy(format!("{} is unreachable: {text}", address(proxy)));
        }
        // The type of a tunnel's errors is private.
        match text.strip_prefix("tunnel error: ") {
            Some("proxy authorization required") => {
                return Self::Proxy("responds with 407 Proxy Authentication Required".to_owned());
            }
            Some("unsuccessful") => {
                let why = "denies access to this host or cannot reach it; its log has the reason";
                return Self::Proxy(why.to_owned());
            }
            Some(why) => return Self::Proxy(format!("does not connect to this host ({why})")),
            None => {}
        }
        // A direct connection wraps the error of its handshake once more than a tunnel does.
        let inner = root.downcast_ref().and_then(io::Error::get_ref);
        if inner.is_some_and(|inner| inner.is::<rustls::Error>() || inner.is::<io::Error>()) {
            Self::Tls(io::Error::other(text))
        } else {
            Self::Connect(io::Error::other(text))
        }
    }

    pub(super) fn at(self, url: &Url) -> HttpError {
        HttpError {
            at: address(url),
            cause: self,
        }
    }
}

/// The URL's `host:port`.
pub(super) fn address(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    format!("{host}:{}", url.port_or_known_default().unwrap_or_default())
}

#[derive(Debug, thiserror::Error)]
#[error("{at}: {why}")]
pub struct Failed {
    pub at: String,
    pub why: String,
    /// Nothing listens at the address, or the socket does not exist.
    pub absent: bool,
    /// The socket exists, but this user may not use it.
    pub denied: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("no agent answers on {}", join(.0))]
    Unreachable(Vec<Failed>),
    /// The agent accepted the connection, but did not respond in time.
    #[error("{at} did not answer within {} s", .after.as_secs())]
    Late { at: String, after: Duration },
    #[error("the connection to {at} failed: {why}")]
    Broken { at: String, why: String },
    #[error("{what} cannot be sent: {why}")]
    Request { what: String, why: String },
}

fn join(failed: &[Failed]) -> String {
    let parts: Vec<String> = failed.iter().map(ToString::to_string).collect();
    parts.join("; ")
}
