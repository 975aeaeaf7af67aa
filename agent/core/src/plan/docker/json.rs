//! Accessors for Docker's raw JSON. A value that is missing or has another type reads as empty.

use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The elements of an array.
pub fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

#[must_use]
pub fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// A timestamp in Unix milliseconds, or 0 if it is missing.
#[must_use]
pub fn unix_millis(timestamp: &Value) -> u64 {
    let parsed = OffsetDateTime::parse(string(timestamp), &Rfc3339);
    let millis = parsed.map_or(0, |time| time.unix_timestamp_nanos() / 1_000_000);
    u64::try_from(millis).unwrap_or(0)
}

/// The container settings in a service's specification.
#[must_use]
pub fn container_spec(spec: &Value) -> &Value {
    &spec["TaskTemplate"]["ContainerSpec"]
}
