//! The canonical form of a service's specification: what Swarm acts on, with one spelling for each meaning.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Value, json};

use crate::spec::Spec;
use crate::spec::image_copy::original;
use crate::spec::json::{items, string};
use crate::spec::labels::{ALLOWED_NAMES, ALLOWED_ROUTES, IMAGE_LABEL, STACK_LABEL};

const SECOND: u64 = 1_000_000_000;

/// Docker or the deploy fills these fields in.
const IGNORED: [&str; 7] = [
    "Name",
    "TaskTemplate.ForceUpdate",
    "TaskTemplate.Runtime",
    "TaskTemplate.Placement.Platforms",
    "TaskTemplate.ContainerSpec.Isolation",
    "TaskTemplate.ContainerSpec.Configs.ConfigID",
    "TaskTemplate.ContainerSpec.Secrets.SecretID",
];

/// The deploy adds these labels.
pub const OWN_LABELS: [&str; 4] = [STACK_LABEL, IMAGE_LABEL, ALLOWED_NAMES, ALLOWED_ROUTES];

/// The objects whose keys are the user's own. An empty value in them differs from a missing one.
const MAPS: [&str; 4] = ["Labels", "Sysctls", "Options", "DriverOpts"];

/// The lists whose order has no effect. `docker service update` reorders several of them.
const SETS: [&str; 12] = [
    "Aliases",
    "CapabilityAdd",
    "CapabilityDrop",
    "Configs",
    "Constraints",
    "GenericResources",
    "Groups",
    "Mounts",
    "Networks",
    "Ports",
    "Secrets",
    "Ulimits",
];

/// The value that Swarm uses if the field at this path is missing. `None`: it uses zero, or nothing.
pub fn default(path: &str) -> Option<Value> {
    let policy = ["UpdateConfig.", "RollbackConfig."];
    let policy = policy.iter().find_map(|name| path.strip_prefix(name));
    Some(match policy.unwrap_or(path) {
        "Mode" => json!("replicated"),
        "Mode.Replicated.Replicas"
        | "Mode.ReplicatedJob.MaxConcurrent"
        | "Mode.ReplicatedJob.TotalCompletions"
        | "Parallelism" => json!(1),
        "EndpointSpec.Mode" => json!("vip"),
        "TaskTemplate.ContainerSpec.StopGracePeriod" => json!(10 * SECOND),
        "TaskTemplate.RestartPolicy.Condition" => json!("any"),
        "TaskTemplate.RestartPolicy.Delay" | "Monitor" => json!(5 * SECOND),
        "FailureAction" => json!("pause"),
        "Order" => json!("stop-first"),
        _ => return None,
    })
}

/// Whether Swarm treats this value like a missing field. A [`default`] stays, so that a plan can list it.
fn is_unset(path: &str, name: &str, value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        // The mode of a global service is an empty object.
        Value::Object(fields) => fields.is_empty() && !path.starts_with("Mode."),
        Value::Array(list) => list.is_empty(),
        // Docker replaces a monitoring period of 0 with the default.
        Value::Number(number) => {
            number.as_f64() == Some(0.0) && (name == "Monitor" || default(path).is_none())
        }
        Value::String(text) => matches!(
            (name, text.as_str()),
            (_, "")
                | ("Protocol", "tcp")
                | ("PublishMode", "ingress")
                | ("Propagation", "rprivate")
                | ("Mode", "default")
        ),
        Value::Bool(true) => false,
    }
}

/// Returns the specification without its unset fields, and with its sets in sorted order.
pub(super) fn canonical(spec: &Spec) -> Value {
    field("", spec)
}

/// The items of a list have the path of the list.
fn field(path: &str, value: &Value) -> Value {
    let name = path.rsplit('.').next().unwrap_or_default();
    match (name, value) {
        // The last value of a variable wins.
        ("Env", Value::Array(_)) => {
            let pairs = items(value)
                .map(string)
                .map(|pair| match pair.split_once('=') {
                    Some((name, value)) => (name, json!(value)),
                    None => (pair, Value::Null),
                });
            pairs.collect()
        }
        // A copy in the cluster's registry is the same image as its original.
        ("Image", Value::String(image)) => json!(original(image)),
        // Docker 29 stores addresses in their canonical form.
        ("Nameservers", Value::String(text)) => {
            let address = text.parse::<IpAddr>();
            address.map_or_else(|_| value.clone(), |address| json!(address.to_string()))
        }
        // Docker stores 32 bits, and writes 1.0 as 1.
        ("MaxFailureRatio", Value::Number(number)) => {
            let ratio = number.to_string().parse::<f32>().unwrap_or_default();
            ratio.to_string().parse().unwrap_or_default()
        }
        (_, Value::Array(list)) => {
            let mut list: Vec<Value> = list.iter().map(|item| field(path, item)).collect();
            if SETS.contains(&name) {
                list.sort_by_cached_key(Value::to_string);
            }
            list.into()
        }
        (_, Value::Object(entries)) if MAPS.contains(&name) => {
            let mut entries = entries.clone();
            entries.retain(|key, _| name != "Labels" || !OWN_LABELS.contains(&key.as_str()));
            entries.into()
        }
        (_, Value::Object(given)) => {
            let mut fields = BTreeMap::new();
            for (name, value) in given {
                let path = join(path, name);
                let value = field(&path, value);
                if !IGNORED.contains(&path.as_str()) && !is_unset(&path, name, &value) {
                    fields.insert(name.as_str(), value);
                }
            }
            // Without a policy, Swarm updates one task at a time. A policy without this field means all at once.
            if matches!(path, "UpdateConfig" | "RollbackConfig") {
                fields.entry("Parallelism").or_insert(json!(0));
            }
            fields.into_iter().collect()
        }
        _ => value.clone(),
    }
}

pub(super) fn join(path: &str, name: &str) -> String {
    match path {
        "" => name.to_owned(),
        _ => format!("{path}.{name}"),
    }
}
