//! A problem that a deploy's plan has found.

use serde::{Deserialize, Serialize};

use crate::problem_code::ProblemCode;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackProblem {
    #[serde(default, skip_serializing_if = "ProblemCode::is_empty")]
    pub code: ProblemCode,
    #[serde(flatten)]
    pub severity: ProblemSeverity,
    pub what: String,
    /// What the problem is about within its service, such as a path. A remembered acceptance covers only this subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Which service it is about, by its name in Docker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The service's line in the Compose file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<usize>,
}

impl StackProblem {
    pub fn failure(code: ProblemCode, what: String) -> Self {
        Self::warning(code, what).failing_if(true)
    }

    pub fn warning(code: ProblemCode, what: String) -> Self {
        Self {
            code,
            severity: ProblemSeverity::Warning,
            what,
            subject: None,
            service: None,
            line: None,
        }
    }

    #[must_use]
    pub fn failing_if(mut self, fails: bool) -> Self {
        if fails {
            self.severity = ProblemSeverity::Failure;
        }
        self
    }

    #[must_use]
    pub fn of_service(self, name: impl Into<String>) -> Self {
        Self {
            service: Some(name.into()),
            ..self
        }
    }

    pub fn fails(&self) -> bool {
        self.severity == ProblemSeverity::Failure
    }

    pub fn is_risk(&self) -> bool {
        self.severity == ProblemSeverity::Risk
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SeverityFields", into = "SeverityFields")]
pub enum ProblemSeverity {
    Warning,
    /// The deploy is refused unless the request accepts the code.
    Risk,
    /// The deploy is refused.
    Failure,
}

/// A severity in the API.
#[derive(Serialize, Deserialize)]
struct SeverityFields {
    fails: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    risk: bool,
}

impl From<SeverityFields> for ProblemSeverity {
    fn from(fields: SeverityFields) -> Self {
        match fields {
            SeverityFields { fails: true, .. } => Self::Failure,
            SeverityFields { risk: true, .. } => Self::Risk,
            _ => Self::Warning,
        }
    }
}

impl From<ProblemSeverity> for SeverityFields {
    fn from(severity: ProblemSeverity) -> Self {
        Self {
            fails: severity == ProblemSeverity::Failure,
            risk: severity == ProblemSeverity::Risk,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_severity_is_sent_as_the_released_fields() {
        for (severity, fields) in [
            (ProblemSeverity::Warning, r#""fails":false"#),
            (ProblemSeverity::Risk, r#""fails":false,"risk":true"#),
            (ProblemSeverity::Failure, r#""fails":true"#),
        ] {
            let mut problem = StackProblem::warning(ProblemCode::HostDropped, "why".to_owned());
            problem.severity = severity;
            let json = format!(r#"{{"code":"host_dropped",{fields},"what":"why"}}"#);
            assert_eq!(serde_json::to_string(&problem).unwrap(), json);
            assert_eq!(
                serde_json::from_str::<StackProblem>(&json).unwrap(),
                problem
            );
        }
    }
}
