//! Proxies from the environment, as curl and Go read them: `HTTPS_PROXY`, `HTTP_PROXY`, `NO_PROXY`.
//!
//! Proxies are used for public addresses only. Private addresses are reached directly, because a proxy outside the
//! network could not reach them, and metadata services must see the machine itself.

use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Empty;
use hyper::header::{HOST, HeaderValue, PROXY_AUTHORIZATION};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use ipnet::IpNet;
use swarmer_core::model::is_public;

use super::client::Io;
use super::connect::handshake;
use super::url::basic_credentials;
use crate::task::Chain;

/// The timeout of the DNS lookup. If only the proxy can resolve public names, each request may be delayed this long.
const LOOKUP: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Proxies {
    http: Option<String>,
    https: Option<String>,
    /// Hosts and networks of `NO_PROXY`.
    direct: Vec<String>,
}

pub(super) struct Proxy {
    pub(super) address: String,
    pub(super) credentials: Option<HeaderValue>,
}

impl Proxies {
    #[must_use]
    pub fn from_environment() -> Self {
        Self::read(|name| std::env::var(name).ok())
    }

    /// Reads the proxy settings through `variable`. A variable's lower-case name takes precedence.
    pub fn read(variable: impl Fn(&str) -> Option<String>) -> Self {
        let find = |name: &str| {
            let found = variable(&name.to_lowercase()).or_else(|| variable(name));
            found.filter(|text| !text.is_empty())
        };
        let direct = find("NO_PROXY").unwrap_or_default();
        let direct = direct.split(',').map(|entry| entry.trim().to_lowercase());
        Self {
            http: find("HTTP_PROXY"),
            https: find("HTTPS_PROXY"),
            direct: direct.filter(|entry| !entry.is_empty()).collect(),
        }
    }

    #[must_use]
    pub fn is_set(&self) -> bool {
        self.https.is_some() || self.http.is_some()
    }

    /// Returns the proxy to use for `uri`, whose `host:port` is `at`. Fails if the proxy's variable is invalid.
    pub(super) async fn of(&self, uri: &Uri, at: &str) -> Result<Option<Proxy>, String> {
        let (name, proxy) = match uri.scheme_str() {
            Some("http") => ("HTTP_PROXY", &self.http),
            _ => ("HTTPS_PROXY", &self.https),
        };
        let Some(proxy) = proxy else { return Ok(None) };
        let lookup = tokio::time::timeout(LOOKUP, tokio::net::lookup_host(at)).await;
        let addresses: Vec<IpAddr> = match lookup {
            Ok(Ok(found)) => found.map(|address| address.ip().to_canonical()).collect(),
            // Behind some proxies no public name resolves.
            _ => Vec::new(),
        };
        let is_remote = |address: &IpAddr| is_public(*address) && !address.is_unspecified();
        let public = addresses.is_empty() || addresses.iter().any(is_remote);
        if !public || self.is_direct(uri.host().unwrap_or_default(), &addresses) {
            return Ok(None);
        }
        let proxy = Proxy::read(proxy);
        let proxy = proxy.ok_or_else(|| format!("in {name} must be http://HOST:PORT"))?;
        Ok(Some(proxy))
    }

    fn is_direct(&self, host: &str, addresses: &[IpAddr]) -> bool {
        let host = host.to_lowercase();
        self.direct.iter().any(|entry| {
            if let Ok(network) = entry.parse::<IpNet>() {
                return addresses.iter().any(|address| network.contains(address));
            }
            if let Ok(one) = entry.parse::<IpAddr>() {
                return addresses.contains(&one);
            }
            let domain = entry.trim_start_matches('*').trim_start_matches('.');
            let rest = host.strip_suffix(domain);
            rest.is_some_and(|rest| rest.is_empty() || domain.is_empty() || rest.ends_with('.'))
        })
    }
}

impl Proxy {
    fn read(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        // The login is removed first. A part of a password with a `/` would otherwise become the host, which errors name.
        let (user, host) = rest.rsplit_once('@').unzip();
        let uri: Uri = format!("{scheme}://{}", host.unwrap_or(rest))
            .parse()
            .ok()?;
        (uri.scheme_str() == Some("http")).then(|| Self {
            address: format!(
                "{}:{}",
                uri.host().unwrap_or_default(),
                uri.port_u16().unwrap_or(80)
            ),
            credentials: user.map(basic_credentials),
        })
    }

    /// Asks the proxy for a connection to `at`, `host:port` (RFC 9110 section 9.3.6).
    pub(super) async fn tunnel(
        &self,
        stream: Box<dyn Io>,
        at: &str,
    ) -> Result<Box<dyn Io>, String> {
        let failed = |why: String| format!("{} cannot connect to {at}: {why}", self.address);
        let broken = |error: hyper::Error| failed(Chain(&error).to_string());
        let mut request = Request::connect(at).header(HOST, at);
        if let Some(credentials) = &self.credentials {
            request = request.header(PROXY_AUTHORIZATION, credentials);
        }
        let request = request.body(Empty::<Bytes>::new());
        let request = request.map_err(|error| failed(error.to_string()))?;
        let mut sender = handshake(stream).await.map_err(broken)?;
        let answer = sender.send_request(request).await.map_err(broken)?;
        if !answer.status().is_success() {
            return Err(failed(answer.status().to_string()));
        }
        let tunnel = hyper::upgrade::on(answer).await.map_err(broken)?;
        Ok(Box::new(TokioIo::new(tunnel)))
    }
}
