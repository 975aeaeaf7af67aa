//! The messages that have not reached all of their targets yet.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{Finding, FindingCode};

use super::message::{Kind, MOST_CONSEQUENCES, Message, incident_id};

/// Beyond this number, the oldest messages are replaced by a summary for each of their targets.
pub(super) const MOST_MESSAGES: usize = 50;
const ATTEMPTS_IN_ORDER: usize = 5;

/// The oldest message is the first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Outbox(Vec<Entry>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    message: Message,
    targets: BTreeSet<String>,
    /// The number of messages that this one summarizes.
    #[serde(default)]
    summarizes: usize,
}

impl Outbox {
    /// The messages that wait for this target, in the order of their delivery.
    pub fn waiting_for<'a>(&'a self, target: &'a str) -> impl Iterator<Item = &'a Message> {
        let entries = self
            .0
            .iter()
            .filter(move |entry| entry.targets.contains(target));
        entries.map(|entry| &entry.message)
    }

    /// The message to send after this many failed attempts in a row. A target may refuse one message for its
    /// content, so the first messages of the other incidents take turns after a few failures.
    pub fn next_for<'a>(&'a self, target: &'a str, failures: usize) -> Option<&'a Message> {
        let firsts: Vec<&Message> = self.first_of_each_incident(target).collect();
        let turn = failures
            .saturating_sub(ATTEMPTS_IN_ORDER)
            .checked_rem(firsts.len())?;
        firsts.get(turn).copied()
    }

    /// A message that is not among the `refused` ones. It need not wait for the pause between their attempts.
    pub fn untried_for<'a>(
        &'a self,
        target: &'a str,
        refused: &BTreeSet<String>,
    ) -> Option<&'a Message> {
        let mut firsts = self.first_of_each_incident(target);
        firsts.find(|message| !refused.contains(&message.id))
    }

    fn first_of_each_incident<'a>(&'a self, target: &'a str) -> impl Iterator<Item = &'a Message> {
        let mut incidents = BTreeSet::new();
        self.waiting_for(target)
            .filter(move |message| incidents.insert(&message.incident))
    }

    pub(super) fn push(&mut self, message: Message, targets: BTreeSet<String>) {
        if targets.is_empty() {
            return;
        }
        self.0.push(Entry {
            message,
            targets,
            summarizes: 0,
        });
        let summaries = self
            .0
            .iter()
            .take_while(|entry| entry.summarizes > 0)
            .count();
        if self.0.len() - summaries > MOST_MESSAGES {
            let oldest = self.0.remove(summaries);
            for target in oldest.targets {
                self.summarize(&oldest.message, target);
            }
        }
    }

    pub(super) fn remove(&mut self, target: &str, id: &str) {
        for entry in self.0.iter_mut().filter(|entry| entry.message.id == id) {
            entry.targets.remove(target);
        }
        self.0.retain(|entry| !entry.targets.is_empty());
    }

    pub(super) fn retain_targets(&mut self, exists: impl Fn(&String) -> bool) {
        for entry in &mut self.0 {
            entry.targets.retain(&exists);
        }
        self.0.retain(|entry| !entry.targets.is_empty());
    }

    /// The summary gets a new ID, so that the delivery of its previous version does not remove it.
    fn summarize(&mut self, message: &Message, target: String) {
        let is_summary = |entry: &Entry| entry.summarizes > 0 && entry.targets.contains(&target);
        let previous = self
            .0
            .iter()
            .position(is_summary)
            .map(|at| self.0.remove(at));
        let (count, began, mut titles) = match previous {
            Some(one) => (
                one.summarizes + 1,
                one.message.began,
                one.message.consequences,
            ),
            None => (1, message.began, Vec::new()),
        };
        titles.push(message.headline());
        titles.drain(..titles.len().saturating_sub(MOST_CONSEQUENCES));
        let finding = Finding::fails(FindingCode::AlertsMissed, "this target", "has missed alerts")
            .since(message.time - began)
            .evidence(format!(
                "Too many alerts were waiting, so this message replaces the oldest {count}. The newest of those are:"
            ))
            .next("Run `swarmer status` to see what is still wrong.");
        let id = incident_id(&message.id, &target, message.time);
        let summary = Message::new(Kind::Event, &id, &message.cluster, &finding, message.time);
        let entry = Entry {
            message: summary.with_consequences(&titles),
            targets: [target].into(),
            summarizes: count,
        };
        self.0.insert(0, entry);
    }
}
