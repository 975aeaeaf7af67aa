//! The error of postcard, which encodes the state and the messages between nodes.

use postcard::{DeserializerError, SerializerError, UnexpectedEnd};

/// postcard's own messages are only the names of its variants.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CodecError {
    #[error("the data is incomplete or malformed")]
    Decode(#[from] DeserializerError<UnexpectedEnd, !>),
    #[error("the value cannot be encoded")]
    Encode(#[from] SerializerError<!, !>),
}
