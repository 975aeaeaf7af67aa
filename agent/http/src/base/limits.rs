//! The largest request bodies that routes accept.

use swarmer_core::model::KvEntry;

pub const VALUE_LIMIT: usize = KvEntry::VALUE_LIMIT;
pub(crate) const TXN_LIMIT: usize = KvEntry::TXN_LIMIT;
/// A Compose file with its configs and secrets, which are 500 kB each at most.
pub const STACK_LIMIT: usize = 16 * 1024 * 1024;
/// Snapshots are read into memory before they are restored.
pub const SNAPSHOT_LIMIT: usize = 4 * 1024 * 1024 * 1024;
