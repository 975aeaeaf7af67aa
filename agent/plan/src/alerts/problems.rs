//! Gives findings an identity that lasts while their wording changes, and groups them by cause.

use std::collections::BTreeMap;

use swarmer_core::model::{Finding, FindingCode, Severity};

use super::message::sentence;
use super::topics::topic_and_level;

/// The topic of a service's tasks and checks.
pub(super) const SERVICE: &str = "service";
/// The topic of a node's way out of the cluster and back into it.
pub(super) const AVAILABILITY: &str = "availability";
pub(super) const VOTERS: &str = "voters";
pub(super) const JOB: &str = "job";
/// The subject of "4 workers are unreachable", whatever their number.
pub(super) const WORKERS: &str = "workers";

/// While a problem exists, the lower levels of the same subject and topic are not reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    Warning,
    Failure,
    Outage,
}

/// The identity of a problem. It is stored as text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) subject: String,
    pub(super) topic: String,
    pub(super) level: Level,
}

impl Key {
    pub(super) fn of(finding: &Finding) -> Self {
        let (topic, level) = topic_and_level(finding);
        let subject = match finding.code {
            FindingCode::WorkersUnreachable => WORKERS.to_owned(),
            _ => sentence(&finding.subject.to_string()),
        };
        Self {
            subject,
            topic,
            level,
        }
    }

    pub(super) fn text(&self) -> String {
        format!("{}/{}/{}", self.level as u8, self.topic, self.subject)
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (level, rest) = text.split_once('/')?;
        let (topic, subject) = rest.split_once('/')?;
        let levels = [Level::Warning, Level::Failure, Level::Outage];
        Some(Self {
            subject: subject.to_owned(),
            topic: topic.to_owned(),
            level: *levels.get(level.parse::<usize>().ok()?)?,
        })
    }

    pub(super) fn has_same_topic(&self, other: &Self) -> bool {
        self.subject == other.subject && self.topic == other.topic
    }

    /// The keys of the worse problems of the same subject and topic.
    pub(super) fn worse(&self) -> impl Iterator<Item = Self> {
        let levels = [Level::Failure, Level::Outage].into_iter();
        let levels = levels.filter(|level| *level > self.level);
        levels.map(|level| Self {
            level,
            ..self.clone()
        })
    }

    pub(super) fn severity(&self) -> Severity {
        match self.level {
            Level::Warning => Severity::Warns,
            Level::Failure | Level::Outage => Severity::Fails,
        }
    }
}

/// Something that is wrong now.
#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub(super) finding: Finding,
    /// The problem of another subject that explains this one.
    pub(super) cause: Option<Key>,
    /// The other findings of the same topic, and the findings that this problem causes.
    pub(super) consequences: Vec<String>,
}

pub(super) fn group(findings: &[Finding]) -> BTreeMap<Key, Problem> {
    let keys: Vec<Key> = findings.iter().map(Key::of).collect();
    let all = || findings.iter().zip(&keys);
    let by_sentence: BTreeMap<String, &Key> = all()
        .map(|(finding, key)| (finding.to_string(), key))
        .collect();
    let cause_of = |finding: &Finding| by_sentence.get(finding.cause.as_ref()?).copied();
    let mut problems = BTreeMap::new();
    for (finding, key) in all() {
        if problems.contains_key(key) {
            continue;
        }
        let related = all().filter(|(other, other_key)| {
            let has_same_topic = *other != finding && other_key.has_same_topic(key);
            has_same_topic || cause_of(other) == Some(key)
        });
        let consequences = related.map(|(other, _)| match other.evidence.as_str() {
            "" => other.to_string(),
            evidence => format!("{other}. {evidence}"),
        });
        let problem = Problem {
            finding: finding.clone(),
            cause: (cause_of(finding).filter(|cause| !cause.has_same_topic(key))).cloned(),
            consequences: consequences.collect(),
        };
        problems.insert(key.clone(), problem);
    }
    problems
}
