//! Chooses the platform of a build, and the nodes that can build it.

use serde_json::{Value, json};
use swarmer_plan::spec::{Node, Spec};
use swarmer_plan::stacks::agent_ports::allowed_nodes;

/// Translates the kernel's name of an architecture, which nodes report, into the name that images use.
fn normalized(architecture: &str) -> &str {
    match architecture {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "armv6l" | "armv7l" => "arm",
        "i386" | "i686" => "386",
        other => other,
    }
}

fn of_node(node: &Node) -> &str {
    normalized(node.architecture())
}

fn of_platform(platform: &str) -> &str {
    normalized(platform.split('/').nth(1).unwrap_or(platform))
}

/// Reduces Docker's list of nodes to what decides a build's platform, for a client without access to the Docker API.
/// It keeps the label of a pinned volume only if the client may see that volume.
pub fn summaries(nodes: &[Node], sees_volume: impl Fn(&str) -> bool) -> Value {
    let summary = |node: &Node| {
        let description = &node["Description"];
        let mut spec = node["Spec"].clone();
        if let Some(Value::Object(labels)) = spec.get_mut("Labels") {
            labels.retain(|key, _| key.strip_prefix("volume.").is_none_or(&sees_volume));
        }
        json!({
            "ID": node["ID"],
            "Spec": spec,
            "Status": { "Addr": node["Status"]["Addr"] },
            "Description": {
                "Hostname": description["Hostname"],
                "Platform": description["Platform"],
                "Engine": { "Labels": description["Engine"]["Labels"] },
            },
        })
    };
    nodes.iter().map(summary).collect()
}

/// The platform of most of the nodes that constraints and pinned volumes allow for these services. Nodes that are down
/// count too, so that an outage does not change the platform and with it every image. A service that shares no node
/// with the services before it is ignored. Of equally common platforms, the first in alphabetical order wins.
pub fn most_common(nodes: &[Node], services: &[&Spec]) -> String {
    let mut allowed: Vec<&Node> = nodes.iter().collect();
    for spec in services {
        let own = allowed_nodes(spec, nodes);
        if allowed.iter().any(|node| own.contains(node)) {
            allowed.retain(|node| own.contains(node));
        }
    }
    let all = allowed.into_iter().map(of_node);
    let all: Vec<&str> = all.filter(|name| !name.is_empty()).collect();
    let others = |name: &str| all.iter().filter(|other| **other != name).count();
    let most = all.iter().copied().min_by_key(|name| (others(name), *name));
    format!("linux/{}", most.unwrap_or("amd64"))
}

/// The names of the nodes that cannot run images of this platform.
pub fn other_nodes<'n>(nodes: &'n [Node], platform: &str) -> Vec<&'n str> {
    nodes
        .iter()
        .filter(|node| !["", of_platform(platform)].contains(&of_node(node)))
        .map(|node| node.hostname())
        .collect()
}

/// In a cluster of mixed architectures, the constraint that keeps a service and its volumes on this platform.
pub fn constraint(nodes: &[Node], platform: &str) -> Option<String> {
    let node = nodes
        .iter()
        .find(|node| of_node(node) == of_platform(platform))?;
    let reported = node.architecture();
    let is_mixed = !other_nodes(nodes, platform).is_empty();
    is_mixed.then(|| format!("node.platform.arch == {reported}"))
}

/// The IDs of the nodes that can build for a platform, best first. Active nodes come first, and among them workers,
/// because a build can take all of a node's CPU time. The order is stable, so that the next build finds the cache.
pub fn builders<'n>(nodes: &'n [Node], platform: &str) -> Vec<&'n str> {
    let can_build = |node: &&Node| node.is_ready() && of_node(node) == of_platform(platform);
    let mut ready: Vec<_> = nodes.iter().filter(can_build).collect();
    ready.sort_by_key(|node| (!node.is_active(), node.is_manager(), node.hostname()));
    ready.into_iter().map(Node::id).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(name: &str, architecture: &str, role: &str, state: &str) -> Value {
        json!({
            "ID": name,
            "Description": { "Hostname": name, "Platform": { "Architecture": architecture } },
            "Spec": { "Role": role, "Availability": "active" },
            "Status": { "State": state },
        })
    }

    #[test]
    fn a_mixed_cluster_builds_for_most_nodes_on_a_ready_worker() {
        let nodes = vec![
            Node(node("a", "x86_64", "manager", "ready")),
            Node(node("b", "aarch64", "manager", "ready")),
            Node(node("c", "aarch64", "worker", "down")),
            Node(node("d", "aarch64", "worker", "ready")),
        ];
        assert_eq!(most_common(&nodes, &[]), "linux/arm64");
        assert_eq!(
            most_common(&[nodes[1].clone(), nodes[0].clone()], &[]),
            "linux/amd64"
        );
        let on_a =
            Spec(json!({ "TaskTemplate": { "Placement": { "Constraints": ["node.id == a"] } } }));
        assert_eq!(most_common(&nodes, &[&on_a]), "linux/amd64");
        assert_eq!(
            constraint(&nodes, "linux/arm64").unwrap(),
            "node.platform.arch == aarch64"
        );
        assert_eq!(constraint(&nodes[1..2], "linux/arm64"), None);
        assert_eq!(other_nodes(&nodes, "linux/arm64/v8"), ["a"]);
        assert_eq!(builders(&nodes, "linux/arm64"), ["d", "b"]);
        assert_eq!(builders(&nodes, "linux/x86_64"), ["a"]);
        assert!(builders(&nodes, "linux/riscv64").is_empty());
    }
}
