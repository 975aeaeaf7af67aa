//! How many volumes a backup or a restore works on at once.

/// A restic command for a small volume mostly waits for its lock, and needs about 50 MB of memory.
const SMALL_AT_ONCE: usize = 6;
const SMALL_BYTES: u64 = 100_000_000;

/// Each restore runs restic, and a dead node may have had many volumes.
pub const RESTORES_AT_ONCE: usize = 4;

/// A large volume keeps a disk or the network busy by itself, and so may one of unknown size.
pub fn at_once(mut sizes: impl Iterator<Item = Option<u64>>) -> usize {
    if sizes.all(|bytes| bytes.is_some_and(|bytes| bytes <= SMALL_BYTES)) {
        SMALL_AT_ONCE
    } else {
        1
    }
}
