//! Encodes the log's records and the messages that carry them.

use postcard::experimental::serialized_size;
use serde::Serialize;

/// Returns `prefix` followed by the value. Measuring the value first is cheaper than growing the buffer several times.
pub(crate) fn encode<T: Serialize>(prefix: &[u8], value: &T) -> Result<Vec<u8>, postcard::Error> {
    let mut bytes = Vec::with_capacity(prefix.len() + serialized_size(value)?);
    bytes.extend_from_slice(prefix);
    postcard::to_extend(value, bytes)
}
