//! Which fields the Swarm's services have. An older engine drops those that it does not know when it changes
//! a service, and says nothing.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarmer_core::model::UnixMillis;
use swarmer_core::state::Record;

use crate::spec::Service;

pub const SETTINGS: Record<Settings> = Record::new("upgrade/settings");
/// The record may have so many bytes: more than a thousand services.
const MOST: usize = 256 * 1024;
/// What changes without a person: the roll gives a service of one instance a second one for a while, and each
/// forced update counts.
const ALWAYS_CHANGE: [&str; 3] = [
    "Mode.Replicated.Replicas",
    "TaskTemplate.ForceUpdate",
    "TaskTemplate.Placement.Platforms",
];
/// Their keys are the user's own.
const MAPS: [&str; 4] = ["Labels", "Options", "Sysctls", "DriverOpts"];

/// Without the fields' values, which may be secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Compact", into = "Compact")]
pub struct Settings {
    /// When the roll was begun before which the services had them.
    pub begun: UnixMillis,
    services: BTreeMap<String, BTreeSet<String>>,
    /// How many services there was no room for.
    pub left_out: usize,
}

/// Most services have the same fields, so each is named once.
#[derive(Clone, Serialize, Deserialize)]
struct Compact {
    begun: UnixMillis,
    fields: Vec<String>,
    services: BTreeMap<String, Vec<usize>>,
    left_out: usize,
}

impl Settings {
    /// `services`: Docker's own list.
    pub fn of(services: &[Service], begun: UnixMillis) -> Self {
        let mut settings = Self {
            begun,
            ..Self::default()
        };
        for service in services {
            let spec = service.spec();
            let mut fields = BTreeSet::new();
            collect(spec, "", &mut fields);
            let name = spec.name().to_owned();
            settings.services.insert(name, fields);
        }
        settings
    }

    /// Also with what the services had `earlier`, before a roll that did not end.
    #[must_use]
    pub fn and(mut self, earlier: Self) -> Self {
        for (name, fields) in earlier.services {
            // One that was removed since is not missed.
            if let Some(own) = self.services.get_mut(&name) {
                own.extend(fields);
            }
        }
        self
    }

    /// With as many services as there is room for.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        while SETTINGS.encode(&self).is_ok_and(|json| json.len() > MOST) {
            // A few at a time, since each look costs the whole text.
            for _ in 0..self.services.len().div_ceil(8) {
                self.services.pop_last();
                self.left_out += 1;
            }
        }
        self
    }

    /// The fields that services have no more, by service.
    pub fn lost(&self, now: &Self) -> BTreeMap<String, Vec<String>> {
        let lost = self.services.iter().filter_map(|(name, before)| {
            let now = now.services.get(name)?;
            let lost: Vec<String> = before.difference(now).cloned().collect();
            (!lost.is_empty()).then(|| (name.clone(), lost))
        });
        lost.collect()
    }
}

/// The paths of all fields with a value. Docker leaves out what is empty, or not, as its version does.
fn collect(value: &Value, path: &str, fields: &mut BTreeSet<String>) {
    let last = path.rsplit('.').next().unwrap_or_default();
    match value {
        _ if ALWAYS_CHANGE.contains(&path) => {}
        Value::Null | Value::Bool(false) => {}
        Value::Number(number) if number.as_f64() == Some(0.0) => {}
        Value::String(text) if text.is_empty() => {}
        Value::Object(map) if map.is_empty() => {}
        Value::Object(map) if !MAPS.contains(&last) => {
            for (key, value) in map {
                let joint = if path.is_empty() { "" } else { "." };
                collect(value, &format!("{path}{joint}{key}"), fields);
            }
        }
        // Which element had it does not matter: an older engine drops it from all.
        Value::Array(values) => {
            for value in values {
                collect(value, path, fields);
            }
        }
        _ => {
            fields.insert(path.to_owned());
        }
    }
}

impl From<Settings> for Compact {
    fn from(settings: Settings) -> Self {
        let all = settings.services.values().flatten();
        let all: BTreeSet<&String> = all.collect();
        let fields: Vec<String> = all.into_iter().cloned().collect();
        let numbers = |own: &BTreeSet<String>| {
            let numbers = own
                .iter()
                .filter_map(|field| fields.binary_search(field).ok());
            numbers.collect()
        };
        let services = settings.services.iter();
        Self {
            begun: settings.begun,
            services: services
                .map(|(name, own)| (name.clone(), numbers(own)))
                .collect(),
            left_out: settings.left_out,
            fields,
        }
    }
}

