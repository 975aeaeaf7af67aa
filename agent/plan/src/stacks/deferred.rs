//! The settings that version 0.3.0 ignored. An upgrade must not restart a database, so an existing service with
//! data gets them only when it is edited.

use serde_json::Value;

use super::stack_changes::{ServiceChanges, StackProblem};
use crate::problem_code::ProblemCode;
use crate::spec::Spec;
use crate::spec::json::{container_spec, items, items_mut, string};
use crate::spec::labels::SHARED_LABEL;
use crate::spec::stack::PORT_CHECK;
use crate::spec::views::{ContainerSpecView, MountView};

/// The lists of words whose quotes version 0.3.0 did not compare.
const COMMANDS: [&str; 3] = ["/Command", "/Args", "/Healthcheck/Test"];

/// Returns `wanted` with the `present` value of each such setting.
pub fn without_new_settings(present: &Spec, wanted: &Spec) -> Spec {
    let mut spec = wanted.clone();
    let old = container_spec(present);
    let new = &mut spec["TaskTemplate"]["ContainerSpec"];
    if let Some(variables) = new.get_mut("Env").and_then(Value::as_array_mut) {
        variables.retain(|variable| {
            string(variable).contains('=')
                || ContainerSpecView(old).env().any(|had| had == variable)
        });
    }
    if let Some(labels) = new.get_mut("Labels").and_then(Value::as_object_mut) {
        labels.retain(|key, value| value != "" || ContainerSpecView(old).labels()[key] == "");
    }
    if ContainerSpecView(new).stop_grace_period() == Some(0) && old["StopGracePeriod"].is_null() {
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
    keep_file_modes(old, new, |_| true);
    leave_out_backend_settings(present, &mut spec);
    spec
}

/// Keeps a deployed key readable for all users of its container, unless the service names its user. Many images start
/// as root and then switch to a user who could no longer read it. Returns a warning if a mode was kept.
pub fn keep_keys_readable(present: &Spec, wanted: &mut Spec) -> Option<StackProblem> {
    let name = wanted.name().to_owned();
    let new = wanted
        .pointer_mut("/TaskTemplate/ContainerSpec")
        .filter(|new| ContainerSpecView(new).user().is_empty())?;
    let kept = keep_file_modes(container_spec(present), new, |file| file["UID"] == "0").join(", ");
    let what = format!(
        "all users of {name} can still read {kept}, because the program may not run as root. For a private mode, set `user:`"
    );
    (!kept.is_empty())
        .then(|| StackProblem::warning(ProblemCode::SettingDeferred, what).of_service(name))
}

/// Gives the shipped files that are to become private their `old` owner and mode, and returns their paths.
fn keep_file_modes(old: &Value, new: &mut Value, is_meant: impl Fn(&Value) -> bool) -> Vec<String> {
    let is_private = |file: &Value| {
        file["Mode"]
            .as_u64()
            .is_some_and(|mode| mode.trailing_zeros() >= 6)
    };
    let mut kept = Vec::new();
    for (list, name) in [("Configs", "ConfigName"), ("Secrets", "SecretName")] {
        let references = items_mut(new.get_mut(list));
        for reference in references.filter(|reference| is_shipped(string(&reference[name]))) {
            let wanted = &reference["File"];
            let mut had = items(&old[list]).map(|reference| &reference["File"]);
            let had = had.find(|file| file["Name"] == wanted["Name"] && !is_private(file));
            if let Some(file) = had
                && is_private(wanted)
                && is_meant(wanted)
            {
                kept.push(string(&file["Name"]).to_owned());
                reference["File"] = file.clone();
            }
        }
    }
    kept
}

/// Leaves out what `swarmer up` adds to a web server's backend, so that its new container can start first.
fn leave_out_backend_settings(present: &Spec, spec: &mut Spec) {
    let old = container_spec(present);
    let starts_first = spec.starts_first();
    let new = &mut spec["TaskTemplate"]["ContainerSpec"];
    let is_added = ContainerSpecView(new)
        .health_test()
        .any(|word| word == PORT_CHECK);
    if is_added && ContainerSpecView(old).health_test().next().is_none() {
        ContainerSpecView::set_health_check(new, ContainerSpecView(old).health_check().clone());
    }
    let mounts = new.get_mut("Mounts").and_then(Value::as_array_mut);
    let mut has_exclusive_data = false;
    for mount in mounts.filter(|_| starts_first).into_iter().flatten() {
        let was_exclusive = ContainerSpecView(old).mounts().any(|had| {
            had.source() == MountView(mount).source() && had.labels()[SHARED_LABEL].is_null()
        });
        let labels = mount.pointer_mut("/VolumeOptions/Labels");
        if was_exclusive && let Some(labels) = labels.and_then(Value::as_object_mut) {
            has_exclusive_data |= labels.remove(SHARED_LABEL).is_some();
        }
    }
    if has_exclusive_data {
        spec.set_update_order(present["UpdateConfig"]["Order"].clone());
    }
}

/// The name of a config or secret that replaces a bind-mounted file ends with a hash.
fn is_shipped(name: &str) -> bool {
    let hash = name.rsplit('-').next().unwrap_or_default();
    hash.len() == 8 && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// `changes` are those that the deploy leaves out.
pub fn warning(changes: &ServiceChanges) -> StackProblem {
    let name = &changes.name;
    let mut keys = changes.keys();
    keys.retain(|key| !key.starts_with("deploy."));
    StackProblem::warning(
            ProblemCode::SettingDeferred,
            format!(
                "{name} has data, so it is not restarted for settings that earlier versions of Swarmer ignored: {}. They apply with the service's next change",
                keys.join(", ")
            ),
        ).of_service(name.clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::stacks::stack_changes::service_changes;

    fn spec(container: &Value) -> Spec {
        Spec(json!({ "TaskTemplate": { "ContainerSpec": container } }))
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
        let shared = json!({ SHARED_LABEL: "true" });
        let first = Some("start-first");
        let added = ["CMD", "x", PORT_CHECK];
        let own = ["CMD", "x"];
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
            let kept = without_new_settings(&present, &wanted);
            let found = service_changes("web", Some(&present), &kept).replaces_tasks();
            let found = (found, kept["UpdateConfig"]["Order"].as_str());
            assert_eq!(found, (restarts, order), "{had:?} {was_shared} {test:?}");
        }
    }

    #[test]
    fn only_what_version_0_3_ignored_is_left_out() {
        let shipped = "shop_key-0a1b2c3d";
        for (present, wanted, restarts) in [
            (
                json!({ "Env": ["A=1"] }),
                json!({ "Env": ["A=1", "DEBUG"] }),
                false,
            ),
            (
                json!({ "Env": ["A=1"] }),
                json!({ "Env": ["A=2", "DEBUG"] }),
                true,
            ),
            (json!({ "Env": ["A=1"] }), json!({ "Env": ["A"] }), true),
            (
                json!({ "Args": ["a", "b"] }),
                json!({ "Args": ["a b"] }),
                false,
            ),
            (
                json!({ "Args": ["a", "b"] }),
                json!({ "Args": ["a c"] }),
                true,
            ),
            (
                json!({ "User": "a" }),
                json!({ "User": "a", "Labels": { "x": "" } }),
                false,
            ),
            (key(shipped, 0o444), key(shipped, 0o400), false),
            (key(shipped, 0o444), key(shipped, 0o555), true),
            (key("shop_key", 0o444), key("shop_key", 0o400), true),
            (
                json!({ "Image": "db:1@a" }),
                json!({ "Image": "db:1@b" }),
                true,
            ),
        ] {
            let present = spec(&present);
            let wanted = spec(&wanted);
            assert!(service_changes("db", Some(&present), &wanted).replaces_tasks());
            let kept = without_new_settings(&present, &wanted);
            let found = service_changes("db", Some(&present), &kept).replaces_tasks();
            assert_eq!(found, restarts, "{wanted}");
        }
    }

    #[test]
    fn a_deployed_key_becomes_private_only_for_a_known_user() {
        for (user, uid, had, mode) in [
            ("", "0", 0o444, 0o444),
            ("root", "0", 0o444, 0o400),
            ("", "999", 0o444, 0o400),
            ("", "0", 0o400, 0o400),
        ] {
            let mut container = key("shop_key-0a1b2c3d", 0o400);
            container["User"] = json!(user);
            container["Secrets"][0]["File"]["UID"] = json!(uid);
            let mut wanted = spec(&container);
            let warning = keep_keys_readable(&spec(&key("shop_key-0a1b2c3d", had)), &mut wanted);
            assert_eq!(
                container_spec(&wanted)["Secrets"][0]["File"]["Mode"],
                mode,
                "{user} {uid}"
            );
            assert_eq!(warning.is_some(), mode == 0o444);
        }
    }
}
