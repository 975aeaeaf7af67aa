//! Caches the address answers for services, by question. Any change of the catalog invalidates the cache.

use std::collections::HashMap;

use parking_lot::RwLock;

use super::record::{Answer, Data};
use swarmer_core::state::Catalog;

/// The cache is bounded, because clients can create any number of distinct questions by varying the letter case.
const MOST_RECORDS: usize = 8192;

#[derive(Default)]
pub(super) struct Cache(RwLock<Answers>);

#[derive(Default)]
struct Answers {
    catalog: Catalog,
    by_question: HashMap<Box<[u8]>, Answer>,
    records: usize,
}

impl Cache {
    /// `question` is the name, type and class exactly as received.
    pub(super) fn get(&self, catalog: &Catalog, question: &[u8]) -> Option<Answer> {
        let known = self.0.read();
        let answer = known.by_question.get(question);
        answer.filter(|_| known.catalog.is_same(catalog)).cloned()
    }

    /// Caches the answer if it has only address records, whose order does not matter.
    pub(super) fn offer(&self, catalog: &Catalog, question: &[u8], answer: &Answer) {
        let mut records = answer.answers.iter();
        if records.len() == 0
            || !records.all(|record| matches!(record.data, Data::A(_) | Data::Aaaa(_)))
        {
            return;
        }
        let mut known = self.0.write();
        if known.records >= MOST_RECORDS || !known.catalog.is_same(catalog) {
            *known = Answers {
                catalog: catalog.clone(),
                ..Answers::default()
            };
        }
        known.records += answer.answers.len();
        known.by_question.insert(question.into(), answer.clone());
    }
}
