//! Tombstones record when keys were deleted, so that a blocking query on a prefix sees a larger index after a deletion.
//!
//! Consul drops tombstones after 15 minutes, after which an index may decrease. Here their number
//! is limited, not their age: there are two generations, and when the older one is dropped, its
//! highest index becomes the minimum for all reads. So indexes never decrease; at worst a prefix
//! seems to have changed once when it has not.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

/// The number of tombstones in a generation, which takes a few hundred kilobytes.
const GENERATION: usize = 4096;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tombstones {
    young: Generation,
    old: Generation,
    floor: u64,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Generation {
    keys: OrdMap<Arc<str>, u64>,
    trees: OrdMap<Arc<str>, u64>,
    highest: u64,
}

impl Tombstones {
    pub(super) fn add_key(&mut self, key: Arc<str>, index: u64) {
        self.young.keys.insert(key, index);
        self.rotate(index);
    }

    pub(super) fn add_tree(&mut self, prefix: &str, index: u64) {
        self.young.trees.insert(prefix.into(), index);
        self.rotate(index);
    }

    /// The highest index of a deletion that affects reads of `prefix`; 0 if none is known.
    pub(super) fn under(&self, prefix: &str) -> u64 {
        self.young.under(prefix).max(self.old.under(prefix))
    }

    /// All deletions after this index are known.
    pub(super) fn floor(&self) -> u64 {
        self.floor
    }

    fn rotate(&mut self, index: u64) {
        self.young.highest = index;
        if self.young.keys.len() + self.young.trees.len() >= GENERATION {
            let old = std::mem::replace(&mut self.old, std::mem::take(&mut self.young));
            self.floor = self.floor.max(old.highest);
        }
    }
}

impl Generation {
    fn under(&self, prefix: &str) -> u64 {
        let inside = [&self.keys, &self.trees].map(|tombstones| {
            tombstones
                .range::<_, str>((Bound::Included(prefix), Bound::Unbounded))
                .take_while(|(key, _)| key.starts_with(prefix))
                .map(|(_, index)| *index)
                .max()
        });
        let above = prefix
            .char_indices()
            .filter_map(|(end, _)| self.trees.get(prefix.get(..end)?))
            .copied()
            .max();
        inside.into_iter().flatten().chain(above).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_prefix_changes_reads_above_and_below_it() {
        let mut tombstones = Tombstones::default();
        tombstones.add_key("a/k".into(), 3);
        tombstones.add_tree("a/b/", 5);
        for (prefix, index) in [("a", 5), ("a/b/", 5), ("a/b/c", 5), ("a/k", 3), ("b", 0)] {
            assert_eq!(tombstones.under(prefix), index, "under {prefix}");
        }
    }

    #[test]
    fn tombstones_are_limited_and_the_floor_covers_dropped_ones() {
        let mut tombstones = Tombstones::default();
        for index in 1..=3 * GENERATION as u64 {
            tombstones.add_key(format!("p/{index}").into(), index);
            assert_eq!(tombstones.under("p/"), index);
            let first = tombstones.under("p/1").max(tombstones.floor());
            assert!(
                first > 0,
                "the first deletion is known or covered by the floor"
            );
        }
        let kept = tombstones.young.keys.len() + tombstones.old.keys.len();
        assert!(kept <= 2 * GENERATION, "{kept} tombstones are kept");
    }
}
