//! Whether any node may run a service. If none may, Swarm waits without a word.

use std::net::IpAddr;

use serde_json::Value;

use super::json::{items, string};
use super::{Node, Spec};
use crate::spec::address::network;
use crate::spec::machine::Machine;
use crate::spec::pins::pinned_by;

impl Spec {
    /// The service's constraints, if no node that takes tasks meets all of them.
    pub fn unmet_constraints(&self, nodes: &[Node]) -> Option<String> {
        let mut wanted: Vec<&str> = self.constraints().collect();
        // The agents give a node that label when they see the service, and then the rest must fit that node.
        wanted.retain(|constraint| {
            pinned_by(constraint).is_none() && Machine::of_constraint(constraint).is_none()
                || nodes.iter().any(|node| node.meets(constraint))
        });
        let is_met = nodes
            .iter()
            .filter(|node| node.is_schedulable())
            .any(|node| wanted.iter().all(|constraint| node.meets(constraint)));
        (!is_met && !wanted.is_empty()).then(|| wanted.join(", "))
    }
}

impl Node {
    /// What this program does not know may be met.
    pub fn meets(&self, constraint: &str) -> bool {
        let (is_equal, parts) = match constraint.split_once("!=") {
            Some(parts) => (false, Some(parts)),
            None => (true, constraint.split_once("==")),
        };
        let Some((key, value)) = parts else {
            return true;
        };
        let key = key.trim();
        let has = match key.to_ascii_lowercase().as_str() {
            "node.id" => self.id(),
            "node.hostname" => self.hostname(),
            "node.ip" => {
                let address = self.address().parse::<IpAddr>().ok();
                let both = address.zip(network(value.trim()).ok());
                return both
                    .is_none_or(|(address, network)| network.contains(&address) == is_equal);
            }
            "node.role" => self.role_name(),
            "node.platform.os" => self.os(),
            "node.platform.arch" => self.architecture(),
            lower => match (key.get(12..), key.get(14..)) {
                (Some(label), _) if lower.starts_with("node.labels.") => self.label(label),
                (_, Some(label)) if lower.starts_with("engine.labels.") => {
                    string(&self.engine_labels()[label])
                }
                _ => return true,
            },
        };

        has.eq_ignore_ascii_case(value.trim()) == is_equal
    }

    /// Whether the node can run an image that is built for `platforms`. An empty list or field matches any node.
    pub(crate) fn has_platform(&self, platforms: &Value) -> bool {
        fn normalized(name: &Value) -> &str {
            match string(name) {
                "x86_64" => "amd64",
                "aarch64" => "arm64",
                other => other,
            }
        }
        let own = &self["Description"]["Platform"];
        let matches = |platform: &Value| {
            ["OS", "Architecture"].into_iter().all(|key| {
                let wanted = normalized(&platform[key]);
                wanted.is_empty() || wanted == normalized(&own[key])
            })
        };
        items(platforms).next().is_none() || items(platforms).any(matches)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_service_without_a_node_says_what_it_wants() {
        let node = |name: &str, disk: Option<&str>, takes: &str| {
            json!({
                "ID": name,
                "Spec": { "Role": "manager", "Availability": takes, "Labels": { "disk": disk } },
                "Status": { "State": "ready" },
                "Description": {
                    "Hostname": name, "Platform": { "OS": "linux" },
                    "Engine": { "Labels": { "zone": "a" } },
                },
            })
        };
        let nodes = vec![
            Node(node("s1", Some("ssd"), "active")),
            Node(node("s2", None, "active")),
            Node(node("s3", None, "drain")),
        ];
        for (constraints, fits) in [
            (&[][..], true),
            (&["node.labels.disk == ssd"], true),
            (&["node.labels.disk==SSD", "node.hostname == s1"], true),
            (&["node.labels.disk == ssd", "node.hostname != s1"], false),
            (&["node.hostname == s3"], false),
            (&["node.role==worker"], false),
            (
                &["engine.labels.zone == a", "node.platform.os == linux"],
                true,
            ),
            (&["node.ip == 10.0.0.0/8"], true),
        ] {
            let spec =
                Spec(json!({ "TaskTemplate": { "Placement": { "Constraints": constraints } } }));
            let unmet = spec.unmet_constraints(&nodes);
            assert_eq!(unmet, (!fits).then(|| constraints.join(", ")));
        }
        assert_eq!(Spec(json!({})).unmet_constraints(&nodes), None);
    }
}
