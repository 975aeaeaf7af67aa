//! An alert message, independent of the target's format.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{Finding, FindingCode, Severity, UnixMillis};

/// The limits of a stored message: the bytes of each text, and the number of consequences.
const LONGEST_TEXT: usize = 1000;
const LONGEST_SENTENCE: usize = 300;
pub(super) const MOST_CONSEQUENCES: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Firing,
    Resolved,
    /// A single failure, such as a failed deploy. No resolution follows.
    Event,
    Test,
}

/// The texts can contain the output of containers and checks, and are not escaped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// A repeated delivery has the same ID.
    pub id: String,
    /// A firing message and its resolution have the same incident ID.
    pub incident: String,
    pub kind: Kind,
    pub severity: Severity,
    /// `STACK:DC`.
    pub cluster: String,
    /// When the message was created, and when the problem began.
    pub time: UnixMillis,
    pub began: UnixMillis,
    /// The code of the finding. It is empty in messages that were stored before 0.4.0.
    #[serde(default, skip_serializing_if = "FindingCode::is_empty")]
    pub code: FindingCode,
    pub subject: String,
    pub problem: String,
    pub evidence: String,
    pub cost: String,
    pub next: String,
    pub consequences: Vec<String>,
}

impl Message {
    pub(super) fn new(
        kind: Kind,
        incident: &str,
        cluster: &str,
        finding: &Finding,
        now: UnixMillis,
    ) -> Self {
        let suffix = match kind {
            Kind::Firing => "firing",
            Kind::Resolved => "resolved",
            Kind::Event => "event",
            Kind::Test => "test",
        };
        Self {
            id: format!("{incident}-{suffix}"),
            incident: incident.to_owned(),
            kind,
            severity: finding.severity,
            cluster: cluster.to_owned(),
            time: now,
            began: now - finding.since.map_or_default(Duration::from_millis),
            code: sentence(finding.code.as_str()).into(),
            subject: sentence(&finding.subject.to_string()),
            problem: sentence(&finding.problem),
            evidence: truncate(&finding.evidence, LONGEST_TEXT),
            cost: truncate(&finding.cost, LONGEST_TEXT),
            next: truncate(&finding.next, LONGEST_TEXT),
            consequences: Vec::new(),
        }
    }

    /// The message that `server` sends for `swarmer alert test`. Its ID differs from those of the other servers.
    pub fn test(cluster: &str, server: &str, now: UnixMillis) -> Self {
        let finding = Finding::warns(FindingCode::Test, "this target", "receives the cluster's alerts")
            .evidence(format!("`swarmer alert test` sent this message from {server}. Each server sends one. No action is needed."));
        let incident = incident_id(cluster, &format!("test {server}"), now);
        Self::new(Kind::Test, &incident, cluster, &finding, now)
    }

    pub(super) fn with_consequences(mut self, all: &[String]) -> Self {
        let shown = all.iter().take(MOST_CONSEQUENCES);
        self.consequences = shown.map(|text| sentence(text)).collect();
        if all.len() > MOST_CONSEQUENCES {
            let more = all.len() - MOST_CONSEQUENCES;
            self.consequences.push(format!("and {more} more"));
        }
        self
    }

    /// The title without the cluster's name: `Resolved: w1 is unreachable`.
    pub(super) fn headline(&self) -> String {
        let prefix = match (self.kind, self.severity) {
            (Kind::Resolved, _) => "Resolved: ",
            (Kind::Test, _) => "Test: ",
            (_, Severity::Warns) => "Warning: ",
            (_, Severity::Fails) => "",
        };
        format!("{prefix}{} {}", self.subject, self.problem)
    }

    /// `[lab:prod] w1 is unreachable`.
    pub fn title(&self) -> String {
        format!("[{}] {}", self.cluster, self.headline())
    }

    /// The evidence, the consequences, the cost and the next step, as lines of plain text.
    pub fn body(&self) -> String {
        let mut lines = vec![self.evidence.clone()];
        lines.extend(
            self.consequences
                .iter()
                .map(|consequence| format!("- {consequence}")),
        );
        lines.push(self.cost.clone());
        if !self.next.is_empty() {
            lines.push(format!("Next step: {}", self.next));
        }
        lines.retain(|line| !line.is_empty());
        lines.join("\n")
    }
}

/// An ID that every server computes alike: the 64-bit FNV-1a hash of its arguments.
pub(super) fn incident_id(cluster: &str, key: &str, number: UnixMillis) -> String {
    let text = format!("{cluster}\n{key}\n{number}");
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    format!("{hash:016x}")
}

pub(super) fn sentence(text: &str) -> String {
    truncate(text, LONGEST_SENTENCE)
}

pub(super) fn truncate(text: &str, limit: usize) -> String {
    if text.len() <= limit {
        return text.to_owned();
    }
    let end = text.floor_char_boundary(limit.saturating_sub('…'.len_utf8()));
    format!("{}…", &text[..end])
}
