//! Reads a Swarm node in Docker's JSON.

use serde_json::Value;
use swarmer_core::model::UnixMillis;

use super::json::unix_millis;
use super::views::ResourcesView;
use super::views::field::{Field, fields, labeled};
use super::views::object::objects;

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

    pub fn name(self) -> &'static str {
        let known = Self::NAMES.iter().find(|(_, candidate)| *candidate == self);
        known.map_or("", |(name, _)| name)
    }
}

objects! {
    /// A node as Docker lists it.
    Node {
        id: &'j str = ID;
        version: u64 = Version.Index;
        updated: UnixMillis = UpdatedAt with unix_millis;
        labels: &'j Value = Spec.Labels;
        role_name: &'j str = Spec.Role;
        availability_name: &'j str = Spec.Availability;
        state_name: &'j str = Status.State;
        address: &'j str = Status.Addr;
        manager_address: &'j str = ManagerStatus.Addr;
        reachability: &'j str = ManagerStatus.Reachability;
        is_leader: bool = ManagerStatus.Leader;
        hostname: &'j str = Description.Hostname;
        os: &'j str = Description.Platform.OS;
        architecture: &'j str = Description.Platform.Architecture;
        resources: ResourcesView<'j> = Description.Resources;
        engine_version: &'j str = Description.Engine.EngineVersion;
        engine_labels: &'j Value = Description.Engine.Labels;
    }
}

labeled!(&'j Self: Node);

impl Node {
    /// Whether the node is connected to the Swarm's leader.
    pub fn is_ready(&self) -> bool {
        self.state_name() == "ready"
    }

    pub fn is_down(&self) -> bool {
        self.state_name() == "down"
    }

    /// Whether a new Swarm leader still waits for the node to connect.
    pub fn is_awaited(&self) -> bool {
        self.state_name() == "unknown"
    }

    /// `is_alive` is the state of the node's agent, if it has one. It decides alone while the Swarm awaits the node.
    pub fn is_reachable(&self, is_alive: Option<bool>) -> bool {
        is_alive.map_or(self.is_ready(), |is_alive| {
            is_alive && (self.is_ready() || self.is_awaited())
        })
    }

    pub fn is_manager(&self) -> bool {
        self.role_name() == "manager"
    }

    pub fn has_availability(&self, availability: Availability) -> bool {
        self.availability_name() == availability.name()
    }

    pub fn is_active(&self) -> bool {
        self.has_availability(Availability::Active)
    }

    pub fn is_paused(&self) -> bool {
        self.has_availability(Availability::Pause)
    }

    pub fn is_drained(&self) -> bool {
        self.has_availability(Availability::Drain)
    }

    /// Whether Swarm may schedule tasks on this node.
    pub fn is_schedulable(&self) -> bool {
        self.is_ready() && self.is_active()
    }
}

pub fn find_node<'j>(nodes: &'j [Node], id: &str) -> Option<&'j Node> {
    nodes.iter().find(|node| node.id() == id)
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
            let node = Node(serde_json::json!({ "Status": { "State": state } }));
            let found = node.is_reachable(is_alive);
            assert_eq!(found, expected, "{state}, {is_alive:?}");
        }
    }
}
