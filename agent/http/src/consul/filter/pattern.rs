//! The regular expressions of filters. Any client of the API can send one, so the memory for compiling it is limited,
//! and matching reads each byte once.
//!
//! As in Go, `\w`, `\d` and `\b` only consider ASCII.

use std::cell::RefCell;

use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;

use swarmer_runtime::task::Chain;

/// The size limit of the compiled pattern, in bytes.
const COMPILED: usize = 64 * 1024;
/// The size limit of the DFA states that matching creates, in bytes. A pattern that exceeds it is too complex.
const STATES: usize = 1024 * 1024;

#[derive(Debug)]
pub(crate) struct Pattern {
    automaton: DFA,
    states: RefCell<Cache>,
}

impl Pattern {
    pub(crate) fn new(text: &str) -> Result<Self, String> {
        let limits = DFA::config()
            .cache_capacity(STATES)
            .minimum_cache_clear_count(Some(0));
        let automaton = DFA::builder()
            .configure(limits)
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .thompson(
                thompson::Config::new()
                    .utf8(false)
                    .nfa_size_limit(Some(COMPILED)),
            )
            .build(text)
            .map_err(|error| Chain(&error).to_string())?;
        let states = RefCell::new(automaton.create_cache());
        Ok(Self { automaton, states })
    }

    /// Whether `text` has a match; `None`: the pattern is too complex.
    pub(crate) fn is_in(&self, text: &str) -> Option<bool> {
        let input = Input::new(text).earliest(true);
        let mut states = self.states.borrow_mut();
        let found = self.automaton.try_search_fwd(&mut states, &input);
        found.ok().map(|found| found.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_go() {
        for (pattern, text, found) in [
            ("^web-[0-9]+$", "web-12", true),
            ("^web-[0-9]+$", "a web-12", false),
            ("b", "abc", true),
            ("", "", true),
            (r"\bdb\b", "the db is down", true),
            (r"(?i)WEB|\d{3}", "x web", true),
            (r"^\w+$", "größe", false),
            ("gr.*e", "größe", true),
        ] {
            let pattern = Pattern::new(pattern).unwrap();
            assert_eq!(pattern.is_in(text), Some(found), "{text}");
        }
        assert!(Pattern::new("(").unwrap_err().contains("unclosed"));
    }

    #[test]
    fn a_pattern_that_needs_much_memory_or_time_is_refused() {
        for bomb in ["((a{100}){100}){100}", r"\w{9999}"] {
            assert!(Pattern::new(bomb).is_err(), "{bomb}");
        }
        // Each combination of the last 20 letters is a state.
        let pattern = Pattern::new("a[ab]{20}c").unwrap();
        let mut state = 1_u32;
        let text: String = std::iter::repeat_with(|| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            if state >> 31 == 0 { 'a' } else { 'b' }
        })
        .take(1_000_000)
        .collect();
        assert_eq!(pattern.is_in(&text), None);
    }
}
