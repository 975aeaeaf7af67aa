//! Findings: the problems that `swarmer status` reports.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{FindingCode, FindingSubject, duration};

/// One problem, such as "worker-5 is unreachable", with its evidence, its impact and the next step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The kind of problem, which programs compare instead of the wording. Findings stored before 0.4.0 have none.
    #[serde(default, skip_serializing_if = "FindingCode::is_empty")]
    pub code: FindingCode,
    pub severity: Severity,
    pub subject: FindingSubject,
    /// The rest of the sentence that begins with `subject`, such as "is unreachable".
    pub problem: String,
    /// How long the problem has lasted, in milliseconds, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// What was observed. This field, `cost` and `next` may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub evidence: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cost: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub next: String,
    /// The parts of `next` in their order, if it has several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// The problem is unrelated to nodes joining or leaving, so `--wait-healthy` prints it but does not wait for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub apart: bool,
    /// The finding of which this one is only a consequence, as its subject and problem: `w1 is unreachable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The cluster is unhealthy until the problem is resolved.
    Fails,
    /// The problem needs attention, but does not make the cluster unhealthy.
    Warns,
}

impl Finding {
    pub fn fails(
        code: FindingCode,
        subject: impl Into<FindingSubject>,
        problem: impl Into<String>,
    ) -> Self {
        Self {
            code,
            severity: Severity::Fails,
            subject: subject.into(),
            problem: problem.into(),
            since: None,
            evidence: String::new(),
            cost: String::new(),
            next: String::new(),
            steps: Vec::new(),
            apart: false,
            cause: None,
        }
    }

    pub fn warns(
        code: FindingCode,
        subject: impl Into<FindingSubject>,
        problem: impl Into<String>,
    ) -> Self {
        Self {
            severity: Severity::Warns,
            ..Self::fails(code, subject, problem)
        }
    }

    #[must_use]
    pub fn since(self, age: Duration) -> Self {
        Self {
            since: Some(duration::millis(age)),
            ..self
        }
    }

    /// With `true`, `--wait-healthy` does not wait for this finding.
    #[must_use]
    pub fn set_apart(self, apart: bool) -> Self {
        Self { apart, ..self }
    }

    #[must_use]
    pub fn caused_by(self, cause: &Self) -> Self {
        Self {
            cause: Some(cause.to_string()),
            ..self
        }
    }

    #[must_use]
    pub fn evidence(self, evidence: impl Into<String>) -> Self {
        Self {
            evidence: evidence.into(),
            ..self
        }
    }

    #[must_use]
    pub fn cost(self, cost: impl Into<String>) -> Self {
        Self {
            cost: cost.into(),
            ..self
        }
    }

    #[must_use]
    pub fn next(self, next: impl Into<String>) -> Self {
        Self {
            next: next.into(),
            steps: Vec::new(),
            ..self
        }
    }

    /// Sets the advice to these steps, of which each is one or more sentences.
    #[must_use]
    pub fn steps(self, steps: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut steps: Vec<String> = steps.into_iter().map(Into::into).collect();
        let next = steps.join(" ");
        if steps.len() == 1 {
            steps.clear();
        }
        Self {
            next,
            steps,
            ..self
        }
    }

    /// The steps of the advice, however many there are.
    pub fn advice(&self) -> Vec<String> {
        if self.steps.is_empty() && !self.next.is_empty() {
            return vec![self.next.clone()];
        }
        self.steps.clone()
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.subject, self.problem)
    }
}
