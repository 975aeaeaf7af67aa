//! Docker's values as Compose files have them.

use serde_json::{Map, Value, json};
use swarmer_plan::spec::json::{self, items, string};
use swarmer_plan::spec::labels::FINISHED_LABEL;
use swarmer_plan::stacks::stack_changes::canonical::{OWN_LABELS, default};
use swarmer_plan::stacks::stack_changes::facts::{line, port_line, text};

pub(super) type Entries = Map<String, Value>;

/// `None`: it is what Docker does anyway.
pub(super) fn renamed(path: &str, value: &Value) -> Option<Value> {
    let said = text(path, value);
    let default = default(path);
    let name = path.rsplit('.').next().unwrap_or_default();
    // The engine does not fill in these defaults, so somebody has chosen the value.
    let is_chosen = matches!(name, "Parallelism" | "Monitor" | "StopGracePeriod");
    match (name, value) {
        _ if default.as_ref() == Some(value) && !is_chosen => None,
        _ if line(value).is_empty() && !(value.is_number() && default.is_some()) => None,
        ("NanoCPUs" | "MemoryBytes", _) => Some(json!(said)),
        (_, Value::Number(number)) if number.to_string() != said => Some(json!(said)),
        _ => Some(value.clone()),
    }
}

pub(super) fn put(entries: &mut Entries, key: &[String], value: Value) {
    match key {
        [] => {}
        [last] => drop(entries.insert(last.clone(), value)),
        [first, rest @ ..] => {
            let inner = entries.entry(first.clone()).or_insert_with(|| json!({}));
            if let Value::Object(inner) = inner {
                put(inner, rest, value);
            }
        }
    }
}

pub(super) fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.is_empty(),
        _ => false,
    }
}

/// Without those that say nothing.
pub(super) fn entries<const N: usize>(all: [(&str, Value); N]) -> Entries {
    let said = all.into_iter().filter(|(_, value)| !is_blank(value));
    said.map(|(key, value)| (key.to_owned(), value)).collect()
}

/// A dollar sign begins a variable, unless there are two.
pub(super) fn dollars(value: Value) -> Value {
    match value {
        Value::String(text) => json!(text.replace('$', "$$")),
        Value::Array(items) => items.into_iter().map(dollars).collect(),
        Value::Object(entries) => {
            let entries = entries.into_iter();
            entries.map(|(key, value)| (key, dollars(value))).collect()
        }
        other => other,
    }
}

pub(super) fn labels(all: &Value) -> Value {
    let is_own = |name| OWN_LABELS.contains(&name) || name == FINISHED_LABEL;
    let kept = json::entries(all).filter(|(name, _)| !is_own(*name));
    kept.map(|(name, text)| (name, text.clone())).collect()
}

pub(super) fn mode(mode: &Value) -> Value {
    let modes = [
        ("Global", "global"),
        ("GlobalJob", "global-job"),
        ("ReplicatedJob", "replicated-job"),
    ];
    let found = modes.iter().find(|(key, _)| !mode[*key].is_null());
    found.map_or(Value::Null, |(_, name)| json!(name))
}

pub(super) fn replicas(mode: &Value) -> Value {
    let count = [
        &mode["Replicated"]["Replicas"],
        &mode["ReplicatedJob"]["MaxConcurrent"],
    ];
    let count = count.into_iter().find(|count| !count.is_null());
    count
        .filter(|count| **count != 1)
        .cloned()
        .unwrap_or_default()
}

pub(super) fn preferences(placement: &Value) -> Value {
    let all = items(&placement["Preferences"]);
    all.map(|preference| json!({ "spread": preference["Spread"]["SpreadDescriptor"] }))
        .collect()
}

pub(super) fn generic(reserved: &Value) -> Value {
    let counted = items(reserved).map(|resource| &resource["DiscreteResourceSpec"]);
    let counted = counted.filter(|resource| !resource.is_null());
    let spec = |resource: &Value| json!({ "kind": resource["Kind"], "value": resource["Value"] });
    counted
        .map(|resource| json!({ "discrete_resource_spec": spec(resource) }))
        .collect()
}

pub(super) fn environment(pairs: &Value) -> Value {
    let pairs = items(pairs)
        .map(string)
        .map(|pair| match pair.split_once('=') {
            Some((name, value)) => (name.to_owned(), json!(value)),
            None => (pair.to_owned(), Value::Null),
        });
    pairs.collect()
}

/// `ADDRESS NAME` becomes `NAME:ADDRESS`.
pub(super) fn hosts(hosts: &Value) -> Value {
    let hosts = items(hosts).filter_map(|host| string(host).split_once(' '));
    hosts
        .map(|(address, name)| json!(format!("{name}:{address}")))
        .collect()
}

pub(super) fn limits(all: &Value) -> Value {
    let limit = |ulimit: &Value| json!({ "soft": ulimit["Soft"], "hard": ulimit["Hard"] });
    let all = items(all).map(|ulimit| (string(&ulimit["Name"]).to_owned(), limit(ulimit)));
    all.collect()
}

pub(super) fn port(port: &Value) -> Value {
    if port["PublishMode"] != "host" {
        return json!(port_line(port));
    }
    Value::Object(entries([
        ("target", port["TargetPort"].clone()),
        ("published", port["PublishedPort"].clone()),
        ("protocol", port["Protocol"].clone()),
        ("mode", json!("host")),
    ]))
}

/// What another cluster would need to make the same one.
pub(super) fn network(network: &Value) -> Entries {
    let driver = Some(&network["Driver"]).filter(|driver| **driver != "overlay");
    let mut options = network["Options"].clone();
    if let Some(options) = options.as_object_mut() {
        // Docker chooses it.
        options.remove("com.docker.network.driver.overlay.vxlanid_list");
    }
    entries([
        ("driver", driver.cloned().unwrap_or_default()),
        ("driver_opts", options),
        ("internal", network["Internal"].clone()),
        ("attachable", network["Attachable"].clone()),
        ("labels", labels(&network["Labels"])),
    ])
}
