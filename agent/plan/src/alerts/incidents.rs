//! The life of an incident: it is pending, then reported, then resolved, and finally forgotten.
//!
//! All times are Unix milliseconds. The record changes only when an incident does, not with every observation.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use swarmer_core::model::{Finding, duration};

use super::deliveries::subject_of_target;
use super::message::{Kind, Message, incident_id};
use super::observation::Observation;
use super::outbox::Outbox;
use super::problems::{AVAILABILITY, JOB, Key, Level, Problem, WORKERS};

/// A problem is reported when it has lasted this long.
const WAIT: u64 = 30_000;
/// A problem has ended when it has been absent this long. Shorter gaps, as in a crash loop, do not count.
const RECOVERY: u64 = 15_000;
/// A problem that is too short to be reported is reported when it has begun this often, with gaps below
/// [`PENDING_MEMORY`].
const REPEATS: u32 = 5;
const PENDING_MEMORY: u64 = 120_000;
/// A resolved problem that returns within this time is flapping.
const RESOLVED_MEMORY: u64 = 30 * 60_000;
/// A flapping problem is resolved only when it has been absent this long.
const FLAPPING_RECOVERY: u64 = 10 * 60_000;
/// An outage that begins this long after its supposed cause gets a message of its own. The Swarm needs up to
/// 40 seconds to give up the tasks of a dead node that was its leader.
const CONSEQUENCE_WINDOW: u64 = 45_000;
const MOST_INCIDENTS: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Incident {
    /// When the problem last began, and since when it has been absent.
    began: u64,
    cleared: Option<u64>,
    /// How often the problem has begun.
    episodes: u32,
    /// The problem was reported and resolved a short time ago.
    was_resolved: bool,
    /// The message about another problem includes this one.
    is_covered: bool,
    report: Option<Report>,
}

/// What the targets know of an open incident.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Report {
    id: String,
    began: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    code: String,
    subject: String,
    problem: String,
    targets: BTreeSet<String>,
}

pub(super) type Incidents = BTreeMap<String, Incident>;

pub(super) fn update(incidents: &mut Incidents, outbox: &mut Outbox, seen: &Observation) {
    let wants_warnings = seen.targets.values().any(|warnings| *warnings);
    for key in seen.problems.keys() {
        let is_wanted = wants_warnings || key.level > Level::Warning;
        if is_wanted && incidents.len() < MOST_INCIDENTS && !is_expected(key, seen) {
            incidents.entry(key.text()).or_default();
        }
    }
    incidents.retain(|key, incident| {
        Key::parse(key).is_some_and(|key| incident.track(&key, seen, outbox))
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
        if cover == Cover::None && !seen.is_muted && incident.is_due(key, seen.now) {
            incident.fire(key, problem, seen, outbox);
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
            && both.is_some_and(|(own, cause)| {
                own.began.saturating_sub(cause.began) > CONSEQUENCE_WINDOW
            })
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
    fn track(&mut self, key: &Key, seen: &Observation, outbox: &mut Outbox) -> bool {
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
            (Some(_), _) if self.is_flapping() => FLAPPING_RECOVERY,
            (Some(_), _) => RECOVERY,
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
        self.was_resolved = true;
        self.episodes = 0;
        outbox.push(report.resolution(key, cleared, seen), report.targets);
        true
    }

    fn is_flapping(&self) -> bool {
        self.was_resolved || self.episodes >= REPEATS
    }

    fn is_due(&self, key: &Key, now: u64) -> bool {
        now - self.began >= WAIT || self.episodes >= REPEATS || key.topic == JOB
    }

    /// Sends the incident to the targets that do not know of it yet.
    fn fire(&mut self, key: &Key, problem: &Problem, seen: &Observation, outbox: &mut Outbox) {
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
        finding.since = finding.since.max(Some(seen.now - self.began));
        if self.is_flapping() {
            let note = format!(
                "The problem keeps returning, so it counts as resolved only after {} without it.",
                duration::age(FLAPPING_RECOVERY)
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
        outbox.push(message.with_consequences(&problem.consequences), targets);
    }
}

impl Report {
    fn resolution(&self, key: &Key, cleared: u64, seen: &Observation) -> Message {
        let lasted = duration::age(cleared.saturating_sub(self.began));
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
        let mut finding = Finding::fails(&self.code, &self.subject, &self.problem)
            .since(seen.now.saturating_sub(self.began))
            .evidence(evidence);
        finding.severity = key.severity();
        Message::new(Kind::Resolved, &self.id, &seen.cluster, &finding, seen.now)
            .with_consequences(&remaining)
    }
}
