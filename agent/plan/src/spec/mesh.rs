//! A service's ports in the routing mesh.
//!
//! Docker has a load balancer for each list of ports that a service's tasks have, and all of them claim the same
//! virtual IP. If tasks with two lists overlap, the ports of both can close for good. So a deploy changes the ports in
//! two updates: first it replaces the tasks with ones that have no such port, and then it adds the new ports.

use std::collections::BTreeSet;

use serde_json::Value;

use super::json::items;
use super::views::PortView;
use super::{Service, Spec};

fn identity(port: PortView<'_>) -> (&str, u64, u64) {
    (
        port.protocol_or_tcp(),
        port.published().unwrap_or(0),
        port.target(),
    )
}

impl Spec {
    /// Each port's protocol, published number and target.
    pub fn mesh_ports(&self) -> BTreeSet<(&str, u64, u64)> {
        self.ports()
            .filter(|port| !port.is_host_mode())
            .map(identity)
            .collect()
    }

    /// Whether a single update of the `present` service would let tasks with different ports overlap.
    pub fn needs_two_updates(&self, present: &Service) -> bool {
        let is_single = |spec: &Self| spec.replicas().is_some_and(|count| count < 2);
        let wanted = self.mesh_ports();
        let before = present.spec().mesh_ports();
        // After a first update that has failed or still runs, some tasks have the ports from before it.
        let has_earlier_tasks = match present.update_state() {
            "paused" | "rollback_paused" => true,
            "updating" => self.container().0 != present.spec().container().0,
            _ => false,
        };
        let differs = if before.is_empty() {
            has_earlier_tasks && present.previous_spec().mesh_ports() != wanted
        } else {
            before != wanted
        };
        let may_overlap = self.starts_first() || !is_single(present.spec()) || !is_single(self);
        !wanted.is_empty() && differs && may_overlap
    }

    /// Sorts the ports as in the `present` service, because Docker treats a different order as a change of ports.
    pub fn keep_port_order(&mut self, present: &Service) {
        let earlier = present
            .spec()
            .ports()
            .chain(present.previous_spec().ports());
        let earlier = Vec::from_iter(earlier.map(identity));
        if let Some(Value::Array(ports)) = self.pointer_mut("/EndpointSpec/Ports") {
            ports.sort_by_key(|port| {
                earlier
                    .iter()
                    .position(|other| *other == identity(PortView(port)))
            });
        }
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
    fn a_failed_first_update_has_left_tasks_with_the_earlier_ports() {
        let ports = |ports| spec(ports, 2, "start-first");
        let service = |state| {
            Service(
                json!({ "Spec": ports(&[]), "PreviousSpec": ports(&[1, 2]), "UpdateStatus": { "State": state } }),
            )
        };
        assert!(ports(&[3]).needs_two_updates(&service("paused")));
        assert!(!ports(&[3]).needs_two_updates(&service("completed")));
        let mut rollback = ports(&[2, 1]);
        assert!(!rollback.needs_two_updates(&service("paused")));
        rollback.keep_port_order(&service("paused"));
        let numbers = rollback
            .ports()
            .filter(|port| !port.is_host_mode())
            .map(PortView::published);
        assert_eq!(Vec::from_iter(numbers), [Some(1), Some(2)]);
    }

    #[test]
    fn tasks_with_different_ports_never_overlap() {
        let cases = [
            (&[1][..], &[1, 2][..], 1, "start-first", true),
            (&[1, 2], &[1], 2, "stop-first", true),
            (&[1, 2], &[2, 1], 2, "start-first", false),
            (&[1], &[2], 1, "stop-first", false),
            (&[1], &[1], 2, "start-first", false),
            (&[], &[1], 2, "start-first", false),
            (&[1], &[], 2, "start-first", false),
        ];
        for (before, after, replicas, order, expected) in cases {
            let mut wanted = spec(after, replicas, order);
            assert_eq!(
                wanted
                    .needs_two_updates(&Service(json!({ "Spec": spec(before, replicas, order) }))),
                expected,
                "{before:?} to {after:?}"
            );
            wanted.remove_mesh_ports();
            assert_eq!(wanted, spec(&[], replicas, order));
        }
    }
}
