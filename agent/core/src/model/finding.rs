//! One thing that is wrong with the cluster.

use std::fmt;

use serde::{Deserialize, Serialize};

/// "worker-5 is unreachable", then the evidence, what it costs, and what to do next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The kind of problem, which programs compare instead of the wording. Nodes before 0.4.0 send none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub code: String,
    pub severity: Severity,
    /// A node's name, or what else it is about.
    pub subject: String,
    /// A sentence without its subject.
    pub problem: String,
    /// For how many milliseconds, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// What was seen; may be empty, as the next two.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub evidence: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cost: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub next: String,
    /// It has nothing to do with the nodes that come and go, so `--wait-healthy` only names it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub apart: bool,
    /// The finding of which this one is only a consequence, as its subject and problem: `w1 is unreachable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The cluster is not whole until this is over.
    Fails,
    /// Somebody should look at it in time.
    Warns,
}

impl Finding {
    #[must_use]
    pub fn fails(code: &str, subject: impl Into<String>, problem: impl Into<String>) -> Self {
        Self {
            code: code.to_owned(),
            severity: Severity::Fails,
            subject: subject.into(),
            problem: problem.into(),
            since: None,
            evidence: String::new(),
            cost: String::new(),
            next: String::new(),
            apart: false,
            cause: None,
        }
    }

    #[must_use]
    pub fn warns(code: &str, subject: impl Into<String>, problem: impl Into<String>) -> Self {
        Self {
            severity: Severity::Warns,
            ..Self::fails(code, subject, problem)
        }
    }

    #[must_use]
    pub fn since(self, millis: u64) -> Self {
        Self {
            since: Some(millis),
            ..self
        }
    }

    /// See [`Self::apart`].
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
            ..self
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.subject, self.problem)
    }
}
