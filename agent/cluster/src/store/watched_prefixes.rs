//! The set of watched key prefixes. One pass over a key finds its watched prefixes, so the cost is linear in the key's
//! length, not quadratic.

use std::collections::{BTreeMap, HashMap};

/// Counts the prefixes by length and hash. A hash collision can cause a false match.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct WatchedPrefixes {
    counts: BTreeMap<usize, HashMap<u64, usize>>,
}

impl WatchedPrefixes {
    pub(super) fn add(&mut self, prefix: &str) {
        let hashes = self.counts.entry(prefix.len()).or_default();
        *hashes.entry(hash(START, prefix.as_bytes())).or_default() += 1;
    }

    pub(super) fn remove(&mut self, prefix: &str) {
        let hash = hash(START, prefix.as_bytes());
        if let Some(hashes) = self.counts.get_mut(&prefix.len()) {
            if let Some(count) = hashes.get_mut(&hash) {
                *count -= 1;
            }
            hashes.retain(|_, count| *count > 0);
            if hashes.is_empty() {
                self.counts.remove(&prefix.len());
            }
        }
    }

    /// Returns the watched prefixes of `key`. After a hash collision, the result may include an unwatched prefix.
    pub(super) fn of<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        let mut sum = START;
        let mut from = 0;
        let lengths = self.counts.range(..=key.len());
        lengths.filter_map(move |(length, hashes)| {
            sum = hash(sum, key.as_bytes().get(from..*length)?);
            from = *length;
            key.get(..*length).filter(|_| hashes.contains_key(&sum))
        })
    }
}

const START: u64 = 0xcbf2_9ce4_8422_2325;

/// FNV-1a, which can continue from the hash of the preceding bytes.
fn hash(start: u64, bytes: &[u8]) -> u64 {
    let next = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(start, next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_watched_prefixes_of_a_key_are_found() {
        let mut watched = WatchedPrefixes::default();
        for prefix in ["", "a/", "a/b", "a/bc", "x", "a/", "ä"] {
            watched.add(prefix);
        }
        let of = |key| watched.of(key).collect::<Vec<_>>();
        assert_eq!(of("a/b/c"), ["", "a/", "a/b"]);
        assert_eq!(of("ä/"), ["", "ä"]);
        assert_eq!(of("ö"), [""]);
        watched.remove("a/");
        assert_eq!(watched.of("a/b").count(), 3, "another still watches it");
        for prefix in ["", "a/", "a/b", "a/bc", "x", "ä"] {
            watched.remove(prefix);
        }
        assert_eq!(watched, WatchedPrefixes::default());
    }
}
