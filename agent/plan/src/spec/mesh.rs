//! A service's ports in the routing mesh.
//!
//! Docker has a load balancer for each list of ports that a service's tasks have, and all of them claim the same
//! virtual IP. If tasks with two lists overlap, the ports of both can close for good. So a deploy changes the ports in
//! two updates: first it replaces the tasks with ones that have no such port, and then it adds the new ports.

use super::Spec;
use super::json::items;
use super::views::PortView;

impl Spec {
    /// Each port's protocol, published number and target, in their order.
    pub fn mesh_ports(&self) -> Vec<(&str, u64, u64)> {
        let ports = self.ports().filter(|port| !port.is_host_mode());
        ports
            .map(|port| {
                (
                    port.protocol_or_tcp(),
                    port.published().unwrap_or(0),
                    port.target(),
                )
            })
            .collect()
    }

    /// Whether a single update from `present` would let tasks with different ports overlap.
    pub fn needs_two_updates(&self, present: &Self) -> bool {
        let is_single = |spec: &Self| spec.replicas().is_some_and(|count| count < 2);
        let before = present.mesh_ports();
        let after = self.mesh_ports();
        !before.is_empty()
            && !after.is_empty()
            && before != after
            && (self.starts_first() || !is_single(present) || !is_single(self))
    }

    pub fn remove_mesh_ports(&mut self) {
        let ports = &mut self["EndpointSpec"]["Ports"];
        *ports = items(ports)
            .filter(|port| PortView(port).is_host_mode())
            .cloned()
            .collect();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn spec(ports: &[u16], replicas: u64, order: &str) -> Spec {
        let ports = ports
            .iter()
            .map(|port| json!({ "PublishedPort": port, "TargetPort": 80 }));
        let on_host = json!({ "PublishedPort": 25, "TargetPort": 25, "PublishMode": "host" });
        Spec(json!({
            "Mode": { "Replicated": { "Replicas": replicas } },
            "UpdateConfig": { "Order": order },
            "EndpointSpec": { "Ports": Vec::from_iter(ports.chain([on_host])) },
        }))
    }

    #[test]
    fn tasks_with_different_ports_never_overlap() {
        let cases = [
            (&[1][..], &[1, 2][..], 1, "start-first", true),
            (&[1, 2], &[1], 2, "stop-first", true),
            (&[1, 2], &[2, 1], 2, "start-first", true),
            (&[1], &[2], 1, "stop-first", false),
            (&[1], &[1], 2, "start-first", false),
            (&[], &[1], 2, "start-first", false),
            (&[1], &[], 2, "start-first", false),
        ];
        for (before, after, replicas, order, expected) in cases {
            let mut wanted = spec(after, replicas, order);
            assert_eq!(
                wanted.needs_two_updates(&spec(before, replicas, order)),
                expected,
                "{before:?} to {after:?}"
            );
            wanted.remove_mesh_ports();
            assert_eq!(wanted, spec(&[], replicas, order));
        }
    }
}
