//! Services that `swarmer stop` has stopped.
//!
//! Swarm has no stopped state. A replicated service is scaled to 0, and a global one gets a constraint that no node
//! meets. A deploy starts the service again, because the Compose file has neither the label nor the constraint.

use serde_json::Value;

use super::replicas::TEMPORARY_REPLICAS;
use super::views::SpecView;

/// The number of replicas before the stop. On a scheduled job, the label pauses the schedule.
pub const STOPPED_LABEL: &str = "swarmer:stopped";
/// A restore has found the stopped service without its data. The value has the reasons, which each start shows.
pub const MISSING_DATA_LABEL: &str = "swarmer:stopped.missing-data";
pub(crate) const NO_NODE: &str = "node.id == swarmer-stopped";
/// No node meets this constraint either. A restore stops Swarm's jobs with it, which `swarmer start` does not accept.
pub(crate) const NOT_RESTORED: &str = "node.labels.swarmer.data==restored";

/// The earlier replica count of a stopped service. Plain Docker may have started the service, and left the label.
pub fn stopped_replicas(spec: &Value) -> Option<u64> {
    let count = SpecView(spec).find_label(STOPPED_LABEL)?.parse().ok()?;
    let is_off = SpecView(spec).replicas() == Some(0) || SpecView(spec).has_constraint(NO_NODE);
    is_off.then_some(count)
}

pub fn is_stopped(spec: &Value) -> bool {
    stopped_replicas(spec).is_some()
}

pub(crate) fn is_held_by_restore(spec: &Value) -> bool {
    SpecView(spec).has_constraint(NOT_RESTORED)
}

/// `replicas` is the count that [`start`] restores. A stopped service keeps the count that it has stored.
pub fn stop(spec: &mut Value, replicas: u64) {
    if is_stopped(spec) {
        return;
    }
    if SpecView(spec).replicas() != Some(0) {
        // Plain Docker has started the service after a restore, and left the label.
        SpecView::remove_label(spec, MISSING_DATA_LABEL);
    }
    SpecView::set_label(spec, STOPPED_LABEL, replicas.to_string());
    // A Compose file may leave the count out.
    if SpecView(spec).is_replicated() {
        SpecView::set_replicas(spec, 0);
        SpecView::remove_label(spec, TEMPORARY_REPLICAS);
    } else {
        let all: Value = SpecView(spec).constraints().chain([NO_NODE]).collect();
        SpecView::set_constraints(spec, all);
    }
}

/// Undoes [`stop`].
pub fn start(spec: &mut Value) {
    if let Some(count) = stopped_replicas(spec) {
        if SpecView(spec).replicas().is_some() {
            SpecView::set_replicas(spec, count);
        }
        // Version 0.5.0 may have given a replicated service the constraint too.
        if SpecView(spec).has_constraint(NO_NODE) {
            let others = SpecView(spec).constraints().filter(|text| *text != NO_NODE);
            let others: Value = others.collect();
            SpecView::set_constraints(spec, others);
        }
    }
    SpecView::remove_label(spec, STOPPED_LABEL);
    SpecView::remove_label(spec, MISSING_DATA_LABEL);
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
            let running = json!({ "Labels": {}, "Mode": mode, "TaskTemplate": placement });
            let mut spec = running.clone();
            stop(&mut spec, 3);
            stop(&mut spec, 0);
            assert_eq!(stopped_replicas(&spec), Some(3));
            start(&mut spec);
            assert_eq!(spec, running);
        }
    }

    #[test]
    fn a_replicated_service_without_a_count_gets_no_constraint() {
        let mut spec = json!({ "Mode": { "Replicated": {} } });
        stop(&mut spec, 1);
        assert_eq!(
            (
                SpecView(&spec).replicas(),
                SpecView(&spec).constraints().count()
            ),
            (Some(0), 0)
        );
    }

    #[test]
    fn a_service_that_docker_has_scaled_up_is_not_stopped() {
        let mut spec = json!({ "Mode": { "Replicated": { "Replicas": 3 } } });
        stop(&mut spec, 3);
        spec["Mode"]["Replicated"]["Replicas"] = json!(1);
        assert!(!is_stopped(&spec));
        start(&mut spec);
        assert_eq!(SpecView(&spec).replicas(), Some(1));
    }
}
