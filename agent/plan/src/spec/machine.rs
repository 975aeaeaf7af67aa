//! The constraint that holds a service on the machine of its host directories (safety.md, V10).
//!
//! A host name does not identify a machine, because a blank replacement may have the same one. Each machine therefore
//! keeps a random ID on its disk, and its node in the Swarm gets a label with that ID.

use serde::{Deserialize, Serialize};

use super::json::entries;
use super::pins::names_a_host;
use crate::spec::{Node, Spec};

/// The machine's name follows.
const LABEL: &str = "swarmer.machine.";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Machine {
    /// The host name that it had when it got its first host directory.
    pub name: String,
    /// `None`: its agent has not reported the ID yet, so only the name identifies the machine.
    pub id: Option<String>,
}

impl Machine {
    pub fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            id: None,
        }
    }

    fn of_label(key: &str, id: &str) -> Option<Self> {
        Some(Self {
            name: key.strip_prefix(LABEL)?.to_owned(),
            id: Some(id.to_owned()),
        })
    }

    pub fn of_constraint(constraint: &str) -> Option<Self> {
        let (key, id) = constraint.split_once("==")?;
        Self::of_label(key.trim().strip_prefix("node.labels.")?, id.trim())
    }

    /// The key of its node's label, whose value is the ID.
    pub fn label(&self) -> String {
        format!("{LABEL}{}", self.name)
    }

    fn constraint(&self) -> String {
        match &self.id {
            Some(id) => format!("node.labels.{} == {id}", self.label()),
            None => format!("node.hostname == {}", self.name),
        }
    }
}

impl Node {
    /// The machines that the node is labelled as. It has several labels if its host name has changed.
    pub fn machines(&self) -> impl Iterator<Item = Machine> {
        entries(self.labels()).filter_map(|(key, id)| Machine::of_label(key, id.as_str()?))
    }
}

impl Spec {
    /// The machine that the service is held on by its ID.
    pub fn machine(&self) -> Option<Machine> {
        self.constraints().find_map(Machine::of_constraint)
    }

    /// Removes the constraints that name a machine or a host.
    pub fn release_from_machine(&mut self) {
        let others = self
            .constraints()
            .filter(|text| !names_a_host(text) && Machine::of_constraint(text).is_none());
        self.set_constraints(Vec::from_iter(others.map(str::to_owned)));
    }

    /// Holds the service on this machine instead of its present one, or on none.
    pub fn set_machine(&mut self, machine: Option<&Machine>) {
        let mut wanted: Vec<String> = self
            .constraints()
            .filter(|text| Machine::of_constraint(text).is_none())
            .map(str::to_owned)
            .collect();
        let names_a_node = wanted.iter().any(|text| names_a_host(text));
        let machine = machine.filter(|machine| machine.id.is_some() || !names_a_node);
        wanted.extend(machine.map(Machine::constraint));
        let is_same = wanted.len() == self.constraints().len()
            && wanted.iter().all(|text| self.has_constraint(text));
        if !is_same {
            self.set_constraints(wanted);
        }
    }
}
