//! The key `deploy`: how many tasks, where, with how much, and how they are replaced.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarmer_core::config::field::Field;

use super::keys::Keys;

pub const MAX_REPLICAS: u64 = 10_000;

pub(super) struct Deploy {
    pub(super) labels: Option<BTreeMap<String, String>>,
    pub(super) mode: Value,
    /// How the service's name is resolved.
    pub(super) endpoint: Option<String>,
    pub(super) resources: Value,
    pub(super) restart: Option<Value>,
    pub(super) placement: Value,
    pub(super) update: Option<Value>,
    pub(super) rollback: Option<Value>,
}

impl Deploy {
    pub(super) fn read(mut keys: Keys<'_, '_>) -> Self {
        Self {
            labels: keys.texts("labels"),
            mode: mode(&mut keys),
            endpoint: keys.word("endpoint_mode", &["vip", "dnsrr"]),
            resources: resources(keys.map_or_empty("resources")),
            restart: keys.map("restart_policy").map(|mut policy| {
                json!({
                    "Condition": policy.word("condition", &["none", "on-failure", "any"]),
                    "Delay": policy.duration("delay"),
                    "MaxAttempts": policy.number::<u64>("max_attempts"),
                    "Window": policy.duration("window"),
                })
            }),
            placement: placement(keys.map_or_empty("placement")),
            update: keys.map("update_config").map(update),
            rollback: keys.map("rollback_config").map(update),
        }
    }
}

fn mode(keys: &mut Keys<'_, '_>) -> Value {
    let modes = ["replicated", "global", "replicated-job", "global-job"];
    let mode = keys.word("mode", &modes);
    let is_global = mode
        .as_deref()
        .is_some_and(|mode| mode.starts_with("global"));
    if is_global && let Some(field) = keys.take("replicas") {
        keys.wrong(
            &field,
            "no `replicas` key, because a global service runs one task on each node",
        );
    }
    let replicas = replicas(keys, "replicas");
    match mode.as_deref() {
        Some("global") => json!({ "Global": {} }),
        Some("global-job") => json!({ "GlobalJob": {} }),
        Some("replicated-job") => {
            json!({ "ReplicatedJob": { "MaxConcurrent": replicas, "TotalCompletions": replicas } })
        }
        _ => json!({ "Replicated": { "Replicas": replicas } }),
    }
}

pub(super) fn replicas(keys: &mut Keys<'_, '_>, key: &str) -> Option<u64> {
    let expected = format!("a number up to the limit of {MAX_REPLICAS} replicas");
    keys.parsed(key, &expected, |text| {
        text.parse().ok().filter(|count| *count <= MAX_REPLICAS)
    })
}

fn resources(mut keys: Keys<'_, '_>) -> Value {
    let limits = keys.map("limits").map(|mut limits| {
        json!({
            "NanoCPUs": limits.processors("cpus"),
            "MemoryBytes": limits.bytes("memory"),
            "Pids": limits.number::<i64>("pids"),
        })
    });
    let reservations = keys.map("reservations").map(|mut kept| {
        let generic = kept.items("generic_resources").into_iter().map(|item| {
            let mut item = Keys::new(item, kept.errors);
            let mut spec = item.map_or_empty("discrete_resource_spec");
            let kind = spec.text("kind");
            let value = spec.number::<i64>("value");
            json!({ "DiscreteResourceSpec": { "Kind": kind, "Value": value } })
        });
        let generic: Vec<Value> = generic.collect();
        json!({
            "NanoCPUs": kept.processors("cpus"),
            "MemoryBytes": kept.bytes("memory"),
            "GenericResources": generic,
        })
    });
    json!({ "Limits": limits, "Reservations": reservations })
}

fn placement(mut keys: Keys<'_, '_>) -> Value {
    let preferences = keys.items("preferences").into_iter().map(|item| {
        let spread = Keys::new(item, keys.errors).text("spread");
        json!({ "Spread": { "SpreadDescriptor": spread } })
    });
    let preferences: Vec<Value> = preferences.collect();
    json!({
        "Constraints": keys.list("constraints"),
        "Preferences": preferences,
        "MaxReplicas": keys.number::<u64>("max_replicas_per_node"),
    })
}

fn update(mut keys: Keys<'_, '_>) -> Value {
    json!({
        "Parallelism": keys.number::<u64>("parallelism").unwrap_or(1),
        "Delay": keys.duration("delay"),
        "FailureAction": keys.word("failure_action", &["pause", "continue", "rollback"]),
        "Monitor": keys.duration("monitor"),
        "MaxFailureRatio": keys.number::<f64>("max_failure_ratio").unwrap_or_default(),
        "Order": keys.word("order", &["start-first", "stop-first"]),
    })
}

/// The old key `restart`, which a Swarm knows as `deploy.restart_policy`.
pub(super) fn restart(field: &Field<'_>, keys: &Keys<'_, '_>) -> Option<Value> {
    let text = field.scalar().unwrap_or_default();
    let (policy, attempts) = match text.split_once(':') {
        Some((policy, attempts)) => (policy, attempts.parse::<u64>().ok()),
        None => (text.as_str(), Some(0)),
    };
    match (policy, attempts) {
        ("always" | "unless-stopped", Some(0)) => Some(json!({ "Condition": "any" })),
        ("on-failure", Some(attempts)) => {
            Some(json!({ "Condition": "on-failure", "MaxAttempts": attempts }))
        }
        _ => {
            let expected = "always or on-failure, or deploy.restart_policy.condition: none";
            keys.wrong(field, expected);
            None
        }
    }
}
