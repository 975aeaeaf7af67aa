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

    /// `is_alive` is the state of the node's agent, if it has one. It decides alone while the Swarm awaits the node.
    pub fn is_reachable(self, is_alive: Option<bool>) -> bool {
        is_alive.map_or(self.is_ready(), |is_alive| {
            is_alive && (self.is_ready() || self.is_awaited())
        })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_agent_vouches_for_a_node_after_an_election() {
        for (state, is_alive, expected) in [
            ("ready", None, true),
            ("ready", Some(false), false),
            ("unknown", Some(true), true),
            ("unknown", Some(false), false),
            ("unknown", None, false),
            ("down", Some(true), false),
        ] {
            let node = serde_json::json!({ "Status": { "State": state } });
            let found = NodeView(&node).is_reachable(is_alive);
            assert_eq!(found, expected, "{state}, {is_alive:?}");
        }
    }
}
