//! Accessors for Docker's raw JSON. A value that is missing or has another type reads as empty.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde_json::Value;
use swarmer_core::model::UnixMillis;

use crate::spec::{Service, Spec, Task};

/// The elements of an array.
pub fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Like [`items`], for changes. `value` is the result of a lookup, which adds no key.
pub fn items_mut(value: Option<&mut Value>) -> impl Iterator<Item = &mut Value> {
    value.and_then(Value::as_array_mut).into_iter().flatten()
}

/// The keys and values of an object.
pub fn entries(value: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let all = value.as_object().into_iter().flatten();
    all.map(|(key, value)| (key.as_str(), value))
}

/// The labels of a service's or a container's specification.
pub fn labels(spec: &Value) -> impl Iterator<Item = (&str, &str)> {
    entries(&spec["Labels"]).map(|(key, value)| (key, string(value)))
}

pub fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// A timestamp, or 0 if it is missing.
pub fn unix_millis(timestamp: &Value) -> UnixMillis {
    let parsed = string(timestamp).parse::<Timestamp>();
    let millis = parsed.map_or(0, Timestamp::as_millisecond);
    UnixMillis(u64::try_from(millis).unwrap_or(0))
}

/// The container settings in a service's specification.
pub fn container_spec(spec: &Spec) -> &Value {
    spec.container().0
}

/// Tasks, grouped so that finding those of each service does not read all tasks again.
pub struct TasksByService<'t>(BTreeMap<&'t str, Vec<&'t Task>>);

impl<'t> TasksByService<'t> {
    pub fn new(tasks: impl IntoIterator<Item = &'t Task>) -> Self {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for task in tasks {
            let service = task.service_id();
            groups.entry(service).or_default().push(task);
        }
        Self(groups)
    }

    /// Returns the tasks of a service, in the order in which Docker has listed them.
    pub fn of(&self, service: &Service) -> impl Iterator<Item = &'t Task> {
        let own = self.0.get(service.id());
        own.into_iter().flatten().copied()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_service_gets_only_its_own_tasks_in_their_order() {
        let tasks = [("3", "web"), ("2", "db"), ("1", "web")];
        let tasks = tasks.map(|(id, service)| Task(json!({ "ID": id, "ServiceID": service })));
        let grouped = TasksByService::new(&tasks);
        for (service, expected) in [("web", &["3", "1"][..]), ("db", &["2"]), ("new", &[])] {
            let service = Service(json!({ "ID": service }));
            let own = grouped.of(&service).map(|task| string(&task["ID"]));
            assert_eq!(own.collect::<Vec<_>>(), expected);
        }
    }
}
