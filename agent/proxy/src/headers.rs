//! Header sanitizing: validates `Host`, removes hop-by-hop and forged headers, and sets `X-Forwarded-*`
//! before a request is forwarded to a task.

use std::io::Write as _;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use hyper::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, EXPECT, HOST, HeaderMap, HeaderName,
    HeaderValue, TE, TRANSFER_ENCODING, UPGRADE,
};
use hyper::http::request::Parts;
use hyper::{StatusCode, Uri, Version};

/// The most header lines in an HTTP/1 request or response.
pub(crate) const MAX_HEADERS: usize = 500;
/// The largest HTTP/2 header list. HTTP/2 counts 32 additional bytes for each header and each cookie.
pub(crate) const MAX_HEADER_BYTES: u32 = 128 * 1024;

const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// The headers that only the proxy may set.
const FORWARDED: [&str; 8] = [
    "forwarded",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-port",
    "x-forwarded-proto",
    "x-forwarded-server",
    "x-forwarded-prefix",
    "x-real-ip",
];

/// Returns the request's host name, in lower case and without its port.
pub(crate) fn host(uri: &Uri, headers: &HeaderMap) -> Result<String, (StatusCode, &'static str)> {
    let bad = |why| (StatusCode::BAD_REQUEST, why);
    let mut named = headers.get_all(HOST).iter();
    let header = named.next().map(|host| {
        host.to_str()
            .map_err(|_| bad("the Host header is not ASCII"))
    });
    if named.next().is_some() {
        return Err(bad("the request has more than one Host header"));
    }
    let header = header.transpose()?;
    let authority = uri.authority().map(|authority| authority.as_str());
    if let (Some(one), Some(other)) = (header, authority)
        && !one.eq_ignore_ascii_case(other)
    {
        return Err(bad("the Host header does not match the URL"));
    }
    let host = authority
        .or(header)
        .ok_or_else(|| bad("the request has no Host header"))?;
    let (name, _) = split_port(host);
    let is_ipv6 = |name: &str| name.trim_matches(['[', ']']).parse::<Ipv6Addr>().is_ok();
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    if !name.bytes().all(is_valid) && !is_ipv6(name) {
        return Err(bad("the Host header is not a valid host name"));
    }
    Ok(name.trim_end_matches('.').to_ascii_lowercase())
}

fn split_port(authority: &str) -> (&str, Option<u16>) {
    match authority.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => {
            (name, port.parse().ok())
        }
        _ => (authority, None),
    }
}

/// The elements of a header that is a comma-separated list.
fn tokens<'h>(
    headers: &'h HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'h [u8]> + use<'h> {
    let values = headers.get_all(name).into_iter();
    let tokens = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    tokens.map(<[u8]>::trim_ascii)
}

pub(crate) fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    tokens(headers, name).any(|found| found.eq_ignore_ascii_case(token.as_bytes()))
}

/// hyper decodes only `chunked`. A task would receive a body with another coding without knowing of the coding.
pub(crate) fn has_unknown_transfer_coding(headers: &HeaderMap) -> bool {
    let is_known = |coding: &[u8]| {
        coding.eq_ignore_ascii_case(b"chunked") || coding.eq_ignore_ascii_case(b"identity")
    };
    !tokens(headers, &TRANSFER_ENCODING).all(is_known)
}

/// Returns what follows `prefix` in the content type.
fn content_type_after<'h>(headers: &'h HeaderMap, prefix: &str) -> Option<&'h [u8]> {
    let (start, rest) = headers
        .get(CONTENT_TYPE)?
        .as_bytes()
        .split_at_checked(prefix.len())?;
    start
        .eq_ignore_ascii_case(prefix.as_bytes())
        .then_some(rest)
}

/// Whether a message is gRPC. gRPC-Web is not: it is ordinary HTTP.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    matches!(
        content_type_after(headers, "application/grpc"),
        Some([] | [b'+' | b';', ..])
    )
}

/// Whether a response is an event stream or a gRPC stream, which may be idle for hours.
pub(crate) fn is_stream(headers: &HeaderMap) -> bool {
    let mut types = ["text/event-stream", "application/grpc"].into_iter();
    types.any(|prefix| content_type_after(headers, prefix).is_some())
}

/// Removes the headers that apply to one connection, including those that `Connection` names (RFC 9110, 7.6.1).
pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let is_option = |token: &&[u8]| token.eq_ignore_ascii_case(b"keep-alive");
    let named = tokens(headers, &CONNECTION).filter(|token| !is_option(token));
    let named: Vec<HeaderName> = named
        .filter_map(|name| HeaderName::from_bytes(name).ok())
        .collect();
    for name in named {
        headers.remove(name);
    }
    remove_all(headers, |name| {
        matches!(
            name,
            "connection"
                | "keep-alive"
                | "proxy-authenticate"
                | "proxy-connection"
                | "te"
                | "transfer-encoding"
                | "upgrade"
        )
    });
}

