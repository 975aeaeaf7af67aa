//! What a service's specification says, in the words of Compose files.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use serde_json::Value;
use swarmer_core::model::duration;

use crate::spec::labels::{ALLOWED_NAMES, IMAGE_LABEL, STACK_LABEL};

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

/// Docker fills these fields in.
const IGNORED: [&str; 5] = [
    "Name",
    "TaskTemplate.ForceUpdate",
    "TaskTemplate.Runtime",
    "TaskTemplate.Placement.Platforms",
    "TaskTemplate.ContainerSpec.Isolation",
];

/// The keys of the Compose file with their values. A key that holds a list has several values.
pub(super) type Facts = BTreeMap<Vec<String>, BTreeSet<String>>;

pub(super) fn facts(spec: &Value) -> Facts {
    let mut facts = Facts::new();
    walk("", spec, &mut facts);
    facts
}

fn walk(at: &str, value: &Value, facts: &mut Facts) {
    if IGNORED.contains(&at) {
        return;
    }
    let mut add = |key: Vec<String>, text: String| {
        if !text.is_empty() {
            facts.entry(key).or_default().insert(text);
        }
    };
    let own = |name: &str| vec![name.to_owned()];
    let items = || value.as_array().into_iter().flatten();
    match at {
        "TaskTemplate.ContainerSpec.Env" => {
            for pair in items().filter_map(Value::as_str) {
                let (name, value) = pair.split_once('=').unwrap_or((pair, "(none)"));
                let value = if value.is_empty() { "\"\"" } else { value };
                add(
                    vec!["environment".to_owned(), name.to_owned()],
                    value.to_owned(),
                );
            }
        }
        "Labels" | "TaskTemplate.ContainerSpec.Labels" => {
            for (name, text) in value.as_object().into_iter().flatten() {
                if ![STACK_LABEL, IMAGE_LABEL, ALLOWED_NAMES].contains(&name.as_str()) {
                    let mut key = if at == "Labels" {
                        own("deploy")
                    } else {
                        Vec::new()
                    };
                    key.extend(["labels".to_owned(), name.clone()]);
                    add(key, line(text));
                }
            }
        }
        "Mode" => {
            let modes = value.as_object().into_iter().flatten();
            for (name, mode) in modes {
                let known = facts.entry(compose_key(at)).or_default();
                known.insert(snake_case(name).replace('_', "-"));
                walk(&format!("{at}.{name}"), mode, facts);
            }
        }
        "TaskTemplate.ContainerSpec.Privileges" => add(own("security_opt"), privileges_line(value)),
        "EndpointSpec.Ports" => items().for_each(|port| add(own("ports"), port_line(port))),
        "TaskTemplate.Networks" => items().for_each(|one| add(own("networks"), network_line(one))),
        "TaskTemplate.ContainerSpec.Mounts" => {
            items().for_each(|mount| add(own("volumes"), mount_line(mount)));
        }
        "TaskTemplate.ContainerSpec.Secrets" => {
            items().for_each(|file| add(own("secrets"), file_line(file, "SecretName")));
        }
        "TaskTemplate.ContainerSpec.Configs" => {
            items().for_each(|file| add(own("configs"), file_line(file, "ConfigName")));
        }
        _ => match value {
            Value::Object(entries) => {
                for (name, value) in entries {
                    let at = if at.is_empty() {
                        name.clone()
                    } else {
                        format!("{at}.{name}")
                    };
                    walk(&at, value, facts);
                }
            }
            _ => add(compose_key(at), text(at, value)),
        },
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

/// The value as a Compose file would write it. It is empty for Docker's zero value.
pub fn text(at: &str, value: &Value) -> String {
    let name = at.rsplit('.').next().unwrap_or_default();
    let number = value.as_u64().unwrap_or(0);
    match name {
        "Nameservers" => addresses(value),
        _ if number == 0 => line(value),
        "Delay" | "Monitor" | "Window" | "Interval" | "Timeout" | "StartPeriod"
        | "StartInterval" | "StopGracePeriod" => duration::format(Duration::from_nanos(number)),
        "NanoCPUs" => {
            let (whole, part) = (number / 1_000_000_000, number % 1_000_000_000);
            let text = format!("{whole}.{part:09}");
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        }
        "MemoryBytes" => size(number),
        _ => line(value),
    }
}

#[must_use]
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

/// A list of IP addresses in their canonical form, in which Docker 29 stores them.
fn addresses(list: &Value) -> String {
    let canonical = |text: String| text.parse::<IpAddr>().map_or(text, |ip| ip.to_string());
    let items = list.as_array().into_iter().flatten();
    items.map(line).map(canonical).collect::<Vec<_>>().join(" ")
}

/// `8080:80`, `53:53/udp`, `80 (host)`.
pub fn port_line(port: &Value) -> String {
    let mut text = line(&port["TargetPort"]);
    let published = line(&port["PublishedPort"]);
    if !published.is_empty() {
        text = format!("{published}:{text}");
    }
    if let Some(protocol) = port["Protocol"].as_str().filter(|name| *name != "tcp") {
        text.push_str(&format!("/{protocol}"));
    }
    if port["PublishMode"] == "host" {
        text.push_str(" (host)");
    }
    text
}

/// The settings that `security_opt` makes, without the defaults that Docker may fill in.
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
    words.join(" ").trim().to_owned()
}

fn network_line(network: &Value) -> String {
    let mut aliases = network["Aliases"].as_array().cloned().unwrap_or_default();
    // The last is the service's own name.
    aliases.pop();
    let options = line(&network["DriverOpts"]);
    let more = [line(&Value::Array(aliases)), options].join(" ");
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
    if mount["ReadOnly"] == true {
        text.push_str(":ro");
    }
    let mut options = mount["VolumeOptions"].clone();
    if let Some(labels) = options.get_mut("Labels").and_then(Value::as_object_mut) {
        labels.remove(STACK_LABEL);
    }
    for more in [&mount["BindOptions"], &options, &mount["TmpfsOptions"]] {
        let more = line(more);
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
