//! What a service needs from its node apart from its volumes, and which services cannot share a node.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::json::{endpoint_ports, items, string};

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
    #[must_use]
    pub fn of(spec: &Value) -> Self {
        let task = &spec["TaskTemplate"];
        let reserved = |key: &str| task["Resources"]["Reservations"][key].as_u64().unwrap_or(0);
        let on_host = endpoint_ports(spec).filter(|port| port["PublishMode"] == "host");
        let host_ports = on_host.filter_map(|port| {
            let number = port["PublishedPort"]
                .as_u64()
                .filter(|number| *number > 0)?;
            let protocol = Some(string(&port["Protocol"])).filter(|protocol| !protocol.is_empty());
            Some(format!("{number}/{}", protocol.unwrap_or("tcp")))
        });
        Self {
            memory: reserved("MemoryBytes"),
            nano_cpus: reserved("NanoCPUs"),
            host_ports: host_ports.collect(),
            spreads: items(&task["Placement"]["Preferences"]).next().is_some(),
        }
    }

    /// Whether a task takes something from its node that other tasks then cannot have.
    #[must_use]
    pub fn reserves(&self) -> bool {
        self.memory > 0 || self.nano_cpus > 0 || !self.host_ports.is_empty()
    }
}
