//! The life of an incident: it is pending, then reported, then resolved, and finally forgotten.
//!
//! The record changes only when an incident does, not with every observation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{Finding, FindingCode, UnixMillis, duration};

use super::deliveries::subject_of_target;
use super::message::{Kind, Message, incident_id};
use super::observation::Observation;
use super::problems::{AVAILABILITY, JOB, Key, Level, Problem, SERVICE, WORKERS};

/// A problem is reported when it has lasted this long.
const WAIT: Duration = Duration::from_secs(30);
/// A problem has ended when it has been absent this long. Shorter gaps, as in a crash loop, do not count.
const RECOVERY: Duration = Duration::from_secs(15);
/// A problem that is too short to be reported is reported when it has begun this often, with gaps below
/// [`PENDING_MEMORY`].
const REPEATS: u32 = 5;
const PENDING_MEMORY: Duration = Duration::from_mins(2);
/// A resolved problem that returns within this time is flapping.
const RESOLVED_MEMORY: Duration = Duration::from_mins(30);
/// A flapping problem is resolved only when it has been absent this long.
const FLAPPING_RECOVERY: Duration = Duration::from_mins(10);
/// An outage that begins this long after its supposed cause gets a message of its own. The Swarm needs up to
/// 40 seconds to give up the tasks of a dead node that was its leader.
const CONSEQUENCE_WINDOW: Duration = Duration::from_secs(45);
const MOST_INCIDENTS: usize = 1000;
/// The timeline wakes nobody, so it records shorter problems, and the first few that return. Events are kept for
/// long, so each further return doubles [`FLAPPING_RECOVERY`], up to about [`TIMELINE_MEMORY`].
const TIMELINE_WAIT: Duration = Duration::from_secs(10);
const TIMELINE_RETURNS: u32 = 3;
const TIMELINE_DOUBLINGS: u32 = 5;
const TIMELINE_MEMORY: Duration = Duration::from_hours(6);

/// Takes a message and the names of its targets.
pub(super) type Sink<'s> = dyn FnMut(Message, BTreeSet<String>) + 's;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Incident {
    /// When the problem last began, and since when it has been absent.
    began: UnixMillis,
    cleared: Option<UnixMillis>,
    /// How often the problem has begun.
    episodes: u32,
    /// The problem was reported and resolved a short time ago.
    was_resolved: bool,
    /// How often the timeline has recorded the problem's end.
    #[serde(skip_serializing_if = "Option::is_none")]
    resolutions: Option<u32>,
    /// The message about another problem includes this one.
    is_covered: bool,
    report: Option<Report>,
}

/// What the targets know of an open incident.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Report {
    id: String,
    began: UnixMillis,
    #[serde(skip_serializing_if = "FindingCode::is_empty")]
    code: FindingCode,
    subject: String,
    problem: String,
    targets: BTreeSet<String>,
}

pub(super) type Incidents = BTreeMap<String, Incident>;

pub(super) fn update(incidents: &mut Incidents, send: &mut Sink<'_>, seen: &Observation) {
    let wants_warnings = seen.targets.values().any(|warnings| *warnings);
    for key in seen.problems.keys() {
        let is_wanted = wants_warnings || key.level > Level::Warning;
        if is_wanted && incidents.len() < MOST_INCIDENTS && !is_expected(key, seen) {
            incidents.entry(key.text()).or_default();
        }
    }
    incidents.retain(|key, incident| {
        Key::parse(key).is_some_and(|key| incident.track(&key, seen, send))
    });
    for (key, problem) in &seen.problems {
        let cover = cover(incidents, key, problem, seen);
        let Some(incident) = incidents.get_mut(&key.text()) else {
            continue;
        };
        // When a reported problem ends, its consequences get the whole waiting time to recover.
        if incident.is_covered && cover == Cover::None && incident.report.is_none() {
            incident.began = seen.now;
            incident.episodes = 1;
        }
        incident.is_covered = cover == Cover::Reported;
        if cover == Cover::None && !seen.is_muted && incident.is_due(key, seen) {
            incident.fire(key, problem, seen, send);
        }
    }
}

fn is_expected(key: &Key, seen: &Observation) -> bool {
    let cause = seen
        .problems
        .get(key)
        .and_then(|problem| problem.cause.as_ref());
    seen.maintenance.expects(key) || cause.is_some_and(|cause| seen.maintenance.expects(cause))
}

/// Whether the message about a cause, or about a worse problem of the same topic, includes a problem.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cover {
    None,
    Pending,
    Reported,
}

fn cover(incidents: &Incidents, key: &Key, problem: &Problem, seen: &Observation) -> Cover {
    let incident = |key: &Key| incidents.get(&key.text());
    let is_late = |cause: &Key| {
        let both = incident(key).zip(incident(cause));
        key.level == Level::Outage
            && both.is_some_and(|(own, cause)| own.began - cause.began > CONSEQUENCE_WINDOW)
    };
    let cause = problem.cause.clone().filter(|cause| !is_late(cause));
    let covers = key
        .worse()
        .chain(cause)
        .map(|other| match incident(&other) {
            Some(incident) if incident.report.is_some() => Cover::Reported,
            _ if seen.problems.contains_key(&other) => Cover::Pending,
            _ => Cover::None,
        });
    covers.max().unwrap_or(Cover::None)
}

