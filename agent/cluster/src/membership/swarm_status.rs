//! The last known status of this node's Docker Engine in the Swarm.

use std::fmt;

use swarmer_plan::swarm::Status;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum SwarmStatus {
    #[default]
    Unknown,
    Known(Status),
    /// The engine is not running, judging by its socket.
    Off(String),
    /// The last round failed, for this reason.
    Failed(String),
}

impl SwarmStatus {
    /// Whether the engine takes part in the cluster's Swarm.
    pub fn is_ready(&self) -> bool {
        matches!(self, Self::Known(status) if status.is_ready())
    }

    /// Whether the engine of a leaving node has left the Swarm, or is not going to.
    pub fn is_settled(&self) -> bool {
        matches!(
            self,
            Self::Off(_) | Self::Known(Status::Left | Status::Blocked(_))
        )
    }
}

impl fmt::Display for SwarmStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("not known yet"),
            Self::Known(status) => fmt::Display::fmt(status, f),
            Self::Off(reason) | Self::Failed(reason) => write!(f, "error: {reason}"),
        }
    }
}
