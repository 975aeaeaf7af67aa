//! Viewer and deployer tokens. They are bearer tokens for the HTTP API and the registry, and cannot join or log in.

use std::fmt;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use swarmer_core::model::TokenId;
use swarmer_core::model::grant::RestrictedRole;

use super::derive::{hkdf, sha256};
use super::token::{CHECKSUM, FINGERPRINT, PREFIX, SECRET, TokenError, VERSION, checksum};
use super::{base32, random};

/// `swarmer-<role>-<base 32 of version, secret, fingerprint of the CA, checksum>`.
#[derive(Clone)]
pub struct RestrictedToken {
    role: RestrictedRole,
    secret: [u8; SECRET],
    ca: [u8; FINGERPRINT],
}

/// Returns `None` unless the text has exactly one certificate, so that nobody can append a second CA.
fn fingerprint(ca_pem: &str) -> Option<[u8; FINGERPRINT]> {
    let mut certificates = CertificateDer::pem_slice_iter(ca_pem.as_bytes());
    match (certificates.next(), certificates.next()) {
        (Some(Ok(der)), None) => sha256(&der).first_chunk().copied(),
        _ => None,
    }
}

fn split(text: &str) -> Option<(RestrictedRole, &str)> {
    let (word, body) = text.trim().strip_prefix(PREFIX)?.split_once('-')?;
    Some((word.parse().ok()?, body))
}

impl RestrictedToken {
    /// A new token for the cluster with this CA. Returns `None` if the CA's certificate is invalid.
    pub fn mint(role: RestrictedRole, ca_pem: &str) -> Option<Self> {
        Some(Self {
            role,
            secret: random::bytes(),
            ca: fingerprint(ca_pem)?,
        })
    }

    /// Whether the text begins like a restricted token. The rest may still be invalid.
    pub fn is_restricted(text: &str) -> bool {
        split(text).is_some()
    }

    /// Reads a token. White space around it is ignored.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        let (role, body) = split(text).ok_or(TokenError::NotAToken)?;
        let damaged = || TokenError::Damaged { role };
        let bytes = base32::decode(body).map_err(|_| damaged())?;
        let (payload, sum) = bytes.split_last_chunk::<CHECKSUM>().ok_or_else(damaged)?;
        if *sum != checksum(role, payload) {
            return Err(damaged());
        }
        let (&version, rest) = payload.split_first().ok_or_else(damaged)?;
        if version != VERSION {
            return Err(TokenError::UnknownVersion { found: version });
        }
        let (secret, ca) = rest.split_first_chunk::<SECRET>().ok_or_else(damaged)?;
        Ok(Self {
            role,
            secret: *secret,
            ca: ca.try_into().map_err(|_| damaged())?,
        })
    }

    /// The token's text, which is the secret itself.
    pub fn expose(&self) -> String {
        let mut bytes = vec![VERSION];
        bytes.extend(self.secret);
        bytes.extend(self.ca);
        bytes.extend(checksum(self.role, &bytes));
        format!("{PREFIX}{}-{}", self.role, base32::encode(&bytes))
    }

    pub fn role(&self) -> RestrictedRole {
        self.role
    }

    /// The public ID, which reveals nothing of the secret.
    pub fn id(&self) -> TokenId {
        TokenId(hkdf(&self.secret, "restricted id"))
    }

    /// The hash that the cluster stores to recognize this token.
    pub fn verifier(&self) -> String {
        let label = format!("verify {}", self.role);
        base32::encode(&hkdf::<32>(&self.secret, &label))
    }

    /// Whether this is the CA of the token's cluster. A client checks this before it sends the token.
    pub fn trusts(&self, ca_pem: &str) -> bool {
        fingerprint(ca_pem) == Some(self.ca)
    }
}

impl std::str::FromStr for RestrictedToken {
    type Err = TokenError;
    fn from_str(text: &str) -> Result<Self, TokenError> {
        Self::parse(text)
    }
}

impl fmt::Debug for RestrictedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RestrictedToken({} token {})", self.role, self.id())
    }
}

#[cfg(test)]
mod tests {
    use super::super::Token;
    use super::*;

    const CA: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    const OTHER_CA: &str = "-----BEGIN CERTIFICATE-----\nBBBB\n-----END CERTIFICATE-----\n";

    #[test]
    fn t10_a_restricted_token_is_no_join_token() {
        for role in [RestrictedRole::Viewer, RestrictedRole::Deployer] {
            let token = RestrictedToken::mint(role, CA).unwrap();
            let text = token.expose();
            let read = RestrictedToken::parse(&format!(" {text}\n")).unwrap();
            assert_eq!((read.role(), read.verifier()), (role, token.verifier()));
            let refusal = Token::parse(&text).unwrap_err();
            assert_eq!(refusal, TokenError::Restricted { role });
            assert!(Token::parse(&text.replacen(role.as_str(), "operator", 1)).is_err());
            let truncated = RestrictedToken::parse(&text[..text.len() - 8]).unwrap_err();
            assert_eq!(truncated, TokenError::Damaged { role });
        }
    }

    #[test]
    fn a_token_trusts_only_its_own_ca() {
        let token = RestrictedToken::mint(RestrictedRole::Viewer, CA).unwrap();
        assert!(token.trusts(CA));
        for other in [OTHER_CA, "", &format!("{CA}{OTHER_CA}")] {
            assert!(!token.trusts(other), "{other}");
        }
    }
}
