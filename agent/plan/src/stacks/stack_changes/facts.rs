//! Splits a service's specification into facts: values that a deploy compares, each with the key and the text that
//! a Compose file would have for it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use swarmer_core::model::duration;

use super::canonical::{canonical, default, join};
use super::name_in_file;
use crate::spec::Spec;
use crate::spec::json::items;
use crate::spec::labels::STACK_LABEL;
use crate::spec::views::{AttachmentView, MountView, PortView};

/// Where Docker's API keeps the keys of Compose files; a longer path stands before a shorter one.
/// What is not here has the same name in snake case.
const KEYS: [(&str, &str); 25] = [
    ("TaskTemplate.ContainerSpec.Command", "entrypoint"),
    ("TaskTemplate.ContainerSpec.Args", "command"),
    ("TaskTemplate.ContainerSpec.Hosts", "extra_hosts"),
    ("TaskTemplate.ContainerSpec.DNSConfig.Nameservers", "dns"),
    ("TaskTemplate.ContainerSpec.DNSConfig.Search", "dns_search"),
    ("TaskTemplate.ContainerSpec.Dir", "working_dir"),
    ("TaskTemplate.ContainerSpec.TTY", "tty"),
    ("TaskTemplate.ContainerSpec.OpenStdin", "stdin_open"),
    ("TaskTemplate.ContainerSpec.CapabilityAdd", "cap_add"),
    ("TaskTemplate.ContainerSpec.CapabilityDrop", "cap_drop"),
    ("TaskTemplate.ContainerSpec", ""),
    ("TaskTemplate.LogDriver.Name", "logging.driver"),
    ("TaskTemplate.LogDriver", "logging"),
    (
        "TaskTemplate.Resources.Limits.NanoCPUs",
        "deploy.resources.limits.cpus",
    ),
    (
        "TaskTemplate.Resources.Limits.MemoryBytes",
        "deploy.resources.limits.memory",
    ),
    (
        "TaskTemplate.Resources.Reservations.NanoCPUs",
        "deploy.resources.reservations.cpus",
    ),
    (
        "TaskTemplate.Resources.Reservations.MemoryBytes",
        "deploy.resources.reservations.memory",
    ),
    (
        "TaskTemplate.Placement.MaxReplicas",
        "deploy.placement.max_replicas_per_node",
    ),
    ("TaskTemplate", "deploy"),
    ("Mode.ReplicatedJob", "deploy"),
    ("Mode.Replicated", "deploy"),
    ("Mode", "deploy.mode"),
    ("EndpointSpec.Mode", "deploy.endpoint_mode"),
    ("EndpointSpec", "deploy"),
    ("", "deploy"),
];

/// One value of a specification. Facts are equal if their paths and values are: the text is only for display.
#[derive(Clone, Debug)]
pub(super) struct Fact {
    /// The field in Docker's API, such as `Mode.Replicated.Replicas`.
    path: String,
    /// In its canonical form.
    pub(super) value: Value,
    pub(super) text: String,
}

impl PartialEq for Fact {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path && self.value == other.value
    }
}

impl Fact {
    fn new(path: &str, value: &Value) -> Self {
        let text = match (text(path, value), value) {
            (text, _) if !text.is_empty() => text,
            (_, Value::Null) => "(none)".to_owned(),
            _ => "\"\"".to_owned(),
        };
        Self::with_text(path, value, text)
    }

    fn with_text(path: &str, value: &Value, text: String) -> Self {
        Self {
            path: path.to_owned(),
            value: value.clone(),
            text,
        }
    }

    /// The fact that holds for a specification without this field, if the field has a default.
    pub(super) fn default(&self) -> Option<Self> {
        Some(Self::new(&self.path, &default(&self.path)?))
    }
}

/// The facts by their keys in the Compose file. Each port, network, mount, config and secret is one fact.
pub(super) type Facts = BTreeMap<Vec<String>, Vec<Fact>>;

pub(super) fn facts(spec: &Spec) -> Facts {
    let name = spec.name();
    let name = name_in_file(name, spec.label(STACK_LABEL)).unwrap_or(name);
    let mut facts = Facts::new();
    walk("", &canonical(spec), name, &mut facts);
    for list in facts.values_mut() {
        list.sort_by(|left, other| left.text.cmp(&other.text));
    }
    facts
}

/// `service` is the service's name in the Compose file.
fn walk(at: &str, value: &Value, service: &str, facts: &mut Facts) {
    let mut add = |key: &[&str], fact: Fact| {
        let key = key.iter().copied().map(str::to_owned).collect();
        facts.entry(key).or_default().push(fact);
    };
    let entries = value.as_object().into_iter().flatten();
    let mut add_items = |key: &str, text: &dyn Fn(&Value) -> String| {
        for item in items(value) {
            add(&[key], Fact::with_text(at, item, text(item)));
        }
    };
    match at {
        "EndpointSpec.Ports" => add_items("ports", &port_line),
        "TaskTemplate.Networks" => add_items("networks", &|item| network_line(item, service)),
        "TaskTemplate.ContainerSpec.Mounts" => add_items("volumes", &mount_line),
        "TaskTemplate.ContainerSpec.Secrets" => {
            add_items("secrets", &|file| file_line(file, "SecretName"));
        }
        "TaskTemplate.ContainerSpec.Configs" => {
            add_items("configs", &|file| file_line(file, "ConfigName"));
        }
        "TaskTemplate.ContainerSpec.Env" => {
            entries.for_each(|(name, value)| add(&["environment", name], Fact::new(at, value)));
        }
        "TaskTemplate.ContainerSpec.Labels" => {
            entries.for_each(|(name, value)| add(&["labels", name], Fact::new(at, value)));
        }
        "Labels" => {
            entries
                .for_each(|(name, value)| add(&["deploy", "labels", name], Fact::new(at, value)));
        }
        "TaskTemplate.ContainerSpec.Privileges" => {
            let text = privileges_line(value);
            add(&["security_opt"], Fact::with_text(at, value, text));
        }
        _ if value.is_object() => {
            for (name, value) in entries {
                if at == "Mode" {
                    let mode = Fact::new(at, &json!(snake_case(name).replace('_', "-")));
                    facts.entry(compose_key(at)).or_default().push(mode);
                }
                walk(&join(at, name), value, service, facts);
            }
        }
        _ if value.is_null() => {}
        _ => {
            let fact = Fact::new(at, value);
            facts.entry(compose_key(at)).or_default().push(fact);
        }
    }
}

