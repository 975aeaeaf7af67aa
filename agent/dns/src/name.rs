//! A domain name in wire format.

use std::fmt;

/// Longest name on the wire, in bytes, with the root's zero (RFC 1035 section 3.1).
const MAX_NAME: usize = 255;
const MAX_LABEL: usize = 63;

/// An uncompressed domain name in wire format, with the root's zero.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct WireName(Vec<u8>);

impl WireName {
    /// Joins `labels`, leftmost first. Returns `None` if a label is empty or too long, or if the name is too long.
    pub(super) fn of<'l>(labels: impl IntoIterator<Item = &'l [u8]>) -> Option<Self> {
        let mut bytes = Vec::with_capacity(48);
        for label in labels {
            let length = u8::try_from(label.len()).ok()?;
            if label.is_empty() || label.len() > MAX_LABEL {
                return None;
            }
            bytes.push(length);
            bytes.extend_from_slice(label);
        }
        bytes.push(0);
        (bytes.len() <= MAX_NAME).then_some(Self(bytes))
    }

    /// Reads a name in text form, with or without the last dot.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let text = text.trim_suffix('.');
        Self::of(text.split('.').map(str::as_bytes))
    }

    /// The name `text` below `parent`.
    pub(super) fn under(text: &str, parent: &Self) -> Option<Self> {
        Self::of(text.split('.').map(str::as_bytes).chain(parent.labels()))
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The labels, leftmost first, without the root.
    pub(super) fn labels(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || {
            let (length, after) = rest.split_first()?;
            let (label, after) = after.split_at_checked(usize::from(*length))?;
            rest = after;
            (!label.is_empty()).then_some(label)
        })
    }

    /// Compares without case, as DNS does.
    pub(super) fn same(&self, labels: &[&[u8]]) -> bool {
        self.labels().count() == labels.len()
            && self
                .labels()
                .zip(labels)
                .all(|(left, other)| left.eq_ignore_ascii_case(other))
    }
}

impl fmt::Display for WireName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for label in self.labels() {
            write!(f, "{}.", String::from_utf8_lossy(label))?;
        }
        Ok(())
    }
}

impl fmt::Debug for WireName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_parsed_and_printed() {
        let zone = WireName::parse("dev.vagrant").unwrap();
        assert_eq!(zone.as_bytes(), b"\x03dev\x07vagrant\x00");
        let node = WireName::under("a.b", &zone).unwrap();
        assert_eq!(node.to_string(), "a.b.dev.vagrant.");
        assert!(node.same(&[b"A", b"b", b"DEV", b"vagrant"]));
        assert!(!node.same(&[b"b", b"dev", b"vagrant"]));
    }

    #[test]
    fn invalid_names_are_refused() {
        let long = "x".repeat(64);
        let whole = ["abcdefg"; 32].join(".");
        for text in ["", "a..b", ".", long.as_str(), whole.as_str()] {
            assert_eq!(WireName::parse(text), None, "{text}");
        }
    }
}
