//! Request paths: normalizes them for routing, and strips the prefix of a site with `swarmer.strip-prefix`.

use std::borrow::Cow;

use hyper::Uri;
use hyper::header::{HeaderName, HeaderValue};
use hyper::http::request::Parts;

use swarmer_runtime::http_client::unescape;

const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

/// Returns the path as most applications interpret it. They take `/%61dmin`, `//admin` and `/admin;x` for
/// `/admin`, which may belong to another service with stricter access rules.
/// The error is the text of a 400 response.
pub(crate) fn normalize(path: &str) -> Result<Cow<'_, str>, &'static str> {
    let is_special = |pair: &[u8]| matches!(pair, b"//" | b"/." | [_, b'%' | b'\\' | b';']);
    if path.starts_with('/') && !path.as_bytes().windows(2).any(is_special) {
        return Ok(Cow::Borrowed(path));
    }
    let decoded =
        unescape(path).ok_or("a % in the path must be followed by two hexadecimal digits")?;
    let decoded = String::from_utf8_lossy(&decoded);
    // Servlet containers ignore the parameters after a semicolon, so `..;` is a dot segment for them.
    let segments = decoded
        .split(['/', '\\'])
        .filter_map(|part| part.split(';').next());
    let segments: Vec<&str> = segments.filter(|part| !part.is_empty()).collect();
    if segments.iter().any(|part| matches!(*part, "." | "..")) {
        Err("the path must not contain . or .. segments")
    } else {
        Ok(Cow::Owned(format!("/{}", segments.join("/"))))
    }
}

/// Removes `prefix` from the path, and names it in `X-Forwarded-Prefix`. The rest of the URL keeps its spelling.
///
/// Returns `None` if the prefix is spelled in an unusual way. Stripping would turn `//api/admin` into a plain
/// `/admin`, although the rules of an authentication service for `/api/admin` may not have matched it.
pub(crate) fn strip_prefix(parts: &mut Parts, prefix: &str) -> Option<()> {
    let path = parts.uri.path();
    let end = path.match_indices('/').nth(prefix.matches('/').count());
    let (start, rest) = path.split_at(end.map_or(path.len(), |(at, _)| at));
    // Clients must escape the characters that are not ASCII.
    if start != prefix && (prefix.is_ascii() || unescape(start)? != prefix.as_bytes()) {
        return None;
    }
    let rest = if rest.is_empty() { "/" } else { rest };
    let target = match parts.uri.query() {
        Some(query) => format!("{rest}?{query}"),
        None => rest.to_owned(),
    };
    let start = HeaderValue::from_str(start).ok()?;
    parts.headers.insert(FORWARDED_PREFIX, start);
    parts.uri = Uri::try_from(target).ok()?;
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_other_spelling_of_a_path_bypasses_its_access_rules() {
        for (path, normalized) in [
            ("/", Some("/")),
            ("/admin/", Some("/admin/")),
            ("/%61dmin/x", Some("/admin/x")),
            ("//admin", Some("/admin")),
            ("/\\admin", Some("/admin")),
            ("/x%2Fy", Some("/x/y")),
            ("/.well-known/matrix", Some("/.well-known/matrix")),
            ("/x/../admin", None),
            ("/x/%2e%2E/admin", None),
            ("/public/..;/admin", None),
            ("/admin;x/y", Some("/admin/y")),
            ("/100%", None),
            ("/v1..2", Some("/v1..2")),
        ] {
            assert_eq!(normalize(path).ok().as_deref(), normalized, "{path}");
        }
    }

    #[test]
    fn only_a_plainly_spelled_prefix_is_removed() {
        for (prefix, target, stripped) in [
            ("/api", "/api", Some("/")),
            ("/api", "/api?x=/api", Some("/?x=/api")),
            ("/api", "/api/", Some("/")),
            ("/api", "/api/api/a%2Fb//c/?", Some("/api/a%2Fb//c/?")),
            ("/a/b", "/a/b/c", Some("/c")),
            ("/ä", "/%C3%A4/c", Some("/c")),
            ("/api", "//api/admin", None),
            ("/api", "/%61pi/admin", None),
            ("/api", "/api%2fadmin", None),
        ] {
            let request = hyper::Request::get(target).body(()).unwrap();
            let (mut parts, ()) = request.into_parts();
            let found = strip_prefix(&mut parts, prefix).map(|()| parts.uri.to_string());
            assert_eq!(found.as_deref(), stripped, "{target}");
        }
    }
}
