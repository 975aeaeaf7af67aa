//! The key-value store: entries, deletions and their indexes. For locks, see `locks` and
//! `sessions`.

use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::changes::Changes;
use super::limits::of_entry;
use super::tombstones::Tombstones;
use crate::model::{Amount, KvEntry, Topic};

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kv {
    entries: OrdMap<Arc<str>, Arc<KvEntry>>,
    tombstones: Tombstones,
    table: u64,
    stored: Amount,
}

impl Kv {
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Arc<KvEntry>> {
        self.entries.get(key).cloned()
    }

    /// All entries whose keys begin with `prefix`, sorted by key.
    pub fn range<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<KvEntry>> {
        self.entries
            .range::<_, str>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(move |(key, _)| key.starts_with(prefix))
            .map(|(_, entry)| entry)
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// `X-Consul-Index` of a read of one key: its modify index, or the whole store's while there
    /// is no such key. At least 1.
    #[must_use]
    pub fn key_index(&self, key: &str) -> u64 {
        let index = self.entries.get(key).map(|entry| entry.modify_index);
        index.unwrap_or(self.table).max(1)
    }

    /// `X-Consul-Index` of a read of all keys under `prefix`: the last change or deletion there,
    /// or the whole store's index if nothing is known of that prefix. At least 1.
    #[must_use]
    pub fn prefix_index(&self, prefix: &str) -> u64 {
        if prefix.is_empty() {
            return self.table.max(1);
        }
        let alive = self.range(prefix).map(|entry| entry.modify_index).max();
        let known = alive.unwrap_or(0).max(self.tombstones.under(prefix));
        if known == 0 {
            // The prefix's tombstones may have been dropped, but no deletion is newer than the store's index.
            self.table.max(1)
        } else {
            known.max(self.tombstones.floor())
        }
    }

    pub(super) fn set(&mut self, entry: KvEntry, changes: &mut Changes) {
        changes.touch(Topic::Key(entry.key.clone()));
        self.insert(entry, changes.index);
    }

    /// Gives the same state as deleting all keys and then writing each entry's value and flags, in less time.
    pub(super) fn replace_all(&mut self, entries: &[KvEntry], changes: &mut Changes) {
        if !self.is_empty() {
            self.entries = OrdMap::new();
            self.stored = Amount::default();
            self.table = changes.index;
            self.tombstones.add_tree("", changes.index);
        }
        for entry in entries {
            let unlocked = KvEntry {
                session: None,
                lock_index: 0,
                create_index: changes.index,
                ..entry.clone()
            };
            self.insert(unlocked, changes.index);
        }
        changes.touch(Topic::Prefix(String::new()));
    }

    fn insert(&mut self, mut entry: KvEntry, index: u64) {
        entry.modify_index = index;
        self.table = index;
        self.stored = self.stored.plus(of_entry(&entry.key, &entry.value));
        let key = Arc::from(entry.key.as_str());
        if let Some(before) = self.entries.insert(key, Arc::new(entry)) {
            self.forget(&before);
        }
    }

    fn forget(&mut self, entry: &KvEntry) {
        self.stored = self.stored.minus(of_entry(&entry.key, &entry.value));
    }

    pub(super) fn stored(&self) -> Amount {
        self.stored
    }

    pub(super) fn remove(&mut self, key: &str, changes: &mut Changes) -> Option<Arc<KvEntry>> {
        let (key, entry) = self.entries.remove_with_key(key)?;
        self.table = changes.index;
        changes.touch(Topic::Key(key.to_string()));
        self.tombstones.add_key(key, changes.index);
        self.forget(&entry);
        Some(entry)
    }

    /// Deletes all keys with this prefix and returns their entries.
    pub(super) fn remove_tree(&mut self, prefix: &str, changes: &mut Changes) -> Vec<Arc<KvEntry>> {
        let deleted: Vec<_> = self.range(prefix).cloned().collect();
        if deleted.is_empty() {
            return deleted;
        }
        for entry in &deleted {
            self.entries.remove(entry.key.as_str());
            self.forget(entry);
        }
        self.table = changes.index;
        self.tombstones.add_tree(prefix, changes.index);
        changes.touch(Topic::Prefix(prefix.to_owned()));
        deleted
    }
}

/// Prints only the number of entries and the index, because values may be secrets.
impl fmt::Debug for Kv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kv")
            .field("entries", &self.entries.len())
            .field("index", &self.table)
            .finish_non_exhaustive()
    }
}
