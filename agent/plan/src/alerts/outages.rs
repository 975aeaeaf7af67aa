//! Puts stored events into the order in which they have happened, and joins those of one outage.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmer_core::model::event_code::{
    CONTACT_LOST, CONTACT_REGAINED, FAILURE_BEGAN, FAILURE_ENDED, HOST_BOOTED,
    SERVICE_FAILS_EVERYWHERE, SERVICE_FAILS_PARTLY, SERVICE_GONE, SERVICE_PASSES,
};
use swarmer_core::model::{Change, Event, EventSummary, Subject, UnixMillis};

/// The checks of a service and the status notice one failure within this time of each other.
const SAME_FAILURE: Duration = Duration::from_secs(15);
/// The findings about a service's tasks and about its requests may begin this far apart.
const SAME_OUTAGE: Duration = Duration::from_secs(45);

/// `events` are in the order of their indexes. The result has the oldest first.
pub fn in_order(events: &[&Event]) -> Vec<EventSummary> {
    let mut all: Vec<EventSummary> = events.iter().map(|event| event.summary()).collect();
    let position = |index: u64| {
        events
            .binary_search_by_key(&index, |event| event.index)
            .ok()
    };
    // By node: the beginning of its newest outage, and its newest restart.
    let mut outages: BTreeMap<&Subject, usize> = BTreeMap::new();
    let mut restarts: BTreeMap<&Subject, usize> = BTreeMap::new();
    for at in as_witnessed(events) {
        let event = events[at];
        let subject = &event.subject;
        let newest = outages.get(subject).copied();
        let open = newest.filter(|first| all[*first].ongoing);
        let (beginning, ends) = match (&event.change, event.code()) {
            (Change::Silent | Change::SessionsEnded(_) | Change::Failed, _) | (_, CONTACT_LOST) => {
                if open.is_none() {
                    outages.insert(subject, at);
                    all[at].ongoing = true;
                }
                (open, false)
            }
            // Both the leader and another server may notice one return.
            (Change::Returned { .. }, _) | (_, CONTACT_REGAINED) => (newest, true),
            (Change::Removed(_) | Change::Joined { .. }, _) => (open, true),
            (_, FAILURE_ENDED) => (event.cause.and_then(position), true),
            (_, code) => {
                all[at].ongoing = code == FAILURE_BEGAN;
                (None, false)
            }
        };
        if let Some(beginning) = beginning {
            all[at].part_of = Some(all[beginning].index);
            all[beginning].ended = ends.then_some(all[at].time);
            all[beginning].ongoing = !ends;
        }
        if matches!(
            event.change,
            Change::Restarted | Change::Returned { restarted: true }
        ) {
            restarts.insert(subject, at);
        } else if event.code() == HOST_BOOTED
            && let Some(restart) = restarts.remove(subject)
        {
            // The agent has started with its host.
            all[restart].seen.clear();
            match all[restart].part_of {
                Some(outage) => all[at].part_of = Some(outage),
                None if events[restart].change == Change::Restarted => {
                    all[restart].what = format!("the agent of {} has started", subject.name());
                    all[restart].part_of = Some(event.index);
                }
                None => {}
            }
        }
    }
    all.sort_by_key(|event| (event.time, event.index));
    join_failures(&mut all);
    join_checks(&mut all);
    all
}

/// The positions of the events. Those of a time without a leader come where a leader would have recorded them.
fn as_witnessed(events: &[&Event]) -> Vec<usize> {
    let mut order = Vec::from_iter(0..events.len());
    order.sort_by_cached_key(|at| {
        let happened = events[*at].happened();
        if [CONTACT_LOST, CONTACT_REGAINED].contains(&events[*at].code()) {
            (
                events.partition_point(|other| other.time < happened),
                happened,
            )
        } else {
            (*at, UnixMillis::MAX)
        }
    });
    order
}

/// When the failure of each service began, if it has not ended. `events` are in the order of their indexes.
pub fn failing_since<'e>(events: impl Iterator<Item = &'e Event>) -> BTreeMap<String, UnixMillis> {
    let mut failing = BTreeMap::new();
    for event in events {
        match (&event.subject, event.code()) {
            (Subject::Service(name), FAILURE_BEGAN) => {
                failing.entry(name.clone()).or_insert(event.happened());
            }
            (Subject::Service(name), FAILURE_ENDED) => {
                failing.remove(name);
            }
            _ => {}
        }
    }
    failing
}

fn is_service_failure(event: &EventSummary) -> bool {
    event.code == FAILURE_BEGAN && event.kind == "service"
}

/// Makes the failures of a service that begin together parts of the first one, which ends with the last of them.
fn join_failures(all: &mut [EventSummary]) {
    let mut newest: BTreeMap<String, usize> = BTreeMap::new();
    let mut joined: BTreeMap<u64, u64> = BTreeMap::new();
    for at in 0..all.len() {
        let (earlier, later) = all.split_at_mut(at);
        let event = &mut later[0];
        if !is_service_failure(event) {
            event.part_of = event.part_of.map(|own| *joined.get(&own).unwrap_or(&own));
            continue;
        }
        let first = newest.get(&event.subject).map(|first| &mut earlier[*first]);
        let first = first.filter(|first| {
            event.time <= first.time + SAME_OUTAGE
                && first.ended.is_none_or(|ended| event.time <= ended)
        });
        if let Some(first) = first {
            first.ended = first.ended.zip(event.ended).map(|(a, b)| a.max(b));
            first.ongoing |= std::mem::take(&mut event.ongoing);
            event.part_of = Some(first.index);
            joined.insert(event.index, first.index);
        } else {
            newest.insert(event.subject.clone(), at);
        }
    }
}