impl From<Compact> for Settings {
    fn from(compact: Compact) -> Self {
        let named = |numbers: Vec<usize>| {
            let fields = numbers.into_iter().filter_map(|at| compact.fields.get(at));
            fields.cloned().collect()
        };
        let services = compact.services.into_iter();
        Self {
            begun: compact.begun,
            services: services.map(|(name, own)| (name, named(own))).collect(),
            left_out: compact.left_out,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// As Docker 26.1 answers, shortened.
    fn web(change: impl FnOnce(&mut Value)) -> Settings {
        let mut spec = json!({
            "Name": "web",
            "Labels": { "a": "1" },
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": "web:1",
                    "Env": ["PASSWORD=secret"],
                    "Privileges": { "NoNewPrivileges": true, "CredentialSpec": null },
                    "Healthcheck": { "Test": ["CMD", "true"], "StartInterval": 1_000_000_000 },
                    "Mounts": [{ "Type": "volume" }, { "Type": "bind", "BindOptions": { "CreateMountpoint": true } }],
                    "Init": false,
                    "DNSConfig": {},
                },
                "ForceUpdate": 3,
            },
            "Mode": { "Replicated": { "Replicas": 1 } },
        });
        change(&mut spec);
        Settings::of(
            &[Service(json!({ "Version": { "Index": 7 }, "Spec": spec }))],
            UnixMillis(5),
        )
    }

    #[test]
    fn what_an_older_engine_has_dropped_is_named() {
        type Change = fn(&mut Value);
        let container = "TaskTemplate.ContainerSpec";
        let table: [(&str, Change, &[&str]); 8] = [
            ("nothing", |_| {}, &[]),
            (
                "a field is gone",
                |spec| spec["TaskTemplate"]["ContainerSpec"]["Privileges"] = json!({}),
                &["Privileges.NoNewPrivileges"],
            ),
            (
                "one has its default again, and a newer engine says so",
                |spec| {
                    spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"]["StartInterval"] =
                        json!(0);
                },
                &["Healthcheck.StartInterval"],
            ),
            (
                "one of a list's elements",
                |spec| {
                    spec["TaskTemplate"]["ContainerSpec"]["Mounts"][1]["BindOptions"] = Value::Null;
                },
                &["Mounts.BindOptions.CreateMountpoint"],
            ),
            (
                "what says nothing is left out",
                |spec| {
                    let container = &mut spec["TaskTemplate"]["ContainerSpec"];
                    container.as_object_mut().unwrap().remove("Init");
                    container.as_object_mut().unwrap().remove("DNSConfig");
                },
                &[],
            ),
            (
                "it was scaled and restarted",
                |spec| {
                    spec["Mode"]["Replicated"]["Replicas"] = json!(0);
                    spec["TaskTemplate"]["ForceUpdate"] = json!(0);
                },
                &[],
            ),
            (
                "other values",
                |spec| {
                    spec["Labels"] = json!({ "b": "2" });
                    spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!("web:2");
                    spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["OTHER=1"]);
                },
                &[],
            ),
            (
                "it is another service",
                |spec| *spec = json!({ "Name": "other" }),
                &[],
            ),
        ];
        for (case, change, expected) in table {
            let lost = web(|_| {}).lost(&web(change));
            let lost: Vec<String> = lost.into_values().flatten().collect();
            let expected: Vec<String> = expected
                .iter()
                .map(|field| format!("{container}.{field}"))
                .collect();
            assert_eq!(lost, expected, "{case}");
        }
    }

    #[test]
    fn what_was_lost_before_an_undo_is_still_known() {
        let drop_health = |spec: &mut Value| {
            spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"] = Value::Null;
        };
        let before = web(drop_health).and(web(|_| {}));
        assert_eq!(before.lost(&web(drop_health))["web"].len(), 2);
        let removed = Settings::of(&[], UnixMillis(6)).and(web(|_| {}));
        assert_eq!(removed.lost(&web(drop_health)), BTreeMap::new());
    }

    #[test]
    fn the_record_has_no_values_and_is_bounded() {
        let record = SETTINGS.encode(&web(|_| {})).unwrap();
        let text = String::from_utf8_lossy(&record).into_owned();
        assert!(!text.contains("secret") && text.len() < 600, "{text}");
        assert_eq!(SETTINGS.decode(&record).unwrap(), web(|_| {}));
        let service = |number: u32| {
            let name = format!("{number:04}-{}", "x".repeat(200));
            Service(
                json!({ "Spec": { "Name": name, "Mode": { "Global": {} }, "Labels": { "a": "" } } }),
            )
        };
        let many: Vec<Service> = (0..3000).map(service).collect();
        let all = Settings::of(&many, UnixMillis(5));
        let kept = all.clone().bounded();
        assert!(SETTINGS.encode(&kept).unwrap().len() <= MOST);
        assert!(kept.left_out > 0 && kept.services.len() + kept.left_out == 3000);
        assert_eq!(web(|_| {}).bounded(), web(|_| {}));
    }
}
