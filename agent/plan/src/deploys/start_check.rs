//! Recognizes the services that have no tasks on purpose, and the changes that start them.

use crate::deploys::finished::is_finished;
use crate::spec::Spec;
use crate::spec::stack::Stack;
use crate::spec::stopped::{MISSING_DATA_LABEL, NOT_RESTORED};
use crate::stacks::observation::Observation;

/// Whether the service is stopped or scaled to 0. Scheduled jobs and finished commands always have 0 replicas.
pub fn is_idle(spec: &Spec) -> bool {
    let is_scaled_to_zero =
        spec.replicas() == Some(0) && !spec.is_job_template() && !is_finished(spec);
    spec.is_stopped() || spec.is_held_by_restore() || is_scaled_to_zero
}

/// The command that starts an idle service.
pub fn start_command(spec: &Spec) -> String {
    let name = spec.name();
    if spec.is_held_by_restore() {
        format!("docker service update --constraint-rm {NOT_RESTORED} {name}")
    } else if spec.is_stopped() {
        format!("swarmer start {name}")
    } else {
        format!("swarmer scale {name}=1")
    }
}

/// The risk of starting the service, or a run of it, after a restore that has not brought back its data.
pub fn missing_data(present: &Spec) -> Option<String> {
    let reasons = present.find_label(MISSING_DATA_LABEL)?;
    is_idle(present).then(|| {
        format!(
            "{} may start without its data, which the restore has not brought back: {reasons}.",
            present.name()
        )
    })
}

/// Whether replacing the `present` specification with the `wanted` one starts the service.
pub fn starts(present: &Spec, wanted: &Spec) -> bool {
    is_idle(present) && wanted.is_object() && !is_idle(wanted)
}

/// Keeps the restore's label on the services that a deploy does not start, so that their start is checked later.
pub fn keep_missing_data_labels(stack: &mut Stack, present: &Observation) {
    for (name, spec) in stack.services.iter_mut().filter(|(_, spec)| is_idle(spec)) {
        if let Some(service) = present.service(name)
            && let Some(reasons) = service.labels().get(MISSING_DATA_LABEL)
            && is_idle(service.spec())
        {
            spec.set_label(MISSING_DATA_LABEL, reasons.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::Service;

    fn replicated(count: u64) -> Spec {
        Spec(json!({ "Name": "db", "Mode": { "Replicated": { "Replicas": count } } }))
    }

    fn marked(mut spec: Spec) -> Spec {
        spec["Labels"][MISSING_DATA_LABEL] = json!("its volume has no backup");
        spec
    }

    #[test]
    fn every_start_of_a_service_without_its_data_is_a_risk() {
        let stopped = |spec: &Spec| {
            let mut spec = spec.clone();
            spec.stop(1);
            spec
        };
        let global = Spec(json!({ "Name": "db", "Mode": { "Global": {} } }));
        let mut job = replicated(0);
        job["Labels"] = json!({ "swarmer.cron": "@daily" });
        for (present, wanted, expected) in [
            (stopped(&replicated(1)), replicated(1), true),
            (replicated(0), replicated(1), true),
            (stopped(&global), global.clone(), true),
            (stopped(&job), job.clone(), true),
            (stopped(&job), stopped(&job), false),
            (stopped(&replicated(1)), replicated(0), false),
            // Plain Docker has started the service, and has left the label.
            (replicated(1), replicated(2), false),
        ] {
            assert_eq!(missing_data(&present), None);
            let present = marked(present);
            let is_risk = starts(&present, &wanted) && missing_data(&present).is_some();
            assert_eq!(is_risk, expected, "{present} to {wanted}");
        }
    }

    #[test]
    fn only_a_deploy_that_starts_the_service_removes_the_label() {
        let present = Observation {
            services: vec![Service(json!({ "Spec": marked(replicated(0)) }))],
            ..Observation::default()
        };
        for (count, expected) in [(0, marked(replicated(0))), (1, replicated(1))] {
            let mut stack = Stack::default();
            stack.services.insert("db".into(), replicated(count));
            keep_missing_data_labels(&mut stack, &present);
            assert_eq!(stack.services["db"], expected);
        }
    }
}
