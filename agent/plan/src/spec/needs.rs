//! What a service needs from its node apart from its volumes, and which services cannot share a node.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::spec::Spec;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Needs {
    /// The reserved bytes of one task.
    pub memory: u64,
    pub nano_cpus: u64,
    /// The ports that are published on the task's own node, such as `5432/tcp`.
    pub host_ports: BTreeSet<String>,
    /// The service has a placement preference, so its author wants tasks on different nodes.
    pub spreads: bool,
}

impl Needs {
    pub fn of(spec: &Spec) -> Self {
        let task = spec.template();
        let host_ports = spec
            .ports()
            .filter(|port| port.is_host_mode())
            .filter_map(|port| {
                let number = port.published().filter(|number| *number > 0)?;
                let protocol = port.protocol().filter(|protocol| !protocol.is_empty());
                Some(format!("{number}/{}", protocol.unwrap_or("tcp")))
            });
        Self {
            memory: task.reservations().memory(),
            nano_cpus: task.reservations().nano_cpus(),
            host_ports: host_ports.collect(),
            spreads: task.preferences().next().is_some(),
        }
    }

    /// Whether a task takes something from its node that other tasks then cannot have.
    pub fn reserves(&self) -> bool {
        self.memory > 0 || self.nano_cpus > 0 || !self.host_ports.is_empty()
    }
}
