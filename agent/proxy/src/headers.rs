//! Header sanitizing: validates `Host`, removes hop-by-hop and forged headers, and sets `X-Forwarded-*`
//! before a request is forwarded to a task.

use std::net::{IpAddr, SocketAddr};

use hyper::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, EXPECT, HOST, HeaderMap, HeaderName, HeaderValue, TE,
    TRAILER, TRANSFER_ENCODING, UPGRADE,
};
use hyper::http::request::Parts;
use hyper::{StatusCode, Uri, Version};

const HOP_BY_HOP: [HeaderName; 5] = [CONNECTION, TE, TRAILER, TRANSFER_ENCODING, UPGRADE];
const OLD_HOP_BY_HOP: [&str; 3] = ["keep-alive", "proxy-connection", "proxy-authenticate"];
/// Only the entry says who the client is.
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

/// The host that a request is for, in lower case and without its port.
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
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    Ok(name.trim_end_matches('.').to_ascii_lowercase())
}

/// Headers that are about one connection, also those that `Connection` names (RFC 9110, 7.6.1).
pub(crate) fn hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<HeaderName> = headers
        .get_all(CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .filter_map(|name| name.trim().parse().ok())
        .collect();
    for name in named.iter().chain(&HOP_BY_HOP) {
        headers.remove(name);
    }
    for name in OLD_HOP_BY_HOP {
        headers.remove(name);
    }
}

/// The protocol that the client wants to change to, as for a WebSocket.
pub(crate) fn upgrade(parts: &Parts) -> Option<HeaderValue> {
    let asks = parts.headers.get_all(CONNECTION).iter();
    let mut asks = asks
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    let is_asked = asks.any(|word| word.trim().eq_ignore_ascii_case("upgrade"));
    let wanted = parts.headers.get(UPGRADE).filter(|_| is_asked)?;
    (parts.version == Version::HTTP_11).then(|| wanted.clone())
}

/// Makes the request one for a task, which speaks HTTP/1.1.
pub(crate) fn for_task(
    parts: &mut Parts,
    host: &str,
    client: &str,
    length: Option<u64>,
    upgrade: Option<&HeaderValue>,
) {
    let name = HeaderValue::from_str(host).ok();
    let whole = parts
        .uri
        .authority()
        .map(|authority| authority.as_str().to_owned());
    let path = parts.uri.path_and_query().cloned();
    parts.uri = path.map_or_else(|| Uri::from_static("/"), Uri::from);
    parts.version = Version::HTTP_11;
    let headers = &mut parts.headers;
    hop_by_hop(headers);
    headers.remove(EXPECT);
    // hyper has decided where the body ends. If the client's own word went with it, a task could see another
    // end, and a request that is hidden behind it.
    let said = headers.remove(CONTENT_LENGTH);
    if let Some(length) = length.filter(|length| *length > 0 || said.is_some()) {
        headers.insert(CONTENT_LENGTH, length.into());
    }
    // For many programs `X_Real_Ip` is the same header.
    let forged = headers.keys().filter(|name| {
        let name = name.as_str();
        let is = |known: &&str| {
            let same = |(one, other)| one == other || one == b'_' && other == b'-';
            name.len() == known.len() && name.bytes().zip(known.bytes()).all(same)
        };
        FORWARDED.iter().any(is)
    });
    for name in forged.cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
    one_cookie(headers);
    if let Some(whole) = whole.and_then(|whole| HeaderValue::from_str(&whole).ok()) {
        headers.insert(HOST, whole);
    }
    if let Ok(client) = HeaderValue::from_str(client) {
        headers.insert("x-forwarded-for", client);
    }
    headers.insert("x-forwarded-proto", HeaderValue::from_static("https"));
    if let Some(name) = name {
        headers.insert("x-forwarded-host", name);
    }
    if let Some(to) = upgrade {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, to.clone());
    }
}

/// HTTP/2 may split cookies into several headers, which HTTP/1.1 doesn't know (RFC 9113, 8.2.3).
fn one_cookie(headers: &mut HeaderMap) {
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

/// The client's address: what a trusted balancer says, else the peer's.
pub(crate) fn client(
    headers: &HeaderMap,
    peer: IpAddr,
    is_trusted: impl Fn(IpAddr) -> bool,
) -> IpAddr {
    let mut client = peer;
    let said = headers.get_all("x-forwarded-for").iter();
    let said: Vec<&str> = said.filter_map(|value| value.to_str().ok()).collect();
    let said = said.join(",");
    // From the right: each was added by the one behind it.
    for address in said.rsplit(',') {
        let address = address.trim();
        // Some balancers add the port.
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
            ],
        );
        for_task(&mut parts, "a.com", "10.0.0.9", Some(0), None);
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
            "x-forwarded-for: 10.0.0.9",
            "x-forwarded-host: a.com",
            "x-forwarded-proto: https",
        ];
        assert_eq!(left, wanted);
        assert_eq!(parts.uri, "/x?y");
    }

    #[test]
    fn a_task_gets_no_length_that_only_the_client_claims() {
        let mut parts = parts("https://a.com/", &[("content-length", "4")]);
        for_task(&mut parts, "a.com", "10.0.0.9", None, None);
        assert!(!parts.headers.contains_key(CONTENT_LENGTH));
        for_task(&mut parts, "a.com", "10.0.0.9", Some(7), None);
        assert_eq!(parts.headers[CONTENT_LENGTH], "7");
    }

    #[test]
    fn only_trusted_balancers_say_who_the_client_is() {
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
            let is_trusted = |one: IpAddr| trusted.iter().any(|last| one == address(*last));
            assert_eq!(
                client(&headers, address(1), is_trusted),
                found,
                "{trusted:?}"
            );
        }
    }
}
