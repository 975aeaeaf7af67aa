//! Reads a Swarm node in Docker's JSON.

use serde_json::Value;

use super::json::string;

/// Whether a node of the Swarm takes tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Availability {
    /// It takes new tasks.
    #[default]
    Active,
    /// It keeps its tasks and takes no new ones.
    Pause,
    /// Its tasks move to other nodes.
    Drain,
}

impl Availability {
    pub const NAMES: [(&str, Self); 3] = [
        ("active", Self::Active),
        ("pause", Self::Pause),
        ("drain", Self::Drain),
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        let known = Self::NAMES.iter().find(|(_, candidate)| *candidate == self);
        known.map_or("", |(name, _)| name)
    }
}

/// A node as Docker lists it. Null stands for a missing node, which has no state and no availability.
#[derive(Clone, Copy)]
pub struct NodeView<'n>(pub &'n Value);

impl<'n> NodeView<'n> {
    /// The state in Docker's words.
    pub fn state_name(self) -> &'n str {
        string(&self.0["Status"]["State"])
    }

    /// Whether the node is connected to the Swarm's leader.
    pub fn is_ready(self) -> bool {
        self.state_name() == "ready"
    }

    pub fn is_down(self) -> bool {
        self.state_name() == "down"
    }

    /// Whether a new Swarm leader still waits for the node to connect.
    pub fn is_awaited(self) -> bool {
        self.state_name() == "unknown"
    }

    pub fn has_availability(self, availability: Availability) -> bool {
        self.0["Spec"]["Availability"] == availability.name()
    }

    pub fn is_active(self) -> bool {
        self.has_availability(Availability::Active)
    }

    pub fn is_paused(self) -> bool {
        self.has_availability(Availability::Pause)
    }

    pub fn is_drained(self) -> bool {
        self.has_availability(Availability::Drain)
    }

    /// Whether Swarm may schedule tasks on this node.
    pub fn is_schedulable(self) -> bool {
        self.is_ready() && self.is_active()
    }
}