/// Replaces a repeated `Content-Length` with one value, because clients reject the repetition (RFC 9110, 8.6).
pub(crate) fn merge_content_lengths(headers: &mut HeaderMap) {
    let mut lengths = tokens(headers, &CONTENT_LENGTH);
    let (Some(first), Some(second)) = (lengths.next(), lengths.next()) else {
        return;
    };
    let is_consistent = first == second && lengths.all(|length| length == first);
    drop(lengths);
    match HeaderValue::from_bytes(first) {
        Ok(length) if is_consistent => headers.insert(CONTENT_LENGTH, length),
        _ => headers.remove(CONTENT_LENGTH),
    };
}

/// Removes the headers that only the proxy may set. Many frameworks treat `X_Real_Ip` and `X.Real.Ip` as `X-Real-Ip`.
pub(crate) fn remove_forged(headers: &mut HeaderMap) {
    let is_same = |(found, known): (u8, u8)| {
        found == known || known == b'-' && !found.is_ascii_alphanumeric()
    };
    remove_all(headers, |name| {
        let mut candidates = FORWARDED.iter().filter(|known| known.len() == name.len());
        candidates.any(|known| name.bytes().zip(known.bytes()).all(is_same))
    });
}

/// A scan of the names is faster than a lookup of each unwanted one, and few names match.
fn remove_all(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    while let Some(name) = headers
        .keys()
        .find(|name| is_unwanted(name.as_str()))
        .cloned()
    {
        headers.remove(name);
    }
}

/// The protocol that the client wants to switch to, such as WebSocket. An upgrade to h2c is ignored, because the
/// client could then send requests to the task that bypass the proxy's access rules.
fn requested_upgrade(parts: &Parts) -> Option<HeaderValue> {
    let protocol = parts.headers.get(UPGRADE)?;
    let is_http = |token: &[u8]| {
        let start = token.get(..2).unwrap_or_default();
        start.eq_ignore_ascii_case(b"h2") || token.to_ascii_lowercase().starts_with(b"http/")
    };
    let is_valid = parts.version == Version::HTTP_11
        && has_token(&parts.headers, &CONNECTION, "upgrade")
        && !tokens(&parts.headers, &UPGRADE).any(is_http);
    is_valid.then(|| protocol.clone())
}

/// Prepares a client's request for a task. `host` is the result of [`host`].
pub(crate) fn for_task(parts: &mut Parts, host: &str, client: IpAddr) {
    let upgrade = requested_upgrade(parts);
    let authority = match parts.uri.authority() {
        Some(authority) => HeaderValue::from_str(authority.as_str()).ok(),
        None => parts.headers.get(HOST).cloned(),
    };
    if parts.uri.authority().is_some() {
        let path = parts.uri.path_and_query().cloned();
        parts.uri = path.map_or_else(|| Uri::from_static("/"), Uri::from);
    }
    let headers = &mut parts.headers;
    let accepts_trailers = has_token(headers, &TE, "trailers");
    remove_hop_by_hop(headers);
    remove_forged(headers);
    join_cookies(headers);
    // RFC 9110, 10.1.1.
    if parts.version == Version::HTTP_10 {
        headers.remove(EXPECT);
    }
    if accepts_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    if let Some(protocol) = upgrade {
        set_upgrade(headers, protocol);
    }
    if let Some(authority) = authority {
        set_forwarded(headers, authority, host, client);
    }
}

pub(crate) fn set_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, protocol);
}

fn set_forwarded(headers: &mut HeaderMap, authority: HeaderValue, host: &str, client: IpAddr) {
    let port = authority
        .to_str()
        .ok()
        .and_then(|authority| split_port(authority).1);
    let port = port.map_or(HeaderValue::from_static("443"), HeaderValue::from);
    let name = if authority == host {
        Ok(authority.clone())
    } else {
        HeaderValue::from_str(host)
    };
    headers.insert(HOST, authority);
    if let Some(client) = address_value(client) {
        headers.insert(X_FORWARDED_FOR, client.clone());
        headers.insert(X_REAL_IP, client);
    }
    if let Ok(name) = name {
        headers.insert(X_FORWARDED_HOST, name);
    }
    headers.insert(X_FORWARDED_PORT, port);
    headers.insert(X_FORWARDED_PROTO, HeaderValue::from_static("https"));
}

fn address_value(address: IpAddr) -> Option<HeaderValue> {
    let mut text = std::io::Cursor::new([0; 64]);
    write!(text, "{address}").ok()?;
    let length = usize::try_from(text.position()).ok()?;
    HeaderValue::from_bytes(&text.get_ref()[..length]).ok()
}

/// HTTP/2 may split cookies into several headers, but HTTP/1.1 allows only one (RFC 9113, 8.2.3).
fn join_cookies(headers: &mut HeaderMap) {
    if headers.get_all(COOKIE).iter().nth(1).is_none() {
        return;
    }
    let all: Vec<&[u8]> = headers
        .get_all(COOKIE)
        .iter()
        .map(HeaderValue::as_bytes)
        .collect();
    if let Ok(joined) = HeaderValue::from_bytes(&all.join(&b"; "[..])) {
        headers.insert(COOKIE, joined);
    }
}

