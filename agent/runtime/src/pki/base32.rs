//! Crockford's base 32 in lower case (<https://www.crockford.com/base32.html>): no `i`, `l`, `o`
//! or `u`, so that a token can be read out and typed.

use std::sync::LazyLock;

use data_encoding::{Encoding, Specification};

/// Decoding also accepts upper case, `o` for 0, and `i` and `l` for 1.
#[allow(clippy::expect_used, reason = "the specification is a constant")]
static CROCKFORD: LazyLock<Encoding> = LazyLock::new(|| {
    let mut specification = Specification::new();
    specification.symbols = "0123456789abcdefghjkmnpqrstvwxyz".into();
    specification.translate.from = "ABCDEFGHJKMNPQRSTVWXYZoOiIlL".into();
    specification.translate.to = "abcdefghjkmnpqrstvwxyz001111".into();
    specification.encoding().expect("a valid alphabet")
});

/// Why a text is not base 32.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DecodeError {
    /// The character at this position, counted from 1, is not in the alphabet.
    BadCharacter(usize),
    /// The number of characters, or the bits left over, fit no whole number of bytes.
    BadLength,
}

pub(super) fn encode(bytes: &[u8]) -> String {
    CROCKFORD.encode(bytes)
}

pub(super) fn decode(text: &str) -> Result<Vec<u8>, DecodeError> {
    // The crate checks the length first, but a wrong character is the more useful error.
    let is_wrong = |c: char| !c.is_ascii_alphanumeric() || matches!(c, 'u' | 'U');
    if let Some(index) = text.chars().position(is_wrong) {
        return Err(DecodeError::BadCharacter(index + 1));
    }
    let decoded = CROCKFORD.decode(text.as_bytes());
    decoded.map_err(|_| DecodeError::BadLength)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn known_values() {
        assert_eq!(encode(b""), "");
        assert_eq!(encode(&[0]), "00");
        assert_eq!(encode(&[0xff; 5]), "zzzzzzzz");
        assert_eq!(decode("ZZZZzzzz"), Ok(vec![0xff; 5]));
        assert_eq!(decode("0O"), Ok(vec![0]));
        assert_eq!(decode("0u"), Err(DecodeError::BadCharacter(2)));
        assert_eq!(decode("01"), Err(DecodeError::BadLength));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn encoding_and_decoding_are_inverse(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            prop_assert_eq!(decode(&encode(&bytes)), Ok(bytes));
        }

        #[test]
        fn no_text_makes_it_panic(text in ".*") {
            let _ = decode(&text);
        }
    }
}