/// Makes the events about a service's checks a part of the failure that the status has had at that time.
fn join_checks(all: &mut [EventSummary]) {
    let mut failures: BTreeMap<String, Vec<(UnixMillis, UnixMillis, u64)>> = BTreeMap::new();
    for failure in all
        .iter()
        .filter(|event| is_service_failure(event) && event.part_of.is_none())
    {
        let until = failure.ended.unwrap_or(UnixMillis::MAX) + SAME_FAILURE;
        let period = (failure.time - SAME_FAILURE, until, failure.index);
        failures
            .entry(failure.subject.clone())
            .or_default()
            .push(period);
    }
    for event in all {
        let begins =
            [SERVICE_FAILS_EVERYWHERE, SERVICE_FAILS_PARTLY].contains(&event.code.as_str());
        if begins || [SERVICE_PASSES, SERVICE_GONE].contains(&event.code.as_str()) {
            let periods = failures.get(&event.subject).into_iter().flatten();
            let mut around =
                periods.filter(|(from, until, _)| (*from..=*until).contains(&event.time));
            let failure = if begins {
                around.next_back()
            } else {
                around.next()
            };
            event.part_of = failure.map(|(.., index)| *index);
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::{Author, NewEvent};

    use super::*;

    #[test]
    fn an_outage_without_a_leader_begins_at_the_last_contact() {
        let late = |code, seconds: u64| {
            let event = NewEvent::new(Subject::Cluster, code, "");
            let NewEvent { what, seen, .. } =
                event.with_code(code, Some(UnixMillis(seconds * 1000)));
            Change::Reported { what, seen }
        };
        // The leader is back after 90 s. It finds s2 and s4 unreachable before the time without it is recorded.
        let stored = [
            (93, "s2", Change::Silent),
            (94, "s4", Change::Silent),
            (95, "s1", late(CONTACT_LOST, 1)),
            (96, "s1", late(CONTACT_REGAINED, 90)),
            (97, "s2", late(CONTACT_LOST, 2)),
            (98, "s4", late(CONTACT_LOST, 3)),
            (102, "s2", Change::Returned { restarted: true }),
            (200, "s1", Change::Silent),
        ];
        let stored = stored.map(|(index, node, change)| Event {
            index,
            time: UnixMillis(index * 1000),
            subject: Subject::Node(node.to_owned()),
            change,
            by: Author::Leader,
            cause: None,
        });
        let mut all = in_order(&stored.each_ref());
        all.retain(|event| event.part_of.is_none());
        let outages = all.iter().map(|event| {
            let ended = event.ended.map(UnixMillis::as_secs);
            let is_recent = event.reaches(UnixMillis(100_000));
            (
                event.subject.as_str(),
                event.time.as_secs(),
                ended,
                is_recent,
            )
        });
        let expected = [
            ("s1", 1, Some(90), false),
            ("s2", 2, Some(102), true),
            ("s4", 3, None, true),
            ("s1", 200, None, true),
        ];
        assert_eq!(Vec::from_iter(outages), expected);
    }

    #[test]
    fn an_outage_is_one_entry_at_the_time_when_it_began() {
        let node = || Subject::Node("w1".to_owned());
        let web = || Subject::Service("web".to_owned());
        let reported = |code, time| {
            let NewEvent { what, seen, .. } = NewEvent::new(web(), code, "").with_code(code, time);
            Change::Reported { what, seen }
        };
        let stored = [
            (100, node(), Change::Silent, None),
            (105, web(), reported(SERVICE_FAILS_EVERYWHERE, None), None),
            (
                112,
                web(),
                reported(FAILURE_BEGAN, Some(UnixMillis(99_000))),
                None,
            ),
            // The service's requests fail as well, and for longer.
            (
                120,
                web(),
                reported(FAILURE_BEGAN, Some(UnixMillis(108_000))),
                None,
            ),
            (130, node(), Change::Failed, None),
            (140, node(), Change::Returned { restarted: true }, None),
            (
                143,
                node(),
                reported(HOST_BOOTED, Some(UnixMillis(135_000))),
                None,
            ),
            (
                160,
                web(),
                reported(FAILURE_ENDED, Some(UnixMillis(145_000))),
                Some(112),
            ),
            (
                170,
                web(),
                reported(FAILURE_ENDED, Some(UnixMillis(150_000))),
                Some(120),
            ),
        ];
        let stored = stored.map(|(index, subject, change, cause)| Event {
            index,
            time: UnixMillis(index * 1000),
            subject,
            change,
            by: Author::Leader,
            cause,
        });
        let failing = failing_since(stored[..4].iter());
        assert_eq!(failing, [("web".to_owned(), UnixMillis(99_000))].into());
        assert_eq!(failing_since(stored.iter()), [].into());
        let all = in_order(&stored.each_ref());
        let entries = all.iter().filter(|event| event.part_of.is_none());
        let entries = entries.map(|event| {
            (
                event.code.as_str(),
                event.time.0,
                event.ended.map(|time| time.0),
            )
        });
        assert_eq!(
            Vec::from_iter(entries),
            [
                (FAILURE_BEGAN, 99_000, Some(150_000)),
                ("node_unreachable", 100_000, Some(140_000))
            ]
        );
        assert!(
            all.iter().all(|event| !event.seen.contains("restarted")),
            "{all:?}"
        );
    }
}
