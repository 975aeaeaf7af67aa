//! Restricted tokens: what they grant, when they are valid, and what their holders may see.
//!
//! A restricted token is never exchanged for a certificate, is not in the state's token table, and has no
//! [`Role`](crate::model::Role). An older node therefore cannot mistake it for an operator's token (T10).

pub mod containers;
pub mod join_tokens;
pub mod own_objects;
pub mod previews;
mod tokens;
pub mod visibility;

pub use tokens::{
    RESTRICTED_TOKENS, RestrictedTokenRow, TokenRefusal, has_deployer_token, restricted_token,
    restricted_tokens, tokens_to_delete,
};