pub fn compose_key(at: &str) -> Vec<String> {
    let found = KEYS.iter().find_map(|(path, key)| {
        let rest = at.strip_prefix(path)?;
        (path.is_empty() || rest.is_empty() || rest.starts_with('.')).then_some((*key, rest))
    });
    let (key, rest) = found.unwrap_or(("", at));
    let mut parts: Vec<String> = key.split('.').map(str::to_owned).collect();
    parts.extend(rest.split('.').map(snake_case));
    parts.retain(|part| !part.is_empty());
    parts
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(c.to_ascii_lowercase());
    }
    snake
}

/// The value as a Compose file would write it.
pub fn text(at: &str, value: &Value) -> String {
    let name = at.rsplit('.').next().unwrap_or_default();
    let Some(number) = value.as_u64() else {
        return line(value);
    };
    match name {
        "Delay" | "Monitor" | "Window" | "Interval" | "Timeout" | "StartPeriod"
        | "StartInterval" | "StopGracePeriod" => duration::format(Duration::from_nanos(number)),
        "NanoCPUs" => {
            let whole = number / 1_000_000_000;
            let part = number % 1_000_000_000;
            let text = format!("{whole}.{part:09}");
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        }
        "MemoryBytes" => size(number),
        _ => number.to_string(),
    }
}

fn size(bytes: u64) -> String {
    let units = [(30, "G"), (20, "M"), (10, "K")];
    let fits = units
        .iter()
        .find(|(power, _)| bytes.is_multiple_of(1 << power));
    match fits {
        Some((power, unit)) => format!("{}{unit}", bytes >> power),
        None => bytes.to_string(),
    }
}

pub fn line(value: &Value) -> String {
    match value {
        Value::Null | Value::Bool(false) => String::new(),
        Value::Number(number) if number.as_f64() == Some(0.0) => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(line).collect::<Vec<_>>().join(" "),
        Value::Object(entries) => {
            let entries = entries.iter().map(|(name, value)| (name, line(value)));
            let entries = entries.filter(|(_, text)| !text.is_empty());
            let entries = entries.map(|(name, text)| format!("{name}={text}"));
            entries.collect::<Vec<_>>().join(" ")
        }
        other => other.to_string(),
    }
}

/// `8080:80`, `53:53/udp`, `80 (host)`.
pub fn port_line(port: &Value) -> String {
    let mut text = line(&port["TargetPort"]);
    let published = line(&port["PublishedPort"]);
    if !published.is_empty() {
        text = format!("{published}:{text}");
    }
    if let Some(protocol) = PortView(port).protocol().filter(|name| *name != "tcp") {
        text.push_str(&format!("/{protocol}"));
    }
    if PortView(port).is_host_mode() {
        text.push_str(" (host)");
    }
    text
}

/// The settings that `security_opt` makes, or else the privileges in Docker's words.
fn privileges_line(privileges: &Value) -> String {
    let options = [
        (privileges["NoNewPrivileges"] == true, "no-new-privileges"),
        (
            privileges["Seccomp"]["Mode"] == "unconfined",
            "seccomp:unconfined",
        ),
        (
            privileges["AppArmor"]["Mode"] == "disabled",
            "apparmor:unconfined",
        ),
    ];
    let set = options.iter().filter(|(is_set, _)| *is_set);
    let mut words: Vec<&str> = set.map(|(_, word)| *word).collect();
    let labels = line(&privileges["SELinuxContext"]);
    words.push(&labels);
    match words.join(" ").trim() {
        "" => line(privileges),
        words => words.to_owned(),
    }
}

/// Leaves out the alias that every service has: its own name.
fn network_line(network: &Value, service: &str) -> String {
    let aliases = items(&network["Aliases"]).filter(|alias| *alias != service);
    let options = line(AttachmentView(network).driver_options());
    let more = [line(&aliases.cloned().collect()), options].join(" ");
    format!("{} {}", line(&network["Target"]), more.trim())
        .trim()
        .to_owned()
}

fn mount_line(mount: &Value) -> String {
    let source = line(&mount["Source"]);
    let mut text = line(&mount["Target"]);
    if !source.is_empty() {
        text = format!("{source}:{text}");
    }
    if MountView(mount).is_read_only() {
        text.push_str(":ro");
    }
    for options in ["BindOptions", "VolumeOptions", "TmpfsOptions"] {
        let more = line(&mount[options]);
        if !more.is_empty() {
            text.push_str(&format!(" {more}"));
        }
    }
    text
}

fn file_line(file: &Value, name: &str) -> String {
    let at = &file["File"];
    let owner = format!("{}:{}", line(&at["UID"]), line(&at["GID"]));
    let mode = at["Mode"].as_u64().unwrap_or(0);
    let mut text = format!("{} as {}", line(&file[name]), line(&at["Name"]));
    if owner != "0:0" || mode != 0o444 {
        text.push_str(&format!(" ({owner} {mode:04o})"));
    }
    text
}
