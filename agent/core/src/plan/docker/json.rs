//! Accessors for Docker's raw JSON. A value that is missing or has another type reads as empty.

use serde_json::Value;

/// The elements of an array.
pub fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

#[must_use]
pub fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The container settings in a service's specification.
#[must_use]
pub fn container_spec(spec: &Value) -> &Value {
    &spec["TaskTemplate"]["ContainerSpec"]
}
