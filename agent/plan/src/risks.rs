//! Risks: what a request may cost, if Swarmer cannot avoid that by itself (safety.md, K1). The server refuses the
//! request until it names the code of each risk. The codes are stable, and `docs/reference/risks.md` lists them.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::problem_code::ProblemCode;

/// The code of the refusal, in the header `X-Swarmer-Error`.
pub const NOT_ACCEPTED: &str = "risk_not_accepted";
/// The code of the refusal of a request whose confirmed plan is no longer the present one.
pub const PLAN_CHANGED: &str = "plan_changed";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Risk {
    pub code: ProblemCode,
    /// What would happen, and how to avoid it.
    pub what: String,
}

impl Risk {
    pub fn new(code: ProblemCode, what: impl Into<String>) -> Self {
        Self {
            code,
            what: what.into(),
        }
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "risk {}: {}", self.code, self.what)
    }
}

/// The codes that a request names. As text, they are separated by commas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted(pub BTreeSet<String>);

impl Accepted {
    pub fn parse(list: &str) -> Self {
        let codes = list.split(',').filter(|code| !code.is_empty());
        Self(codes.map(str::to_owned).collect())
    }

    pub fn of(risks: &[Risk]) -> Self {
        Self(risks.iter().map(|risk| risk.code.to_string()).collect())
    }

    pub fn contains(&self, code: &ProblemCode) -> bool {
        self.0.contains(code.as_str())
    }

    /// Fails with the risks that are not named.
    pub fn check(&self, risks: impl IntoIterator<Item = Risk>) -> Result<(), NotAccepted> {
        let risks = risks.into_iter();
        let risks: Vec<Risk> = risks.filter(|risk| !self.contains(&risk.code)).collect();
        risks.is_empty().ok_or(NotAccepted { risks })
    }
}

impl fmt::Display for Accepted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(String::as_str)).join(","))
    }
}

/// The refusal of a request, and the body of its response with status 409.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "nothing was changed, because these risks were not accepted: {}",
    Accepted::of(risks)
)]
pub struct NotAccepted {
    pub risks: Vec<Risk>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem_code::ProblemCode;

    #[test]
    fn k1_a_request_must_name_each_kind_of_its_risks() {
        let risks = [
            Risk::new(ProblemCode::HostDropped, "a"),
            Risk::new(ProblemCode::HostDropped, "b"),
            Risk::new(ProblemCode::PortOfSsh, "c"),
        ];
        for (named, refused) in [
            ("", "host_dropped,port_of_ssh"),
            ("host_dropped,other", "port_of_ssh"),
            ("host,port", "host_dropped,port_of_ssh"),
            ("port_of_ssh,host_dropped", ""),
        ] {
            let left = Accepted::parse(named).check(risks.clone()).err();
            let left = left.map(|refusal| Accepted::of(&refusal.risks));
            assert_eq!(left.unwrap_or_default().to_string(), refused, "{named}");
        }
    }
}
