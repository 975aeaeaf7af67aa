//! Who may use the registry.

use std::sync::Arc;

use swarmer_core::model::grant::Grant;
use swarmer_core::model::{Role, TokenId};
use swarmer_plan::access::TokenRefusal;

#[derive(Clone, Copy)]
pub enum Credential<'a> {
    /// In DER, verified in the TLS handshake. It may have expired since.
    Certificate(&'a [u8]),
    /// The password of HTTP Basic, or the token that the CLI sends.
    Token(&'a str),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    Granted(Role),
    /// A restricted token.
    Restricted(Grant, TokenId),
    /// A restricted token that is not valid now.
    InvalidToken(TokenRefusal),
    Refused,
    /// This node is a worker and can't check tokens; servers can.
    AskServer,
}

/// Decides what a credential allows. Its owner knows the CA and the tokens.
pub type Authorizer = Arc<dyn Fn(Credential<'_>) -> Admission + Send + Sync>;
