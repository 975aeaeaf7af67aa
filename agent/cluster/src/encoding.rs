//! Encodes the log's records and the messages that carry them.

use postcard::{serialize_with_flavor, serialized_size};
use serde::Serialize;
use swarmer_core::model::CodecError;

/// Returns `prefix` followed by the value. Measuring the value first is cheaper than growing the buffer several times.
pub(crate) fn encode<T: Serialize>(prefix: &[u8], value: &T) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::with_capacity(prefix.len() + serialized_size(value)?);
    bytes.extend_from_slice(prefix);
    Ok(serialize_with_flavor(value, bytes)?)
}
