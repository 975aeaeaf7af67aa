//! The JSON that describes the impact of an operator's action. The agent sends it, and the CLI reads it.

use serde::{Deserialize, Serialize};

/// The consequences of an action, determined before the action is taken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[serde(rename = "Price")]
pub struct Impact {
    /// The node that leaves or is removed. Empty if the action does not concern a node.
    pub node: String,
    /// The consequences as full sentences, the most serious first. Empty if none needs a confirmation.
    pub costs: Vec<String>,
    /// What the action would destroy permanently: `cluster`, `quorum` or `swarm`. The agent refuses the action unless
    /// `?force=` has this value.
    pub loses: Option<String>,
}
