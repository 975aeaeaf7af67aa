//! Escaping, unescaping and resolving of URLs (RFC 3986).

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// Everything but the unreserved characters.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');

/// Escapes a path: every character except the unreserved ones and `/`.
#[must_use]
pub fn escape_path(text: &str) -> String {
    utf8_percent_encode(text, RESERVED_IN_PATH).to_string()
}

/// Escapes a path segment or a query value, including any `/`.
#[must_use]
pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Decodes the escapes. Returns `None` if a `%` is not followed by two hexadecimal digits.
#[must_use]
pub fn unescape(text: &str) -> Option<Vec<u8>> {
    let plain = Cow::from(percent_decode_str(text)).into_owned();
    // Each valid escape shortens the text by two bytes.
    (plain.len() + 2 * text.matches('%').count() == text.len()).then_some(plain)
}

/// Converts the `user:password` of a URL into the value of an `Authorization` header.
pub(super) fn basic_credentials(user: &str) -> HeaderValue {
    let user: Vec<u8> = percent_decode_str(user).collect();
    let text = format!("Basic {}", STANDARD.encode(user));
    let value = HeaderValue::try_from(text);
    let mut value = value.unwrap_or_else(|_| HeaderValue::from_static(""));
    value.set_sensitive(true);
    value
}

/// The URL without the user and password that may be in it.
#[must_use]
pub fn without_password(url: &str) -> String {
    match url.split_once("://") {
        Some((scheme, rest)) => {
            let (authority, path) = rest.find('/').map_or((rest, ""), |at| rest.split_at(at));
            let host = authority.rsplit('@').next().unwrap_or(authority);
            format!("{scheme}://{host}{path}")
        }
        None => url.to_owned(),
    }
}

/// Resolves a `Location` header against `base` (RFC 3986 section 5.2, without dot segments).
pub(super) fn resolve(base: &str, to: &str) -> String {
    if to.contains("://") {
        return to.to_owned();
    }
    let (scheme, rest) = base.split_once("://").unwrap_or(("http", base));
    if let Some(rest) = to.strip_prefix("//") {
        return format!("{scheme}://{rest}");
    }
    let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
    if to.starts_with('/') {
        return format!("{scheme}://{authority}{to}");
    }
    let path = path.split(['?', '#']).next().unwrap_or_default();
    let directory = path.rfind('/').map_or("/", |at| &path[..=at]);
    format!("{scheme}://{authority}{directory}{to}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_characters_are_escaped() {
        assert_eq!(escape_path("a/b c?d=é&+"), "a/b%20c%3Fd%3D%C3%A9%26%2B");
        assert_eq!(escape("a/b~"), "a%2Fb~");
    }

    #[test]
    fn redirects_resolve_and_passwords_are_not_shown() {
        let base = "https://u:p@h:1/a/b?c";
        assert_eq!(resolve(base, "http://x/y"), "http://x/y");
        assert_eq!(resolve(base, "//x/y"), "https://x/y");
        assert_eq!(resolve("http://h/a/b?c", "/y"), "http://h/y");
        assert_eq!(resolve("http://h/a/b?c", "y"), "http://h/a/y");
        assert_eq!(resolve("http://h", "y"), "http://h/y");
        assert_eq!(without_password(base), "https://h:1/a/b?c");
    }

    #[test]
    fn credentials_are_unescaped() {
        assert_eq!(basic_credentials("u:p%40%"), "Basic dTpwQCU=");
        assert_eq!(unescape("a%2Fb+%25").unwrap(), b"a/b+%");
        for broken in ["%", "%1", "%zz", "%+1"] {
            assert_eq!(unescape(broken), None);
        }
    }
}
