//! The entries of one node that are not stored in Raft yet.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::class::Class;
use super::entry::{Actor, ActorRole, Entry};
use super::storage::BATCH;

/// How many different requests of one class of changes are kept with their paths.
const DETAILED_CHANGES: usize = 500;
/// How many different requests of one summarised class are kept with their paths.
const DETAILED_SUMMARISED: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// Equal requests are still counted in these entries.
    open: BTreeMap<Class, Vec<Entry>>,
    /// These entries no longer change, so that a server recognises one that it receives twice.
    closed: BTreeMap<Class, Vec<Entry>>,
}

impl Backlog {
    /// Adds a request. A full backlog still counts it: first without its path, and then without its sender.
    pub fn add(&mut self, class: Class, mut entry: Entry) {
        let limit = if class.is_summarised() {
            DETAILED_SUMMARISED
        } else {
            DETAILED_CHANGES
        };
        let entries = self.open.entry(class).or_default();
        entry.shorten();
        if count_in(entries, &entry) {
            return;
        }
        if entries.len() >= limit {
            let route: Vec<&str> = entry.path.split(['/', '?']).take(3).collect();
            entry.path = format!("{}/*", route.join("/"));
            if count_in(entries, &entry) {
                return;
            }
        }
        if entries.len() >= 2 * limit {
            entry.by = Actor::new(ActorRole::Several, None);
            entry.from = None;
            entry.method = "*".to_owned();
            entry.path = "*".to_owned();
            if count_in(entries, &entry) {
                return;
            }
        }
        entries.push(entry);
    }

    /// Makes the class's entries ready to be stored, unless earlier ones are still waiting.
    pub fn close(&mut self, class: Class) {
        if !self.closed.contains_key(&class)
            && let Some(entries) = self.open.remove(&class)
        {
            self.closed.insert(class, entries);
        }
    }

    /// The next entries to store. They stay here until [`Self::stored`] is called.
    pub fn next_batch(&self) -> Option<(Class, Vec<Entry>)> {
        let (class, entries) = self.closed.first_key_value()?;
        Some((*class, entries.iter().take(BATCH).cloned().collect()))
    }

    pub fn stored(&mut self, class: Class, count: usize) {
        if let Some(entries) = self.closed.get_mut(&class) {
            entries.drain(..count.min(entries.len()));
        }
        self.closed.retain(|_, entries| !entries.is_empty());
    }

    pub fn entries(&self) -> impl Iterator<Item = (Class, &Entry)> {
        let classes = self.closed.iter().chain(&self.open);
        classes.flat_map(|(class, entries)| entries.iter().map(|entry| (*class, entry)))
    }

    pub fn is_empty(&self) -> bool {
        self.entries().next().is_none()
    }
}

/// Counts `new` in an equal entry, and returns whether there is one.
fn count_in(entries: &mut [Entry], new: &Entry) -> bool {
    let equal = entries.iter_mut().rfind(|old| old.is_same_request(new));
    equal.map(|old| old.absorb(new)).is_some()
}
