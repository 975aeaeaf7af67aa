//! The largest request bodies that routes accept.

/// The largest KV value, as in Consul.
pub const VALUE_LIMIT: usize = 512 * 1024;
/// Large enough for a transaction with the largest value in base64.
pub(crate) const TXN_LIMIT: usize = 2 * VALUE_LIMIT;
/// A Compose file with its configs and secrets, which are 500 kB each at most.
pub const STACK_LIMIT: usize = 16 * 1024 * 1024;
/// Snapshots are read into memory before they are restored.
pub const SNAPSHOT_LIMIT: usize = 4 * 1024 * 1024 * 1024;
