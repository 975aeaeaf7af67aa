//! Escaping and unescaping of URLs (RFC 3986).

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// Everything but the unreserved characters.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');

/// Escapes a path: every character except the unreserved ones and `/`.
pub fn escape_path(text: &str) -> String {
    utf8_percent_encode(text, RESERVED_IN_PATH).to_string()
}

/// Escapes a path segment or a query value, including any `/`.
pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Decodes the escapes. Returns `None` if a `%` is not followed by two hexadecimal digits.
pub fn unescape(text: &str) -> Option<Vec<u8>> {
    let plain = Cow::from(percent_decode_str(text)).into_owned();
    // Each valid escape shortens the text by two bytes.
    (plain.len() + 2 * text.matches('%').count() == text.len()).then_some(plain)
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
    fn broken_escapes_are_refused() {
        assert_eq!(unescape("a%2Fb+%25").unwrap(), b"a/b+%");
        for broken in ["%", "%1", "%zz", "%+1"] {
            assert_eq!(unescape(broken), None);
        }
    }
}
