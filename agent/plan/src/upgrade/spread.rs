//! Which services can get new tasks after a roll, so that these spread over all nodes again. The Swarm itself
//! never moves a task that runs.

use crate::spec::{Service, Spec};

/// The names of those that may, of Docker's own list: replicated ones that keep nothing on their node, and of
/// which an instance runs all the time.
pub fn may_spread(services: &[Service]) -> Vec<String> {
    let mut names: Vec<String> = services
        .iter()
        .map(|service| service.spec())
        .filter(|spec| !keeps_data(spec) && stays_up(spec))
        .map(|spec| spec.name().to_owned())
        .collect();
    names.sort();
    names
}

fn keeps_data(spec: &Spec) -> bool {
    spec.mounts().any(|mount| mount.kind() != "tmpfs")
}

/// Whether an update leaves an instance running. Docker replaces one at a time unless it is told otherwise; 0
/// means all at once.
fn stays_up(spec: &Spec) -> bool {
    let replicas = spec.replicas().unwrap_or(0);
    let at_once = spec.update_parallelism().unwrap_or(1);
    replicas > 0 && (spec.starts_first() || (at_once > 0 && at_once < replicas))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_what_goes_on_running_and_keeps_nothing_gets_new_tasks() {
        let service = |replicas: u64| {
            let mode = json!({ "Replicated": { "Replicas": replicas } });
            json!({ "Name": "web", "Mode": mode, "TaskTemplate": {} })
        };
        let with = |replicas: u64, update: Value| {
            let mut spec = service(replicas);
            spec["UpdateConfig"] = update;
            spec
        };
        let mounting = |kind: &str| {
            let mut spec = service(3);
            spec["TaskTemplate"]["ContainerSpec"] = json!({ "Mounts": [{ "Type": kind }] });
            spec
        };
        let global = json!({ "Name": "web", "Mode": { "Global": {} } });
        let start_first = with(1, json!({ "Order": "start-first" }));
        for (case, spec, may) in [
            ("three", service(3), true),
            ("none", service(0), false),
            ("one on each node", global, false),
            ("a volume", mounting("volume"), false),
            ("a folder of the node", mounting("bind"), false),
            ("memory", mounting("tmpfs"), true),
            ("its only one", service(1), false),
            ("its only one, the next first", start_first, true),
            ("all at once", with(3, json!({ "Parallelism": 0 })), false),
            ("two of three", with(3, json!({ "Parallelism": 2 })), true),
        ] {
            let found = may_spread(&[Service(json!({ "Spec": spec }))]);
            assert_eq!(!found.is_empty(), may, "{case}");
        }
    }
}
