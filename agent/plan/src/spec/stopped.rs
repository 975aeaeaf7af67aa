//! Services that `swarmer stop` has stopped.
//!
//! Swarm has no stopped state. A replicated service is scaled to 0, and a global one gets a constraint that no node
//! meets. A deploy starts the service again, because the Compose file has neither the label nor the constraint.

use serde_json::Value;

use super::replicas::TEMPORARY_REPLICAS;
use crate::spec::Spec;

/// The number of replicas before the stop. On a scheduled job, the label pauses the schedule.
pub const STOPPED_LABEL: &str = "swarmer:stopped";
/// A restore has found the stopped service without its data. The value has the reasons, which each start shows.
pub const MISSING_DATA_LABEL: &str = "swarmer:stopped.missing-data";
pub(crate) const NO_NODE: &str = "node.id == swarmer-stopped";
/// No node meets this constraint either. A restore stops Swarm's jobs with it, which `swarmer start` does not accept.
pub(crate) const NOT_RESTORED: &str = "node.labels.swarmer.data==restored";

impl Spec {
    /// The earlier replica count of a stopped service. Plain Docker may have started the service, and left the label.
    pub fn stopped_replicas(&self) -> Option<u64> {
        let count = self.find_label(STOPPED_LABEL)?.parse().ok()?;
        let is_off = self.replicas() == Some(0) || self.has_constraint(NO_NODE);
        is_off.then_some(count)
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped_replicas().is_some()
    }

    pub(crate) fn is_held_by_restore(&self) -> bool {
        self.has_constraint(NOT_RESTORED)
    }

    /// `replicas` is the count that [`Self::start`] restores. A stopped service keeps the count that it has stored.
    pub fn stop(&mut self, replicas: u64) {
        if self.is_stopped() {
            return;
        }
        if self.replicas() != Some(0) {
            // Plain Docker has started the service after a restore, and left the label.
            self.remove_label(MISSING_DATA_LABEL);
        }
        self.set_label(STOPPED_LABEL, replicas.to_string());
        // A Compose file may leave the count out.
        if self.is_replicated() {
            self.set_replicas(0);
            self.remove_label(TEMPORARY_REPLICAS);
        } else {
            let all: Value = self.constraints().chain([NO_NODE]).collect();
            self.set_constraints(all);
        }
    }

    /// Undoes [`Self::stop`].
    pub fn start(&mut self) {
        if let Some(count) = self.stopped_replicas() {
            if self.replicas().is_some() {
                self.set_replicas(count);
            }
            // Version 0.5.0 may have given a replicated service the constraint too.
            if self.has_constraint(NO_NODE) {
                let others: Value = self.constraints().filter(|text| *text != NO_NODE).collect();
                self.set_constraints(others);
            }
        }
        self.remove_label(STOPPED_LABEL);
        self.remove_label(MISSING_DATA_LABEL);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_start_restores_the_service_even_after_two_stops() {
        for mode in [
            json!({ "Replicated": { "Replicas": 3 } }),
            json!({ "Global": {} }),
        ] {
            let placement = json!({ "Placement": { "Constraints": ["node.role == worker"] } });
            let running = Spec(json!({ "Labels": {}, "Mode": mode, "TaskTemplate": placement }));
            let mut spec = running.clone();
            spec.stop(3);
            spec.stop(0);
            assert_eq!(spec.stopped_replicas(), Some(3));
            spec.start();
            assert_eq!(spec, running);
        }
    }

    #[test]
    fn a_replicated_service_without_a_count_gets_no_constraint() {
        let mut spec = Spec(json!({ "Mode": { "Replicated": {} } }));
        spec.stop(1);
        assert_eq!((spec.replicas(), spec.constraints().count()), (Some(0), 0));
    }

    #[test]
    fn a_service_that_docker_has_scaled_up_is_not_stopped() {
        let mut spec = Spec(json!({ "Mode": { "Replicated": { "Replicas": 3 } } }));
        spec.stop(3);
        spec["Mode"]["Replicated"]["Replicas"] = json!(1);
        assert!(!spec.is_stopped());
        spec.start();
        assert_eq!(spec.replicas(), Some(1));
    }
}
