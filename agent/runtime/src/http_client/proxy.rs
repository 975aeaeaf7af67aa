//! Proxies from the environment, as curl and Go read them: `HTTPS_PROXY`, `HTTP_PROXY`, `NO_PROXY`.

use reqwest::{ClientBuilder, NoProxy, Proxy};
use swarmer_core::model::PRIVATE_NETWORKS;
use swarmer_core::model::url::{Url, parse_proxy};

use super::error::Cause;

#[derive(Default)]
pub struct Proxies {
    http: Option<String>,
    https: Option<String>,
    /// The value of `NO_PROXY`.
    direct: String,
}

impl Proxies {
    pub fn from_environment() -> Self {
        Self::read(|name| std::env::var(name).ok())
    }

    /// Reads the proxy settings through `variable`. A variable's lower-case name takes precedence.
    pub fn read(variable: impl Fn(&str) -> Option<String>) -> Self {
        let find = |name: &str| {
            let found = variable(&name.to_lowercase()).or_else(|| variable(name));
            found.filter(|text| !text.is_empty())
        };
        Self {
            http: find("HTTP_PROXY"),
            https: find("HTTPS_PROXY"),
            direct: find("NO_PROXY").unwrap_or_default(),
        }
    }

    pub fn is_set(&self) -> bool {
        self.https.is_some() || self.http.is_some()
    }

    /// Adds the proxy for the scheme of `url`. Fails if the proxy's variable is invalid.
    pub(super) fn add(&self, builder: ClientBuilder, url: &Url) -> Result<ClientBuilder, Cause> {
        let proxy = match url.scheme() {
            "http" => &self.http,
            _ => &self.https,
        };
        let Some(proxy) = proxy else {
            return Ok(builder);
        };
        let proxy = parse_proxy(proxy).ok().and_then(|url| Proxy::all(url).ok());
        let proxy = proxy.ok_or_else(|| invalid_proxy(url))?;
        // A proxy outside the network could not reach a private address. Go accepts `*.DOMAIN`, and reqwest does not.
        let private = PRIVATE_NETWORKS.join(",");
        let listed = self.direct.replace("*.", ".");
        let direct = format!("localhost,127.0.0.0/8,::1,{private},{listed}");
        Ok(builder.proxy(proxy.no_proxy(NoProxy::from_string(&direct))))
    }
}

pub(super) fn invalid_proxy(url: &Url) -> Cause {
    let scheme = url.scheme().to_uppercase();
    Cause::Proxy(format!("in {scheme}_PROXY must be http://HOST:PORT"))
}
