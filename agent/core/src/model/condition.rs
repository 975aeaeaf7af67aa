//! The health of a node or a URL in one word. The server decides it, and the CLI and the web UI only show it.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Condition {
    Healthy,
    Warning,
    Failing,
    Starting,
    Stopped,
    Leaving,
    Unreachable,
    /// The cluster has no leader, so the answering node has only old reports.
    Unknown,
}
