//! The Swarm service of a run.
//!
//! The service is created disabled, with zero completions, and is enabled only after its ID has been stored in Raft.
//! A server that was paused may create a run's service a second time, but that service is never enabled (rule J1).

use serde_json::{Value, json};

use crate::access::containers::inherit_access;
use crate::spec::Spec;
use crate::spec::checksum::checksum;
use crate::spec::labels::STACK_LABEL;
use crate::spec::one_off::{LONGEST_PREFIX, RUN_LABEL, RUN_STACK_LABEL, SCHEDULED, run_name_with};
use crate::spec::pins::{ServiceVolumes, constraint};
use crate::spec::replicas::FAILOVER_LABEL;
use crate::spec::views::ContainerSpecView;

/// The name of the run's template.
pub const JOB_LABEL: &str = "swarmer:job";

/// Returns the name of the template, if this is the specification of a run.
pub fn job_of(spec: &Spec) -> Option<&str> {
    spec.find_label(JOB_LABEL)
}

/// A name that must be shortened ends in a hash, because two jobs with the same prefix may be due at the same time.
pub fn service_name(job: &str, id: &str) -> String {
    if job.len() <= LONGEST_PREFIX {
        return run_name_with(job, id);
    }
    let prefix: String = job.chars().take(LONGEST_PREFIX - 9).collect();
    run_name_with(&format!("{prefix}-{:08x}", checksum(job) & 0xffff_ffff), id)
}

/// The disabled service `name` for a run of `template`. `is_pinned` says whether a volume is pinned.
pub fn run_spec(template: &Spec, name: &str, is_pinned: impl Fn(&str) -> bool) -> Spec {
    let job = template.name();
    let mut task = template.template().0.clone();
    task["Networks"] = template.networks_without_aliases();
    task["RestartPolicy"] = json!({ "Condition": "none" });
    let container = &mut task["ContainerSpec"];
    // A volume such as `data-{{.Service.Name}}` must be the same in every run.
    let mounts = container["Mounts"].to_string();
    let mounts = mounts.replace("{{.Service.Name}}", job);
    container["Mounts"] = serde_json::from_str(&mounts).unwrap_or_default();
    // The image's health check is meant for its server, and Swarm kills a task that fails it.
    ContainerSpecView::set_health_check(container, json!({ "Test": ["NONE"] }));
    container["TTY"] = json!(false);
    container["OpenStdin"] = json!(false);
    if let Some(labels) = container.get_mut("Labels").and_then(Value::as_object_mut) {
        labels.remove(STACK_LABEL);
    }
    let mut spec = Spec(json!({
        "Name": name,
        "Labels": {
            JOB_LABEL: job,
            RUN_LABEL: SCHEDULED,
            RUN_STACK_LABEL: template.label(STACK_LABEL),
            FAILOVER_LABEL: "off",
            "SERVICE_IGNORE": "true",
        },
        "EndpointSpec": { "Mode": "dnsrr" },
        "TaskTemplate": task,
    }));
    disable(&mut spec);
    inherit_access(&mut spec, template);
    // The template lacks the constraint of a volume that was pinned a moment ago.
    let service = ServiceVolumes::of(name, &spec);
    for volume in service.mounts.difference(&service.pins) {
        if is_pinned(volume) {
            spec.set_pin(volume, Some(&constraint(volume)));
        }
    }
    spec
}

pub fn disable(spec: &mut Spec) {
    set_completions(spec, 0);
}

pub fn enable(spec: &mut Spec) {
    set_completions(spec, 1);
}

pub(super) fn is_enabled(spec: &Spec) -> bool {
    spec.total_completions() > Some(0)
}

fn set_completions(spec: &mut Spec, count: u64) {
    let job = json!({ "MaxConcurrent": 1, "TotalCompletions": count });
    spec.set_mode(json!({ "ReplicatedJob": job }));
}
