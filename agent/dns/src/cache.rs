//! The addresses of services, by question. They hold until anything in the catalog changes.

use std::collections::HashMap;

use parking_lot::RwLock;

use super::record::{Answer, Data};
use swarmer_core::state::Catalog;

/// Clients can make up questions without end, by the case of their letters.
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
    /// `question`: name, type and class as they came.
    pub(super) fn get(&self, catalog: &Catalog, question: &[u8]) -> Option<Answer> {
        let known = self.0.read();
        let answer = known.by_question.get(question);
        answer.filter(|_| known.catalog.is_same(catalog)).cloned()
    }

    /// Keeps an answer of addresses alone, which may come in any order.
    pub(super) fn offer(&self, catalog: &Catalog, question: &[u8], answer: &Answer) {
        let mut records = answer.answers.iter();
        if records.len() == 0 || !records.all(|one| matches!(one.data, Data::A(_) | Data::Aaaa(_)))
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
