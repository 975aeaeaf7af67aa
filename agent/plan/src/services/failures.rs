//! Which services fail, since when, and whether that followed the loss of a node. The events of the
//! cluster are the memory, so the next leader knows it, too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{
    Change, CheckRow, CheckStatus, Event, Fact, FailingInstance, FailingService, NewEvent,
    SERF_HEALTH, Subject, is_maintenance, is_reserved,
};
use swarmer_core::state::{Catalog, Events, Instance};

/// A service that begins to fail this soon after a node was lost probably does so because of that.
const AFTERMATH: Duration = Duration::from_secs(15 * 60);
/// What is over sooner is no event: a new container's check fails until the program in it listens.
const SETTLED: Duration = Duration::from_secs(4);
/// A service flaps if it has had this many events within [`FLAP_WINDOW`] milliseconds. A change must then last for
/// [`SETTLED_AFTER_FLAPPING`], so that a crash loop does not push other events out.
const FLAPS: usize = 5;
const FLAP_WINDOW: u64 = 900_000;
const SETTLED_AFTER_FLAPPING: Duration = Duration::from_secs(600);
/// What an event says after the service's name. Compared with, so these texts stay.
const ALL_FAIL: &str = " fails on all its nodes";
const SOME_FAIL: &str = " fails on some of its nodes";
const PASSES: &str = " passes again";
const GONE: &str = " is not registered any more";

/// Reported by the cluster's leader: since when each service has been failing, and after the loss of which node.
pub const SERVICES_FAIL: Fact<BTreeMap<String, Begun>> = Fact::json("services_fail");

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Begun {
    /// In Unix milliseconds.
    pub since: u64,
    /// The node that was lost shortly before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// The services with instances that fail, by name. Instances on unreachable nodes don't count, since that is
/// the node's failure, nor do those in maintenance, which somebody wants.
#[must_use]
pub fn failing(catalog: &Catalog) -> Vec<FailingService> {
    let names = catalog.service_names().map(|(name, _)| name);
    let services = names.filter(|name| !is_reserved(name)).map(|name| {
        let mut service = FailingService {
            name: name.to_owned(),
            ..FailingService::default()
        };
        for instance in catalog.instances(name) {
            let mut critical = instance
                .checks
                .iter()
                .filter(|check| check.status == CheckStatus::Critical);
            if critical.clone().any(|check| is_excused(check)) {
                continue;
            }
            match critical.next() {
                Some(check) => service.failing.push(failure(&instance, check)),
                None => service.passing += 1,
            }
        }
        service
    });
    services
        .filter(|service| !service.failing.is_empty())
        .collect()
}

fn is_excused(check: &CheckRow) -> bool {
    check.check_id == SERF_HEALTH || is_maintenance(&check.check_id)
}

fn failure(instance: &Instance, check: &CheckRow) -> FailingInstance {
    FailingInstance {
        node: instance.node.name.clone(),
        check: check.name.clone(),
        output: check.output.clone(),
        changed: check.modify_index,
    }
}

/// The failures that go on, by service, as the events tell them.
#[must_use]
pub fn ongoing(events: &Events) -> BTreeMap<String, Begun> {
    episodes(events)
        .into_iter()
        .map(|(name, episode)| {
            let after = episode
                .begun
                .cause
                .and_then(|cause| lost_node(events, cause));
            let since = episode.begun.time;
            (name.to_owned(), Begun { since, after })
        })
        .collect()
}

/// The events that must be added so that they tell what is so now. `known`: the names of all services.
#[must_use]
pub fn news(
    failing: &[FailingService],
    known: &BTreeSet<&str>,
    events: &Events,
    now: u64,
) -> Vec<NewEvent> {
    let mut episodes = episodes(events);
    let mut news = Vec::new();
    for service in failing {
        let name = service.name.as_str();
        let episode = episodes.remove(name);
        let what = match service.passing {
            0 => ALL_FAIL,
            _ => SOME_FAIL,
        };
        if episode.as_ref().is_some_and(|episode| episode.last == what) {
            continue;
        }
        let cause = match episode {
            Some(episode) => Some(episode.begun.index),
            // A failure from before the loss may only be noticed now.
            None => last_loss(events, now)
                .filter(|loss| service.failing.iter().any(|at| at.changed > *loss)),
        };
        let seen = service.failing.first().map(FailingInstance::text);
        news.push(event(name, what, seen.unwrap_or_default(), cause));
    }
    for (name, episode) in episodes {
        let what = if known.contains(name) { PASSES } else { GONE };
        news.push(event(name, what, String::new(), Some(episode.begun.index)));
    }
    news
}

/// For how long [`news`] must keep returning this event before it is recorded. A new failure is never held back.
#[must_use]
pub fn settling_time(events: &Events, new: &NewEvent) -> Duration {
    let name = new.subject.name();
    let own = events
        .iter()
        .rev()
        .filter(|event| event.subject == new.subject);
    let recent = own.filter_map(|event| match &event.change {
        Change::Reported { what, .. } => Some((event.time, what.strip_prefix(name)?)),
        _ => None,
    });
    let recent: Vec<(u64, &str)> = recent
        .filter(|(_, what)| [ALL_FAIL, SOME_FAIL, PASSES, GONE].contains(what))
        .take(FLAPS)
        .collect();
    match recent[..] {
        [(last, ALL_FAIL | SOME_FAIL), .., (first, _)]
            if recent.len() == FLAPS && last.saturating_sub(first) < FLAP_WINDOW =>
        {
            SETTLED_AFTER_FLAPPING
        }
        _ => SETTLED,
    }
}

fn event(name: &str, what: &str, seen: String, cause: Option<u64>) -> NewEvent {
    NewEvent {
        subject: Subject::Service(name.to_owned()),
        what: format!("{name}{what}"),
        seen,
        cause,
    }
}

/// A failure that goes on.
struct Episode<'e> {
    begun: &'e Event,
    /// What the last event says.
    last: &'e str,
}

fn episodes(events: &Events) -> BTreeMap<&str, Episode<'_>> {
    let mut episodes = BTreeMap::new();
    for event in events.iter() {
        let (Subject::Service(name), Change::Reported { what, .. }) =
            (&event.subject, &event.change)
        else {
            continue;
        };
        match what.strip_prefix(name.as_str()) {
            Some(last @ (ALL_FAIL | SOME_FAIL)) => {
                let begun = &**event;
                let episode = episodes
                    .entry(name.as_str())
                    .or_insert(Episode { begun, last });
                episode.last = last;
            }
            Some(PASSES | GONE) => {
                episodes.remove(name.as_str());
            }
            _ => {}
        }
    }
    episodes
}

fn is_loss(event: &Event) -> bool {
    let lost = matches!(
        event.change,
        Change::Silent | Change::Failed | Change::Leaving | Change::Removed(_)
    );
    lost && matches!(event.subject, Subject::Node(_))
}

/// The last event that tells of a lost node, if it is recent.
fn last_loss(events: &Events, now: u64) -> Option<u64> {
    let window = u64::try_from(AFTERMATH.as_millis()).unwrap_or(u64::MAX);
    let mut recent = events
        .iter()
        .rev()
        .take_while(|event| now.saturating_sub(event.time) <= window);
    recent.find(|event| is_loss(event)).map(|event| event.index)
}

fn lost_node(events: &Events, index: u64) -> Option<String> {
    let event = events.iter().find(|event| event.index == index)?;
    is_loss(event).then(|| event.subject.name().to_owned())
}
