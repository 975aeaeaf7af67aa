//! Decisions for the commands that operate on deployed services: `logs`, `exec`, `run`, `restart`, `scale`, `stop`,
//! `start` and `port-forward`. Services, tasks and nodes come in as Docker's JSON.

pub mod change_check;
pub mod logs;
pub mod maintainers;
pub mod restart;
pub mod run;
pub mod selection;
pub mod stop;
pub mod stream;
pub mod task;
pub mod unguarded;

use serde::{Deserialize, Serialize};

/// Why a command cannot be carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obstacle {
    pub problem: String,
    /// What the operator can do about it.
    pub next: String,
}

impl Obstacle {
    fn new(problem: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            problem: problem.into(),
            next: next.into(),
        }
    }
}
