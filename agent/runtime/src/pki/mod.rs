//! Join tokens and the keys derived from them, the cluster's [`Ca`], certificates, encrypted secrets,
//! TLS configurations ([`tls`]), and the channel-bound [`proof`] of a join.
//!
//! * Secrets never appear in `Debug`, `Display` or errors, and are compared in constant time.
//! * A certificate's role and node are read from its URI `swarmer://<cluster>/<role>/<node>`, never
//!   from a DNS name, and only after its chain has led to the cluster's CA.
//! * TLS sessions are never resumed: each handshake checks the peer's present certificate.

mod base32;
mod ca;
mod cert_store;
mod derive;
mod front_certificate;
mod identity;
mod join_key;
mod node_key;
pub mod proof;
pub mod proxy;
pub mod random;
mod restricted_token;
pub mod seal;
pub mod tls;
mod token;
mod trust;
pub mod upload;
mod verify;
mod web_tls;

#[cfg(test)]
mod tests;

pub use ca::{Ca, CaError, Lifetime, Subject};
pub use cert_store::{CertStore, CertStoreError};
pub use front_certificate::FrontCertificate;
pub use identity::{
    IdentityError, PeerIdentity, Validity, addresses_of_pem, key_of, organization_of_pem,
};
pub use join_key::{JoinFingerprint, JoinKey};
pub use node_key::{Csr, NodeKey, NodeKeyError};
pub use proof::{ProofError, ProofKey};
pub use restricted_token::RestrictedToken;
pub use seal::{DataKey, SealError, open, seal};
pub use tls::{ALPN_JOIN, ALPN_RPC, TlsError, join_client_config};
pub use token::{Token, TokenError};
pub use trust::{Refused, TrustError};
pub use web_tls::WebTls;

#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum PkiError {
    #[error(transparent)]
    Key(#[from] NodeKeyError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Ca(#[from] CaError),
    #[error("invalid CA file: {0}")]
    Trust(#[from] TrustError),
    #[error(transparent)]
    CertStore(#[from] CertStoreError),
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error(transparent)]
    Proof(#[from] ProofError),
    #[error(transparent)]
    Tls(#[from] TlsError),
}
