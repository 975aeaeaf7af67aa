//! Join tokens in the state. The state never stores a token itself, only what is needed to verify a proof of it.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::member::Role;
use super::time::ClusterTime;

/// Derived from the token's secret, but reveals nothing of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TokenId(pub [u8; 8]);

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::str::FromStr for TokenId {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        hex::FromHex::from_hex(text)
            .map(Self)
            .map_err(|_| format!("{text:?} is not a token id: expected 16 hexadecimal digits"))
    }
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRow {
    pub id: TokenId,
    /// The role with which the token lets a node join.
    pub role: Role,
    pub description: String,
    pub created: ClusterTime,
    /// The key that verifies proofs, encrypted with the servers' data key.
    pub sealed_proof_key: Vec<u8>,
    /// Unused. Versions before 0.5.0 stored the data key here, encrypted with a server token.
    pub wrapped_data_key: Option<Vec<u8>>,
}

impl TokenRow {
    /// Whether this is the server token with which the cluster's keys were created, or was derived from it.
    pub fn is_founding(&self) -> bool {
        self.created == ClusterTime::default() && self.description.is_empty()
    }
}

impl fmt::Debug for TokenRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenRow")
            .field("id", &self.id)
            .field("role", &self.role)
            .finish_non_exhaustive()
    }
}
