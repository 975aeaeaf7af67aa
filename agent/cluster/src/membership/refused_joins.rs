//! Rate-limits the events about refused joins. Anybody who reaches a server can ask to join, and must not be able to
//! fill the Raft log.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use swarmer_core::model::{Name, NewEvent, Subject};

/// In one period, each address causes at most one event, and all addresses together at most `ALL` events.
const PERIOD: Duration = Duration::from_secs(60);
const ALL: usize = 5;
/// How many addresses are counted; more are ignored until the next period.
const ADDRESSES: usize = 1000;

#[derive(Debug, Default)]
pub struct RefusedJoins {
    by_address: Mutex<HashMap<IpAddr, Count>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Count {
    /// When the last event was added.
    reported: Option<Instant>,
    /// The number of refusals since the last event.
    refused: u32,
}

impl Count {
    fn is_throttled(&self, now: Instant) -> bool {
        let age = self.reported.map(|at| now.saturating_duration_since(at));
        age.is_some_and(|age| age < PERIOD)
    }
}

impl RefusedJoins {
    /// Counts a refusal. If an event is due, returns one that covers all refusals of this address since its last event.
    pub fn event(&self, from: IpAddr, name: &str, why: &str, now: Instant) -> Option<NewEvent> {
        let from = from.to_canonical();
        let mut counts = self.by_address.lock();
        if counts.len() >= ADDRESSES {
            counts.retain(|_, count| count.is_throttled(now));
        }
        let throttled = counts.values().filter(|count| count.is_throttled(now));
        let is_full = throttled.count() >= ALL;
        if counts.len() >= ADDRESSES && !counts.contains_key(&from) {
            return None;
        }
        let count = counts.entry(from).or_default();
        count.refused = count.refused.saturating_add(1);
        if is_full || count.is_throttled(now) {
            return None;
        }
        let refused = std::mem::take(&mut count.refused);
        count.reported = Some(now);
        // The name comes from the client, and may be any text.
        let name = Name::new(name).map_or_else(|_| String::new(), |name| name.to_string());
        let who = if name.is_empty() { "a node" } else { &name };
        let what = match refused {
            1 => format!("{who} at {from} was not allowed to join"),
            more => format!("{who} at {from} was not allowed to join ({more} attempts)"),
        };
        Some(NewEvent::new(Subject::Refused(name), what, why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarmer_runtime::task::clock;

    #[test]
    fn an_address_has_one_event_a_minute_and_all_have_five() {
        let joins = RefusedJoins::default();
        let start = clock::now();
        let events = |last: u8, at: Instant| {
            let from = IpAddr::from([10, 0, 0, last]);
            let events = (0..40).filter_map(|_| joins.event(from, "s3", "no", at));
            events.map(|event| event.what).collect::<Vec<_>>()
        };
        assert_eq!(events(9, start), ["s3 at 10.0.0.9 was not allowed to join"]);
        assert!(events(9, start + PERIOD / 2).is_empty());
        assert_eq!(
            events(9, start + PERIOD),
            ["s3 at 10.0.0.9 was not allowed to join (80 attempts)"]
        );
        let of_many: usize = (10..=255)
            .map(|last| events(last, start + PERIOD).len())
            .sum();
        assert_eq!(of_many, ALL - 1);
    }

    #[test]
    fn a_name_that_no_node_can_have_is_not_reported() {
        let event =
            RefusedJoins::default().event([10, 0, 0, 9].into(), "<b>\n", "no", clock::now());
        assert_eq!(event.unwrap().subject, Subject::Refused(String::new()));
    }
}
