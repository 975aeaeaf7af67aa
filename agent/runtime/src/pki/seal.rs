//! Encryption at rest: the data key for the cluster's secrets, and its own encryption by a token.

use std::fmt;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use super::{PkiError, random};

/// The first byte of everything encrypted.
const VERSION: u8 = 1;
/// The context of a data key that is encrypted by a token.
const WRAPPED: &str = "data-key";

/// The random key with which the CA's key and other secrets are encrypted (T4). All servers have it.
#[derive(Clone)]
pub struct DataKey([u8; 32]);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    #[error("cannot decrypt {context}: the data is truncated ({found} bytes)")]
    TooShort { context: String, found: usize },
    #[error(
        "cannot decrypt {context}: the data has format version {found}, but this program supports version {VERSION}"
    )]
    UnknownVersion { context: String, found: u8 },
    #[error(
        "cannot decrypt {context}: the data was encrypted with another key or for another purpose, or has been modified"
    )]
    WrongKey { context: String },
    #[error("a data key must have 32 bytes, not {found}")]
    NotADataKey { found: usize },
    #[error("cannot encrypt {context}: the data is too long")]
    TooLong { context: String },
}

impl DataKey {
    #[must_use]
    pub fn generate() -> Self {
        Self(random::bytes())
    }

    #[must_use]
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The secret itself, for the server's key file and for joining servers.
    #[must_use]
    pub fn expose(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataKey(..)")
    }
}

/// Encrypts the data key with a key derived from a token.
pub(super) fn wrap(under: &[u8; 32], key: &DataKey) -> Result<Vec<u8>, PkiError> {
    Ok(seal_under(under, WRAPPED, &key.0)?)
}

/// Opens what [`wrap`] made.
pub(super) fn unwrap(under: &[u8; 32], wrapped: &[u8]) -> Result<DataKey, PkiError> {
    let bytes = open_under(under, WRAPPED, wrapped)?;
    let found = bytes.len();
    let key = bytes.try_into();
    Ok(DataKey(key.map_err(|_| SealError::NotADataKey { found })?))
}

/// Encrypts `plain` with ChaCha20-Poly1305 (RFC 8439): version byte, random nonce, ciphertext, tag.
/// `context` says what it is; it is authenticated, and decrypting needs the same.
pub fn seal(key: &DataKey, context: &str, plain: &[u8]) -> Result<Vec<u8>, PkiError> {
    Ok(seal_under(&key.0, context, plain)?)
}

/// Decrypts what [`seal`] made with the same key and context.
pub fn open(key: &DataKey, context: &str, sealed: &[u8]) -> Result<Vec<u8>, PkiError> {
    Ok(open_under(&key.0, context, sealed)?)
}

fn cipher(key: &[u8; 32], context: &str) -> Result<LessSafeKey, SealError> {
    let key = UnboundKey::new(&CHACHA20_POLY1305, key).map_err(|_| SealError::WrongKey {
        context: context.to_owned(),
    })?;
    Ok(LessSafeKey::new(key))
}

fn seal_under(key: &[u8; 32], context: &str, plain: &[u8]) -> Result<Vec<u8>, SealError> {
    let nonce: [u8; NONCE_LEN] = random::bytes();
    let mut body = plain.to_vec();
    cipher(key, context)?
        .seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(aad(context)),
            &mut body,
        )
        .map_err(|_| SealError::TooLong {
            context: context.to_owned(),
        })?;
    Ok([&[VERSION][..], &nonce, &body].concat())
}

fn open_under(key: &[u8; 32], context: &str, sealed: &[u8]) -> Result<Vec<u8>, SealError> {
    let short = || SealError::TooShort {
        context: context.to_owned(),
        found: sealed.len(),
    };
    let (version, rest) = sealed.split_first().ok_or_else(short)?;
    if *version != VERSION {
        return Err(SealError::UnknownVersion {
            context: context.to_owned(),
            found: *version,
        });
    }
    let (nonce, body) = rest.split_first_chunk::<NONCE_LEN>().ok_or_else(short)?;
    if body.len() < CHACHA20_POLY1305.tag_len() {
        return Err(short());
    }
    let mut body = body.to_vec();
    let plain = cipher(key, context)?
        .open_in_place(
            Nonce::assume_unique_for_key(*nonce),
            Aad::from(aad(context)),
            &mut body,
        )
        .map_err(|_| SealError::WrongKey {
            context: context.to_owned(),
        })?;
    Ok(plain.to_vec())
}

/// The version is authenticated, too, so that no other format can pass for this one.
fn aad(context: &str) -> Vec<u8> {
    [&[VERSION], context.as_bytes()].concat()
}
