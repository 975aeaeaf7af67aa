//! Internal entries: keys and values of the cluster itself, some of them secret, which the KV API
//! does not show.

use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::changes::Changes;
use crate::model::{InternalChange, Reply, Topic};

/// The prefix of the audit log. It is written often, and no loop acts on it, so it wakes no watcher.
const AUDIT_LOG: &str = "audit/";

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Internal {
    entries: OrdMap<Arc<str>, (Bytes, u64)>,
}

impl Internal {
    pub(super) fn get(&self, key: &str) -> Option<(&Bytes, u64)> {
        self.entries.get(key).map(|(value, index)| (value, *index))
    }

    pub(super) fn under<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a Bytes, u64)> {
        self.entries
            .range::<_, str>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(move |(key, _)| key.starts_with(prefix))
            .map(|(key, (value, index))| (key.as_ref(), value, *index))
    }

    /// Sets or removes an entry. With `expect`, the write only succeeds if the entry has that index (0: absent).
    pub(super) fn put(
        &mut self,
        key: &str,
        value: Option<Bytes>,
        expect: Option<u64>,
        changes: &mut Changes,
    ) -> Reply {
        let before = self.entries.get(key);
        let index = before.map_or(0, |(_, index)| *index);
        if expect.is_some_and(|expect| expect != index) {
            return Reply::Bool(false);
        }
        if before.map(|(value, _)| value) != value.as_ref() {
            match value {
                Some(value) => self.entries.insert(key.into(), (value, changes.index)),
                None => self.entries.remove(key),
            };
            if !key.starts_with(AUDIT_LOG) {
                changes.touch(Topic::Internal);
            }
        }
        Reply::Bool(true)
    }

    /// Applies all changes, or none if an entry does not have its expected index.
    pub(super) fn put_all(&mut self, batch: &[InternalChange], changes: &mut Changes) -> Reply {
        let index = |key: &str| self.get(key).map_or(0, |(_, index)| index);
        if batch
            .iter()
            .any(|change| index(&change.key) != change.expect)
        {
            return Reply::Bool(false);
        }
        for change in batch {
            self.put(&change.key, change.value.clone(), None, changes);
        }
        Reply::Bool(true)
    }

    /// Sets an entry without waking any watcher.
    pub(super) fn insert(&mut self, key: &str, value: Bytes, index: u64) {
        self.entries.insert(key.into(), (value, index));
    }

    /// Removes the entries with this prefix without waking any watcher, and returns their values in order.
    pub(super) fn take_under(&mut self, prefix: &str) -> Vec<Bytes> {
        let keys: Vec<String> = self.under(prefix).map(|(key, ..)| key.into()).collect();
        let removed = keys
            .iter()
            .filter_map(|key| self.entries.remove(key.as_str()));
        removed.map(|(value, _)| value).collect()
    }
}

/// Prints only the keys, because values may be secrets.
impl fmt::Debug for Internal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.entries.keys()).finish()
    }
}
