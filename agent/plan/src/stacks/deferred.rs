//! The settings that version 0.3.0 ignored. An upgrade must not restart a database, so an existing service with
//! data gets them only when it is edited.

use serde_json::Value;

use super::stack_changes::{ServiceChanges, StackProblem};
use crate::spec::json::{container_spec, items, string};
use crate::spec::labels::{IMAGE_LABEL, SHARED_LABEL};
use crate::spec::stack::PORT_CHECK;

/// The lists of words whose quotes version 0.3.0 did not compare.
const COMMANDS: [&str; 3] = ["/Command", "/Args", "/Healthcheck/Test"];

/// Returns `wanted` with the `present` value of each such setting. `is_pulled_by_policy`: only `pull_policy` has
/// looked for a newer image.
#[must_use]
pub fn without_new_settings(present: &Value, wanted: &Value, is_pulled_by_policy: bool) -> Value {
    let (mut spec, old) = (wanted.clone(), container_spec(present));
    let tag = |spec: &Value| {
        string(&spec["Labels"][IMAGE_LABEL])
            .split('@')
            .next()
            .map(str::to_owned)
    };
    if is_pulled_by_policy && tag(present) == tag(wanted) {
        spec["Labels"][IMAGE_LABEL] = present["Labels"][IMAGE_LABEL].clone();
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = old["Image"].clone();
    }
    let new = &mut spec["TaskTemplate"]["ContainerSpec"];
    if let Some(variables) = new.get_mut("Env").and_then(Value::as_array_mut) {
        variables
            .retain(|one| string(one).contains('=') || items(&old["Env"]).any(|had| had == one));
    }
    if let Some(labels) = new.get_mut("Labels").and_then(Value::as_object_mut) {
        labels.retain(|key, value| value != "" || old["Labels"][key] == "");
    }
    if new["StopGracePeriod"] == 0 && old["StopGracePeriod"].is_null() {
        new["StopGracePeriod"] = Value::Null;
    }
    let line = |words: &Value| items(words).map(string).collect::<Vec<_>>().join(" ");
    for path in COMMANDS {
        if let (Some(new), Some(old)) = (new.pointer_mut(path), old.pointer(path))
            && line(new) == line(old)
        {
            new.clone_from(old);
        }
    }
    for (list, name) in [("Configs", "ConfigName"), ("Secrets", "SecretName")] {
        let references = new
            .get_mut(list)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten();
        for reference in references.filter(|one| is_shipped(string(&one[name]))) {
            let mut had = items(&old[list]).map(|one| &one["File"]);
            let had = had.find(|file| file["Name"] == reference["File"]["Name"]);
            let is_private = reference["File"]["Mode"]
                .as_u64()
                .is_some_and(|mode| mode.trailing_zeros() >= 6);
            if let Some(file) = had.filter(|_| is_private) {
                reference["File"] = file.clone();
            }
        }
    }
    leave_out_backend_settings(present, &mut spec);
    spec
}

/// Leaves out what `swarmer up` adds to a web server's backend, so that its new container can start first.
fn leave_out_backend_settings(present: &Value, spec: &mut Value) {
    let old = container_spec(present);
    let starts_first = spec["UpdateConfig"]["Order"] == "start-first";
    let new = &mut spec["TaskTemplate"]["ContainerSpec"];
    let is_added = items(&new["Healthcheck"]["Test"]).any(|word| word == PORT_CHECK);
    if is_added && old["Healthcheck"]["Test"][0].is_null() {
        new["Healthcheck"] = old["Healthcheck"].clone();
    }
    let mounts = new.get_mut("Mounts").and_then(Value::as_array_mut);
    let mut has_exclusive_data = false;
    for mount in mounts.filter(|_| starts_first).into_iter().flatten() {
        let was_exclusive = items(&old["Mounts"]).any(|had| {
            had["Source"] == mount["Source"]
                && had["VolumeOptions"]["Labels"][SHARED_LABEL].is_null()
        });
        let labels = mount.pointer_mut("/VolumeOptions/Labels");
        if let Some(labels) = labels
            .and_then(Value::as_object_mut)
            .filter(|_| was_exclusive)
        {
            has_exclusive_data |= labels.remove(SHARED_LABEL).is_some();
        }
    }
    if has_exclusive_data {
        spec["UpdateConfig"]["Order"] = present["UpdateConfig"]["Order"].clone();
    }
}

