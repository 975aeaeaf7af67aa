//! The sorted entries of the key-value store, with a summary that finds the last write below a prefix.
//!
//! Every listing needs that write's index. The summary divides the keys into spans, so that only the entries at the
//! two ends of a prefix are read. It is not stored, and is rebuilt when the entries are decoded.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::model::KvEntry;

/// The number of keys in a new span. A span is divided when it has twice as many.
const SPAN: usize = 128;

#[derive(Clone, Default)]
pub(super) struct Entries {
    by_key: OrdMap<Arc<str>, Arc<KvEntry>>,
    /// Each span reaches from its key in this map to that of the next span.
    spans: OrdMap<Arc<str>, Span>,
}

#[derive(Clone, Copy, Default)]
struct Span {
    keys: usize,
    last_write: u64,
}

impl Entries {
    pub(super) fn by_key(&self) -> &OrdMap<Arc<str>, Arc<KvEntry>> {
        &self.by_key
    }

    pub(super) fn starting_at<'a>(
        &'a self,
        start: Bound<&str>,
    ) -> impl Iterator<Item = &'a Arc<KvEntry>> + use<'a> {
        let entries = self.by_key.range::<_, str>((start, Bound::Unbounded));
        entries.map(|(_, entry)| entry)
    }

    /// Returns the entry that was replaced.
    pub(super) fn insert(&mut self, entry: KvEntry) -> Option<Arc<KvEntry>> {
        let (start, mut span) = self.span_of(&entry.key);
        span.last_write = span.last_write.max(entry.modify_index);
        let key = Arc::from(entry.key.as_str());
        let replaced = self.by_key.insert(key, Arc::new(entry));
        span.keys += usize::from(replaced.is_none());
        if span.keys < 2 * SPAN {
            self.spans.insert(start, span);
        } else {
            self.divide(&start, span.keys);
        }
        replaced
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<(Arc<str>, Arc<KvEntry>)> {
        let removed = self.by_key.remove_with_key(key)?;
        let (start, mut span) = self.span_of(key);
        span.keys = span.keys.saturating_sub(1);
        if span.keys == 0 {
            self.spans.remove(&start);
        } else {
            self.spans.insert(start, span);
        }
        Some(removed)
    }

    /// The index of the last write below `prefix`, or 0 if no key has that prefix. The write of a key that was deleted
    /// since may count. That deletion has a higher index, so the index of a listing is the same on all servers.
    pub(super) fn last_write(&self, prefix: &str) -> u64 {
        let first = self.starting_at(Bound::Included(prefix)).next();
        if !first.is_some_and(|entry| entry.key.starts_with(prefix)) {
            return 0;
        }
        let scan = |start: &str, end: Option<&str>| {
            let entries = self.starting_at(Bound::Included(start));
            let inside = entries.take_while(|entry| {
                entry.key.starts_with(prefix) && end.is_none_or(|end| entry.key.as_str() < end)
            });
            inside.map(|entry| entry.modify_index).max().unwrap_or(0)
        };
        let from_prefix = (Bound::Included(prefix), Bound::Unbounded);
        let spans = self.spans.range::<_, str>(from_prefix);
        let mut spans = spans.take_while(|(start, _)| start.starts_with(prefix));
        let Some(mut current) = spans.next() else {
            return scan(prefix, None);
        };
        let mut last_write = scan(prefix, Some(&**current.0));
        for next in spans {
            last_write = last_write.max(current.1.last_write);
            current = next;
        }
        // The last span may reach beyond the prefix.
        last_write.max(scan(current.0, None))
    }

    fn span_of(&self, key: &str) -> (Arc<str>, Span) {
        match self.spans.get_prev(key) {
            Some((start, span)) => (Arc::clone(start), *span),
            None => (Arc::from(""), Span::default()),
        }
    }

    /// Makes new spans of the `count` keys from `start` on.
    fn divide(&mut self, start: &str, count: usize) {
        let entries = self.starting_at(Bound::Included(start)).take(count);
        let entries: Vec<&Arc<KvEntry>> = entries.collect();
        let mut spans = Vec::new();
        for (number, part) in entries.chunks(SPAN).enumerate() {
            let first = if number == 0 { start } else { &part[0].key };
            let writes = part.iter().map(|entry| entry.modify_index);
            let span = Span {
                keys: part.len(),
                last_write: writes.max().unwrap_or(0),
            };
            spans.push((Arc::<str>::from(first), span));
        }
        self.spans.extend(spans);
    }
}

impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        self.by_key == other.by_key
    }
}

impl Eq for Entries {}

impl Serialize for Entries {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.by_key.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Entries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut entries = Self {
            by_key: OrdMap::deserialize(deserializer)?,
            spans: OrdMap::new(),
        };
        entries.divide("", usize::MAX);
        Ok(entries)
    }
}