/// Returns the client's address: the one that a trusted load balancer reports, or else the peer's.
pub(crate) fn client(
    headers: &HeaderMap,
    peer: IpAddr,
    is_trusted: impl Fn(IpAddr) -> bool,
) -> IpAddr {
    if !is_trusted(peer) {
        return peer;
    }
    let mut client = peer;
    let values = headers.get_all(X_FORWARDED_FOR).iter();
    let addresses = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    // Each proxy appends the address of its own peer, so the list is read from the right.
    for address in addresses.rev() {
        let address = str::from_utf8(address).unwrap_or_default();
        let address = address.trim();
        // Some load balancers append the client's port.
        let with_port = || address.parse().map(|address: SocketAddr| address.ip());
        match address.parse::<IpAddr>().or_else(|_| with_port()) {
            Ok(address) if is_trusted(client) => client = address.to_canonical(),
            _ => break,
        }
    }
    client
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::Request;

    fn parts(uri: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = Request::builder().uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn a_request_is_for_one_host() {
        for (uri, headers, found) in [
            (
                "/",
                &[("host", "Shop.Example.com:443")][..],
                Some("shop.example.com"),
            ),
            ("https://a.com/x", &[], Some("a.com")),
            ("https://a.com/x", &[("host", "a.com")], Some("a.com")),
            ("https://a.com/x", &[("host", "b.com")], None),
            ("/", &[("host", "a.com"), ("host", "b.com")], None),
            ("/", &[], None),
            ("/", &[("host", "b.com/x.a.com")], None),
            ("/", &[("host", "user@x.a.com")], None),
            ("/", &[("host", "[::1]:443")], Some("[::1]")),
        ] {
            let parts = parts(uri, headers);
            let host = host(&parts.uri, &parts.headers).ok();
            assert_eq!(host.as_deref(), found, "{uri} {headers:?}");
        }
    }

    #[test]
    fn a_task_gets_no_forged_headers_and_none_that_were_for_the_connection() {
        let mut parts = parts(
            "https://a.com:443/x?y",
            &[
                ("connection", "close, x-secret"),
                ("x-secret", "1"),
                ("x-forwarded-for", "1.1.1.1"),
                ("forwarded", "for=1.1.1.1"),
                ("x-real-ip", "1.1.1.1"),
                ("x_forwarded_for", "1.1.1.1"),
                ("transfer-encoding", "chunked"),
                ("cookie", "a=1"),
                ("cookie", "b=2"),
                ("accept", "*/*"),
                ("te", "gzip, Trailers"),
            ],
        );
        for_task(&mut parts, "a.com", [10, 0, 0, 9].into());
        let mut left: Vec<String> = parts
            .headers
            .iter()
            .map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()))
            .collect();
        left.sort();
        let wanted = [
            "accept: */*",
            "cookie: a=1; b=2",
            "host: a.com:443",
            "te: trailers",
            "x-forwarded-for: 10.0.0.9",
            "x-forwarded-host: a.com",
            "x-forwarded-port: 443",
            "x-forwarded-proto: https",
            "x-real-ip: 10.0.0.9",
        ];
        assert_eq!(left, wanted);
        assert_eq!(parts.uri, "/x?y");
    }

    #[test]
    fn an_upgrade_cannot_open_an_http_tunnel_to_the_task() {
        for (protocol, passes) in [
            ("websocket", true),
            ("tcp", true),
            ("h2c", false),
            ("x, H2C", false),
            ("HTTP/2.0", false),
        ] {
            let mut parts = parts(
                "https://a.com/",
                &[("connection", "keep-alive, Upgrade"), ("upgrade", protocol)],
            );
            for_task(&mut parts, "a.com", [10, 0, 0, 9].into());
            assert_eq!(parts.headers.contains_key(UPGRADE), passes, "{protocol}");
        }
    }

    #[test]
    fn only_trusted_balancers_can_name_the_client() {
        let address = |last: u8| IpAddr::from([10, 0, 0, last]);
        let headers = parts(
            "/",
            &[
                ("x-forwarded-for", "6.6.6.6, 10.0.0.7"),
                ("x-forwarded-for", "10.0.0.2:41234"),
            ],
        )
        .headers;
        for (trusted, found) in [
            (&[][..], address(1)),
            (&[1], address(2)),
            (&[1, 2], address(7)),
            (&[1, 2, 7], IpAddr::from([6, 6, 6, 6])),
        ] {
            let is_trusted =
                |candidate: IpAddr| trusted.iter().any(|last| candidate == address(*last));
            assert_eq!(
                client(&headers, address(1), is_trusted),
                found,
                "{trusted:?}"
            );
        }
    }
}
