//! Detects that a load balancer has terminated TLS for a request that arrives on port 80.

use std::net::{IpAddr, SocketAddr};

use hyper::HeaderMap;
use hyper::header::HeaderValue;

use crate::headers::client;

/// Whether the headers state that the client used HTTPS. The caller must trust the peer that sent them.
///
/// A load balancer appends to a list, and passes on the headers that it does not know. So only the last value of
/// each header counts, and the headers must agree: a client cannot outvote the load balancer with another header.
pub(crate) fn is_https(headers: &HeaderMap) -> bool {
    let forwarded = forwarded_parameter(headers, "proto");
    // Traefik sends `wss` for a WebSocket.
    let is_secure = |scheme: &str| {
        ["https", "wss"]
            .iter()
            .any(|candidate| candidate.eq_ignore_ascii_case(scheme))
    };
    match (last(headers, "x-forwarded-proto"), forwarded) {
        (None, None) => last(headers, "cf-visitor") == Some(r#"{"scheme":"https"}"#),
        (one, other) => one.into_iter().chain(other).all(is_secure),
    }
}

/// Makes `X-Forwarded-For` name the client of a load balancer that sends `Forwarded` (RFC 7239). Returns `false`
/// if the two headers name different clients: the client has then sent one of them, and it is unknown which.
pub(crate) fn adopt_client(
    headers: &mut HeaderMap,
    peer: IpAddr,
    is_trusted: impl Fn(IpAddr) -> bool,
) -> bool {
    let node = forwarded_parameter(headers, "proto").and(forwarded_parameter(headers, "for"));
    let address = node.and_then(|node| {
        let with_port = || node.parse::<SocketAddr>().map(|address| address.ip());
        node.trim_matches(['[', ']'])
            .parse::<IpAddr>()
            .or_else(|_| with_port())
            .ok()
    });
    let Some(address) = address.map(|address| address.to_canonical()) else {
        return true;
    };
    if let Ok(value) = HeaderValue::from_str(&address.to_string()) {
        headers.entry("x-forwarded-for").or_insert(value);
    }
    is_trusted(address) || client(headers, peer, is_trusted) == address
}

/// A parameter of the last element of `Forwarded`.
fn forwarded_parameter<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let mut pairs = last(headers, "forwarded")?
        .split(';')
        .filter_map(|pair| pair.split_once('='));
    let (_, value) = pairs.find(|(found, _)| found.trim().eq_ignore_ascii_case(name))?;
    Some(value.trim().trim_matches('"'))
}

/// The last element of a list header. The bytes before it may come from the client, and need not be text.
fn last<'h>(headers: &'h HeaderMap, name: &'static str) -> Option<&'h str> {
    let value = headers.get_all(name).iter().next_back()?;
    let element = value.as_bytes().rsplit(|byte| *byte == b',').next()?;
    Some(str::from_utf8(element).unwrap_or_default().trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_load_balancers_own_value_counts() {
        for (lines, expected) in [
            ("", false),
            ("x-forwarded-proto: https", true),
            ("x-forwarded-proto: HTTPS", true),
            ("x-forwarded-proto: wss", true),
            ("x-forwarded-proto: http", false),
            ("x-forwarded-proto: http, https", true),
            ("x-forwarded-proto: https, http", false),
            ("x-forwarded-proto: https\nx-forwarded-proto: http", false),
            ("forwarded: for=\"[::1]:1\";Proto=\"https\"", true),
            ("forwarded: proto=https, for=192.0.2.1;proto=http", false),
            ("forwarded: proto=https, for=192.0.2.1", false),
            ("forwarded: for=192.0.2.1\nx-forwarded-proto: https", true),
            ("forwarded: proto=https\nx-forwarded-proto: http", false),
            (
                "forwarded: for=ü, proto=http\nx-forwarded-proto: https",
                false,
            ),
            ("cf-visitor: {\"scheme\":\"https\"}", true),
            ("cf-visitor: {\"scheme\":\"http\"}", false),
            (
                "cf-visitor: {\"scheme\":\"https\"}\nx-forwarded-proto: http",
                false,
            ),
        ] {
            let mut headers = HeaderMap::new();
            for (name, value) in lines.lines().filter_map(|line| line.split_once(": ")) {
                headers.append(name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
            }
            assert_eq!(is_https(&headers), expected, "{lines}");
        }
    }
}
