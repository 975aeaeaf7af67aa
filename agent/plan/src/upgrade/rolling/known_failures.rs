//! Recognises the failures that already existed when a rolling upgrade began.
//!
//! The upgrade stores those findings by code and as sentences. The sentence counts for a finding that its code does
//! not identify.

use std::collections::BTreeSet;

use swarmer_core::model::{Finding, FindingCode};

/// The code and subject of a finding, if they identify the failure. The nodes that a new leader waits for are not
/// in the subject, and after another election they are a new failure.
pub(super) fn identity(finding: &Finding) -> Option<String> {
    let code = &finding.code;
    (!code.is_empty() && *code != FindingCode::LeaderAwaitsReports)
        .then(|| format!("{code} {}", without_numbers(&finding.subject.to_string())))
}

/// The findings among `failing` that are not in `known`.
pub(super) fn new_failures(
    known: &BTreeSet<String>,
    failing: impl Iterator<Item = String>,
) -> Vec<String> {
    let known: BTreeSet<String> = known.iter().map(|text| without_numbers(text)).collect();
    failing
        .filter(|text| !known.contains(&without_numbers(text)))
        .collect()
}

/// Findings contain counts and amounts. A finding with other numbers is still the same failure.
fn without_numbers(finding: &str) -> String {
    let is_number = |word: &str| word.chars().all(|c| c.is_ascii_digit() || c == '.');
    let words = finding.split(' ').filter(|word| !is_number(word));
    words.collect::<Vec<_>>().join(" ")
}
