//! Keeps the same line from filling the log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::clock;

/// Remembers recently logged lines. It only decides whether a line is due, and the caller logs the line.
#[derive(Debug)]
pub struct RepeatedLog {
    again_after: Duration,
    logged: BTreeMap<String, Instant>,
}

impl RepeatedLog {
    /// Logs the same text again after this long.
    pub const fn every(again_after: Duration) -> Self {
        Self {
            again_after,
            logged: BTreeMap::new(),
        }
    }

    /// Whether `text` is to be logged now: it is new, or was last logged long enough ago.
    pub fn is_due(&mut self, text: &str) -> bool {
        self.is_due_at(text, clock::now())
    }

    fn is_due_at(&mut self, text: &str, now: Instant) -> bool {
        let again_after = self.again_after;
        self.logged
            .retain(|_, at| now.saturating_duration_since(*at) < again_after);
        let due = !self.logged.contains_key(text);
        if due {
            self.logged.insert(text.to_owned(), now);
        }
        due
    }

    /// Forgets all lines, for when the problem is over. Returns whether anything had been logged.
    pub fn clear(&mut self) -> bool {
        !std::mem::take(&mut self.logged).is_empty()
    }
}

/// Repeats a line at most once a minute.
impl Default for RepeatedLog {
    fn default() -> Self {
        Self::every(Duration::from_secs(60))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_due_once_a_minute_and_again_after_a_clear() {
        let mut log = RepeatedLog::default();
        assert!(!log.clear());
        let start = clock::now();
        assert!(log.is_due_at("no socket", start) && log.is_due_at("refused", start));
        let second_59 = start + Duration::from_secs(59);
        assert!(!log.is_due_at("no socket", second_59) && !log.is_due_at("refused", second_59));
        let minute = start + Duration::from_secs(60);
        assert!(log.is_due_at("no socket", minute));
        assert!(log.clear());
        assert!(log.is_due_at("no socket", minute));
    }
}