impl Incident {
    /// Records whether the problem exists, and resolves it. Returns whether the incident is still needed.
    fn track(&mut self, key: &Key, seen: &Observation, send: &mut Sink<'_>) -> bool {
        let now = seen.now;
        // The clock was set back, or the previous leader's clock was ahead.
        self.began = self.began.min(now);
        self.cleared = self.cleared.map(|cleared| cleared.min(now));
        if let Some(report) = &mut self.report {
            report
                .targets
                .retain(|name| seen.targets.contains_key(name));
        } else if is_expected(key, seen) {
            return false;
        }
        let absent_for = self.cleared.map(|cleared| now - cleared);
        if seen.problems.contains_key(key) {
            if self.episodes == 0 || absent_for.is_some_and(|gap| gap >= RECOVERY) {
                self.began = now;
                self.is_covered = false;
                self.episodes = self.episodes.saturating_add(1);
            }
            self.cleared = None;
            return true;
        }
        let is_unknown = match self.report {
            Some(_) => seen.hides(key) || seen.unreachable.contains(&key.subject),
            None => seen.hides(key) && absent_for.is_none_or(|gap| gap < RECOVERY),
        };
        if is_unknown {
            self.cleared = None;
            return true;
        }
        let cleared = *self.cleared.get_or_insert(now);
        let limit = match (&self.report, self.was_resolved) {
            (Some(_), _) => self.flapping_recovery(seen).unwrap_or(RECOVERY),
            (None, true) if seen.is_for_timeline => TIMELINE_MEMORY,
            (None, true) => RESOLVED_MEMORY,
            (None, false) => PENDING_MEMORY,
        };
        if self.report.is_none() && now - cleared >= PENDING_MEMORY {
            self.episodes = 0;
        }
        if now - cleared < limit {
            return true;
        }
        let Some(report) = self.report.take() else {
            return false;
        };
        let mut message = report.resolution(key, cleared, seen);
        if seen.is_for_timeline {
            *self.resolutions.get_or_insert_default() += 1;
            message.time = cleared;
            if self.episodes > 1 {
                message.cost = format!("It began {} times.", self.episodes);
            }
        }
        self.was_resolved = true;
        self.episodes = 0;
        send(message, report.targets);
        true
    }

    /// If the problem is flapping, how long it must be absent to count as resolved.
    fn flapping_recovery(&self, seen: &Observation) -> Option<Duration> {
        let doublings = if seen.is_for_timeline {
            self.resolutions
                .and_then(|count| count.checked_sub(TIMELINE_RETURNS))
        } else {
            self.was_resolved.then_some(0)
        };
        let doublings = doublings.or((self.episodes >= REPEATS).then_some(0))?;
        Some(FLAPPING_RECOVERY * 2u32.pow(doublings.min(TIMELINE_DOUBLINGS)))
    }

    fn is_due(&self, key: &Key, seen: &Observation) -> bool {
        let wait = if seen.is_for_timeline {
            TIMELINE_WAIT
        } else {
            WAIT
        };
        seen.now - self.began >= wait || self.episodes >= REPEATS || key.topic == JOB
    }

    /// Sends the incident to the targets that do not know of it yet.
    fn fire(&mut self, key: &Key, problem: &Problem, seen: &Observation, send: &mut Sink<'_>) {
        let is_informed = |name: &str| {
            let report = self.report.as_ref();
            report.is_some_and(|report| report.targets.contains(name))
        };
        let targets = seen.targets.iter().filter(|(name, warnings)| {
            (**warnings || key.level > Level::Warning)
                && !is_informed(name)
                && key.subject != subject_of_target(name)
        });
        let targets: BTreeSet<String> = targets.map(|(name, _)| name.clone()).collect();
        if targets.is_empty() {
            return;
        }
        let mut finding = problem.finding.clone();
        finding.severity = key.severity();
        // An outage's finding may count from an earlier, partial failure.
        let own = seen.now - self.began;
        let is_older = |since: &Duration| {
            seen.is_for_timeline
                && key.level == Level::Outage
                && key.topic == SERVICE
                && *since > own + TIMELINE_WAIT
        };
        let since = finding
            .since
            .map(Duration::from_millis)
            .filter(|since| !is_older(since));
        finding = finding.since(since.unwrap_or_default().max(own));
        if let Some(recovery) = self.flapping_recovery(seen) {
            let note = format!(
                "The problem keeps returning, so it counts as resolved only after {} without it.",
                duration::age(recovery)
            );
            finding.cost = format!("{} {note}", finding.cost).trim().to_owned();
        }
        let id = match &self.report {
            Some(report) => report.id.clone(),
            None => incident_id(&seen.cluster, &key.text(), seen.now),
        };
        let message = Message::new(Kind::Firing, &id, &seen.cluster, &finding, seen.now);
        let report = self.report.get_or_insert_with(|| Report {
            id,
            began: message.began,
            code: message.code.clone(),
            subject: message.subject.clone(),
            problem: message.problem.clone(),
            targets: BTreeSet::new(),
        });
        report.targets.extend(targets.iter().cloned());
        send(message.with_consequences(&problem.consequences), targets);
    }
}

impl Report {
    fn resolution(&self, key: &Key, cleared: UnixMillis, seen: &Observation) -> Message {
        let lasted = duration::age(cleared - self.began);
        let mut evidence = format!("The problem lasted {lasted}.");
        if key.topic == AVAILABILITY
            && key.subject != WORKERS
            && !seen.members.contains(&key.subject)
        {
            evidence.push_str(" The node has not returned: it was removed from the cluster.");
        }
        let remaining = seen
            .problems
            .iter()
            .filter(|(other, _)| other.has_same_topic(key));
        let remaining: Vec<String> = remaining
            .map(|(_, problem)| format!("Now {}", problem.finding))
            .collect();
        let mut finding = Finding::fails(self.code.clone(), &self.subject, &self.problem)
            .since(seen.now - self.began)
            .evidence(evidence);
        finding.severity = key.severity();
        Message::new(Kind::Resolved, &self.id, &seen.cluster, &finding, seen.now)
            .with_consequences(&remaining)
    }
}