/// The name of a config or secret that replaces a bind-mounted file ends with a hash.
fn is_shipped(name: &str) -> bool {
    let hash = name.rsplit('-').next().unwrap_or_default();
    hash.len() == 8 && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// `changes` are those that the deploy leaves out.
#[must_use]
pub fn warning(changes: &ServiceChanges) -> StackProblem {
    let (name, mut keys) = (&changes.name, changes.keys());
    keys.retain(|key| !key.starts_with("deploy."));
    StackProblem {
        service: Some(name.clone()),
        ..StackProblem::warning(
            "setting_deferred",
            format!(
                "{name} has data, so it is not restarted for settings that earlier versions of Swarmer ignored: {}. They apply with the service's next change",
                keys.join(", ")
            ),
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::stacks::stack_changes::service_changes;

    fn spec(container: &Value) -> Value {
        json!({ "Labels": { IMAGE_LABEL: "db:1" }, "TaskTemplate": { "ContainerSpec": container } })
    }

    fn key(name: &str, mode: u32) -> Value {
        json!({ "Secrets": [{ "SecretName": name, "File": { "Name": "/key", "Mode": mode } }] })
    }

    fn check(test: &[&str], retries: u32) -> Value {
        json!({ "Healthcheck": { "Test": test, "Retries": retries, "StartPeriod": 1 } })
    }

    #[test]
    fn a_backend_with_data_keeps_its_container_until_it_is_edited() {
        let backend = |mut container: Value, labels: Value, order: Option<&str>| {
            let options = json!({ "Labels": labels });
            container["Mounts"] = json!([{ "Source": "media", "VolumeOptions": options }]);
            let mut spec = spec(&container);
            spec["UpdateConfig"]["Order"] = json!(order);
            spec
        };
        let (shared, first) = (json!({ SHARED_LABEL: "true" }), Some("start-first"));
        let (added, own) = (["CMD", "x", PORT_CHECK], ["CMD", "x"]);
        for (had, was_shared, test, restarts, order) in [
            (&[][..], false, &added[..], false, None),
            (&[], true, &added, false, first),
            (&own, false, &own, false, None),
            (&[], true, &own, true, first),
            (&own, true, &added, true, first),
            (&["NONE"], true, &added, true, first),
        ] {
            let labels = if was_shared {
                shared.clone()
            } else {
                json!({})
            };
            let present = backend(check(had, u32::from(had == test)), labels, None);
            let wanted = backend(check(test, 1), shared.clone(), first);
            assert!(service_changes("web", Some(&present), &wanted).replaces_tasks());
            let kept = without_new_settings(&present, &wanted, false);
            let found = service_changes("web", Some(&present), &kept).replaces_tasks();
            let found = (found, kept["UpdateConfig"]["Order"].as_str());
            assert_eq!(found, (restarts, order), "{had:?} {was_shared} {test:?}");
        }
    }

    #[test]
    fn only_what_version_0_3_ignored_is_left_out() {
        let shipped = "shop_key-0a1b2c3d";
        for (present, wanted, is_pulled_by_policy, restarts) in [
            (
                json!({ "Env": ["A=1"] }),
                json!({ "Env": ["A=1", "DEBUG"] }),
                false,
                false,
            ),
            (
                json!({ "Env": ["A=1"] }),
                json!({ "Env": ["A=2", "DEBUG"] }),
                false,
                true,
            ),
            (
                json!({ "Env": ["A=1"] }),
                json!({ "Env": ["A"] }),
                false,
                true,
            ),
            (
                json!({ "Args": ["a", "b"] }),
                json!({ "Args": ["a b"] }),
                false,
                false,
            ),
            (
                json!({ "Args": ["a", "b"] }),
                json!({ "Args": ["a c"] }),
                false,
                true,
            ),
            (
                json!({ "User": "a" }),
                json!({ "User": "a", "Labels": { "x": "" } }),
                false,
                false,
            ),
            (key(shipped, 0o444), key(shipped, 0o400), false, false),
            (key(shipped, 0o444), key(shipped, 0o555), false, true),
            (key("shop_key", 0o444), key("shop_key", 0o400), false, true),
            (
                json!({ "Image": "db:1@a" }),
                json!({ "Image": "db:1@b" }),
                true,
                false,
            ),
            (
                json!({ "Image": "db:1@a" }),
                json!({ "Image": "db:1@b" }),
                false,
                true,
            ),
        ] {
            let (present, wanted) = (spec(&present), spec(&wanted));
            assert!(service_changes("db", Some(&present), &wanted).replaces_tasks());
            let kept = without_new_settings(&present, &wanted, is_pulled_by_policy);
            let found = service_changes("db", Some(&present), &kept).replaces_tasks();
            assert_eq!(found, restarts, "{wanted}");
        }
    }
}
