//! The JSON that says what an operator's act will cost: the agent writes it, the commands read it.

use serde::{Deserialize, Serialize};

/// What follows from an act, before it happens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[serde(rename = "Price")]
pub struct Impact {
    /// The node that leaves or is removed; empty if the act is not about one.
    pub node: String,
    /// Full sentences, the gravest first. Empty: nothing worth a question.
    pub costs: Vec<String>,
    /// `cluster`, `quorum` or `swarm`: what is lost for good. The agent refuses the act unless
    /// `?force=` names it.
    pub loses: Option<String>,
}
