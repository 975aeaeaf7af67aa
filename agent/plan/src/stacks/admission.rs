//! Ties the writes to Docker to a plan whose risks were accepted (safety.md, K1).

use std::ops::Deref;

use super::stack_changes::StackProblem;
use crate::risks::{Accepted, NotAccepted, Risk};

/// A plan with the problems that a review has found.
pub trait Reviewed {
    fn problems(&self) -> &[StackProblem];

    fn risks(&self) -> Vec<Risk> {
        self.problems()
            .iter()
            .filter(|problem| problem.is_risk)
            .map(|problem| Risk::new(problem.code.clone(), &problem.what))
            .collect()
    }
}

/// A plan without a failure, whose risks were all accepted. Whatever writes a requested change to Docker takes one, and
/// only [`Accepted::admit`] makes one.
#[derive(Clone, Debug)]
pub struct Admitted<P>(P);

impl<P> Deref for Admitted<P> {
    type Target = P;

    fn deref(&self) -> &P {
        &self.0
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAdmitted {
    #[error("{0}")]
    Fails(String),
    #[error(transparent)]
    Risks(#[from] NotAccepted),
}

impl Accepted {
    pub fn admit<P: Reviewed>(&self, plan: P) -> Result<Admitted<P>, NotAdmitted> {
        if let Some(problem) = plan.problems().iter().find(|problem| problem.fails) {
            return Err(NotAdmitted::Fails(problem.what.clone()));
        }
        self.check(plan.risks())?;
        Ok(Admitted(plan))
    }
}
