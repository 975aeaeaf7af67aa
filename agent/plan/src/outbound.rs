//! Outgoing connections in a network with an HTTP proxy or its own CA: which errors those cause, and what Docker
//! sends to its proxy.

use std::net::IpAddr;

use serde_json::Value;
use swarmer_core::model::url::split_port;
use swarmer_core::model::{REGISTRY_SERVICE, is_public};

use crate::spec::views::InfoView;

pub const CA_ADVICE: &str =
    "If the certificate is from your own CA, add that CA to `ca_certificates` in the site settings";
pub const PROXY_LOGIN_ADVICE: &str =
    "The HTTP proxy requires a valid user and password: correct `proxy` in the site settings";
const PROXY_ADVICE: &str = "No HTTP proxy is set on the node: if your network requires one, add `proxy` to the site settings";

/// How Go reports a failed lookup or connection.
const NO_CONNECTION: [&str; 8] = [
    "no such host",
    "server misbehaving",
    "network is unreachable",
    "no route to host",
    "connection refused",
    "i/o timeout",
    "while waiting for connection",
    "timeout exceeded while awaiting headers",
];

/// A reason for a failed request that the site settings may remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    UnknownIssuer,
    /// The proxy has answered with 407.
    ProxyLogin,
    NoConnection,
}

impl Obstacle {
    /// Recognizes the errors of Docker, restic and rustls.
    pub fn find(error: &str) -> Option<Self> {
        let error = error.to_ascii_lowercase();
        let has = |signs: &[&str]| signs.iter().any(|sign| error.contains(sign));
        // Go names the address that it has dialled. A proxy is not the way to a private one.
        let dialled = error.split_once("dial tcp ").map(|(_, rest)| rest);
        let dialled = dialled.and_then(|rest| rest.split_once(": "));
        if has(&["signed by unknown authority", "unknownissuer"]) {
            Some(Self::UnknownIssuer)
        } else if has(&["proxy authentication required"]) {
            Some(Self::ProxyLogin)
        } else {
            let is_inside = dialled.is_some_and(|(address, _)| !is_outside(address));
            (has(&NO_CONNECTION) && !is_inside).then_some(Self::NoConnection)
        }
    }

    /// The remedy for a request to `server`, which is `HOST` or `HOST:PORT`, from a program that may have a proxy.
    pub fn advice(self, server: &str, has_proxy: bool) -> Option<&'static str> {
        match self {
            _ if server.starts_with(&format!("{REGISTRY_SERVICE}.service.")) => None,
            Self::UnknownIssuer => Some(CA_ADVICE),
            Self::ProxyLogin => Some(PROXY_LOGIN_ADVICE),
            Self::NoConnection => (!has_proxy && is_outside(server)).then_some(PROXY_ADVICE),
        }
    }
}

/// Appends the advice, if there is any, to an error.
pub fn advised(error: &str, advice: Option<&str>) -> String {
    match advice {
        Some(advice) => format!("{}. {advice}", error.trim_end_matches('.')),
        None => error.to_owned(),
    }
}

/// Whether `server` may be on the Internet.
fn is_outside(server: &str) -> bool {
    let (host, _) = split_port(server);
    host.parse::<IpAddr>().map_or(host.contains('.'), is_public)
}

/// Whether the engine with this `/info` has a proxy for registries. The proxy's URL may contain a password.
pub fn engine_has_proxy(info: &Value) -> bool {
    !InfoView(info).https_proxy().is_empty()
}

/// Whether the engine with this `/info` sends its requests for `registry`, which is `NAME:PORT`, to a proxy. These
/// are the rules of Go's `httpproxy`. Unlike curl's, they have ports and `*.`, and a network never matches a name.
pub fn engine_proxies(info: &Value, registry: &str) -> bool {
    let registry = registry.to_ascii_lowercase();
    let (name, port) = split_port(&registry);
    let is_excluded = |entry: &str| {
        let (domain, only_port) = split_port(entry);
        let domain = match domain.strip_prefix('*') {
            Some(suffix) if suffix.starts_with('.') => suffix,
            _ => domain,
        };
        let matches = if domain.starts_with('.') {
            name.ends_with(domain)
        } else {
            name == domain || name.ends_with(&format!(".{domain}"))
        };
        entry == "*" || (matches && [None, port].contains(&only_port))
    };
    let exceptions = InfoView(info).no_proxy().to_ascii_lowercase();
    engine_has_proxy(info) && !exceptions.split(',').map(str::trim).any(is_excluded)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_error_names_the_setting_that_may_be_missing() {
        let lookup = "dial tcp: lookup s3.example.net on 10.0.0.1:53: no such host";
        let issuer = "x509: certificate signed by unknown authority";
        let login = r#"Get "https://r.test/v2/": Proxy Authentication Required"#;
        let ca = Some("`ca_certificates`");
        let proxy = Some("add `proxy`");
        #[rustfmt::skip]
        let cases = [
            (lookup, "s3.example.net:9000", false, proxy),
            (lookup, "s3.example.net:9000", true, None),
            (lookup, "nas", false, None),
            (lookup, "registry.service.prod.shop:5000", false, None),
            ("dial tcp 203.0.113.9:443: i/o timeout", "docker.io", false, proxy),
            ("dial tcp [2001:db8::1]:443: connect: network is unreachable", "docker.io", false, proxy),
            ("dial tcp 10.0.0.9:443: connect: connection refused", "nas.example.net", false, None),
            ("Connection refused (os error 111)", "127.0.0.1:80", false, None),
            ("Connection refused (os error 111)", "[fd00::1]", false, None),
            (issuer, "10.0.0.9", true, ca),
            (issuer, "registry.service.prod.shop:5000", true, None),
            ("invalid peer certificate: UnknownIssuer", "hooks.example.net:443", false, ca),
            (login, "r.test", true, Some("user and password")),
            ("unauthorized: authentication required", "r.test", true, None),
        ];
        for (error, server, has_proxy, expected) in cases {
            let advice = Obstacle::find(error).and_then(|found| found.advice(server, has_proxy));
            let is_right = match (advice, expected) {
                (Some(advice), Some(part)) => advice.contains(part),
                _ => advice == expected,
            };
            assert!(is_right, "{error} for {server}: {advice:?}");
        }
    }

    #[test]
    fn the_registry_bypasses_dockers_proxy_only_by_its_name() {
        let registry = "registry.service.prod.shop:5000";
        for (exceptions, is_proxied) in [
            ("", true),
            ("localhost,127.0.0.1,10.0.0.0/8,::1", true),
            ("localhost, .SHOP", false),
            ("shop", false),
            ("hop", true),
            ("*.prod.shop", false),
            ("*shop", true),
            ("registry.service.*", true),
            ("registry.service.prod.shop", false),
            (".registry.service.prod.shop", true),
            ("registry.service.prod.shop:5000", false),
            (".shop:443", true),
            ("localhost .shop", true),
            ("localhost,*", false),
        ] {
            let info = json!({ "HttpsProxy": "http://proxy:3128", "NoProxy": exceptions });
            assert_eq!(engine_proxies(&info, registry), is_proxied, "{exceptions}");
        }
        let only_http = json!({ "HttpProxy": "http://proxy:3128" });
        assert!(!engine_proxies(&only_http, registry));
    }
}
