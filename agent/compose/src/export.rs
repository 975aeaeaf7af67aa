//! A Compose file of a service that runs: what [`ComposeFile`] reads, written.

mod references;
mod values;

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};
use swarmer_core::config::write_yaml;
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::image::ImageRef;
use swarmer_plan::spec::json::{container_spec, items, string};
use swarmer_plan::spec::labels::{IMAGE_LABEL, STACK_LABEL};
use swarmer_plan::stacks::stack_changes::facts::{compose_key, line};
use swarmer_plan::stacks::stack_changes::{name_in_file, service_changes};

use self::values::{
    Entries, dollars, environment, generic, hosts, is_blank, labels, limits, mode, port,
    preferences, put, renamed, replicas,
};
use crate::ComposeFile;

const UPDATE: &str = "Parallelism Delay FailureAction Monitor MaxFailureRatio Order";

/// What the file has as it is, under another name.
const RENAMED: [(&str, &str); 12] = [
    (
        "TaskTemplate.ContainerSpec",
        "Command Args Hostname Dir User StopGracePeriod StopSignal TTY OpenStdin ReadOnly Init",
    ),
    (
        "TaskTemplate.ContainerSpec",
        "Sysctls CapabilityAdd CapabilityDrop OomScoreAdj",
    ),
    ("TaskTemplate.ContainerSpec.DNSConfig", "Nameservers Search"),
    (
        "TaskTemplate.ContainerSpec.Healthcheck",
        "Test Interval Timeout StartPeriod StartInterval Retries",
    ),
    ("TaskTemplate.LogDriver", "Name Options"),
    ("TaskTemplate.Resources.Limits", "NanoCPUs MemoryBytes Pids"),
    (
        "TaskTemplate.Resources.Reservations",
        "NanoCPUs MemoryBytes",
    ),
    (
        "TaskTemplate.RestartPolicy",
        "Condition Delay MaxAttempts Window",
    ),
    ("TaskTemplate.Placement", "Constraints MaxReplicas"),
    ("UpdateConfig", UPDATE),
    ("RollbackConfig", UPDATE),
    ("EndpointSpec", "Mode"),
];

#[derive(Serialize)]
struct File {
    services: BTreeMap<String, Service>,
    #[serde(flatten)]
    sections: BTreeMap<&'static str, Entries>,
}

#[derive(Serialize)]
struct Service {
    image: String,
    #[serde(flatten)]
    keys: Entries,
}

struct Writer<'s> {
    /// Empty: it is in none.
    stack: &'s str,
    /// What the stack's other services call it.
    name: &'s str,
    /// The file's other sections, with what the service refers to.
    sections: BTreeMap<&'static str, Entries>,
}

/// With it `swarmer deploy` finds nothing to change; comments say what a Compose file can't. `spec` has
/// the names of networks, not their ids, and `networks` is what Docker knows of them.
pub fn compose_file(spec: &Spec, networks: &BTreeMap<String, Value>) -> String {
    // With the restart condition `none`, nobody would restart the service of a stack file.
    let mut spec = spec.clone();
    spec.end_supervision();
    let spec = &spec;
    let full = string(&spec["Name"]);
    let stack = string(&spec["Labels"][STACK_LABEL]);
    let mut writer = Writer {
        stack,
        name: name_in_file(full, stack).unwrap_or(full),
        sections: BTreeMap::new(),
    };
    let service = Service {
        image: string(&dollars(json!(image(spec)))).to_owned(),
        keys: writer.service(spec, networks),
    };
    let file = File {
        services: BTreeMap::from([(writer.name.to_owned(), service)]),
        sections: writer.sections,
    };
    let text = write_yaml(&file);
    let mut head = match stack {
        "" => format!(
            "# The current definition of {full}. It is not part of a stack, so deploying this file creates a second service, STACK_{full}.\n"
        ),
        _ => {
            format!(
                "# The current definition of {full}. Deploy it with `swarmer deploy --name {stack} FILE`.\n"
            )
        }
    };
    for lost in lost(spec, stack, &text) {
        head.push_str(&format!(
            "# Not in this file: {}\n",
            lost.replace('\n', " ")
        ));
    }
    head + &text
}

/// What a deploy of the file would take away.
fn lost(spec: &Spec, stack: &str, text: &str) -> Vec<String> {
    let file = ComposeFile {
        name: "it",
        text,
        stack,
        directory: None,
        variable: &|_| None,
        file: &|_| None,
    };
    let read = match file.read() {
        Ok(read) => read,
        Err(errors) => return vec![errors.to_string()],
    };
    let again = read.services.into_values().next().unwrap_or_default();
    let changes = service_changes("", Some(spec), &again).changes.into_iter();
    // The file has all networks. A deploy can only add the service's name to their aliases.
    let changes =
        changes.filter(|change| change.key != ["security_opt"] && change.key != ["networks"]);
    let changes =
        changes.filter_map(|change| Some(format!("{}: {}", change.key.join("."), change.from?)));
    // A plan names only the privileges that `security_opt` has, so they are all listed here.
    let privileges = line(&container_spec(spec)["Privileges"]);
    let privileges = (!privileges.is_empty()).then(|| format!("privileges: {privileges}"));
    changes.chain(privileges).collect()
}

/// As the service was given it; Docker adds the digest.
fn image(spec: &Spec) -> String {
    let image = &spec.original_image();
    let given = string(&spec["Labels"][IMAGE_LABEL]);
    let named = ImageRef(image).without_digest();
    let is_given = image == given || named.trim_suffix(":latest") == given;
    if is_given {
        given.to_owned()
    } else {
        ImageRef(image).short().to_owned()
    }
}

impl Writer<'_> {
    fn service(&mut self, spec: &Spec, networks: &BTreeMap<String, Value>) -> Entries {
        let mut keys = Entries::new();
        for (at, names) in RENAMED {
            for name in names.split(' ') {
                let path = format!("{at}.{name}");
                let found = spec.pointer(&format!("/{}", path.replace('.', "/")));
                if let Some(value) = found.and_then(|value| renamed(&path, value)) {
                    put(&mut keys, &compose_key(&path), value);
                }
            }
        }
        let task = &spec["TaskTemplate"];
        let container = container_spec(spec);
        let mounts = spec.mounts();
        let reserved = &task["Resources"]["Reservations"]["GenericResources"];
        for (key, value) in [
            ("deploy.labels", labels(&spec["Labels"])),
            ("deploy.mode", mode(&spec["Mode"])),
            ("deploy.replicas", replicas(&spec["Mode"])),
            (
                "deploy.placement.preferences",
                preferences(&task["Placement"]),
            ),
            (
                "deploy.resources.reservations.generic_resources",
                generic(reserved),
            ),
            ("environment", environment(&container["Env"])),
            ("extra_hosts", hosts(&container["Hosts"])),
            ("labels", labels(&container["Labels"])),
            ("ulimits", limits(&container["Ulimits"])),
            (
                "ports",
                items(&spec["EndpointSpec"]["Ports"]).map(port).collect(),
            ),
            ("networks", self.networks(&task["Networks"], networks)),
            ("volumes", mounts.map(|mount| self.mount(mount.0)).collect()),
            (
                "configs",
                self.files("configs", &container["Configs"], "ConfigName"),
            ),
            (
                "secrets",
                self.files("secrets", &container["Secrets"], "SecretName"),
            ),
        ] {
            let key: Vec<String> = key.split('.').map(str::to_owned).collect();
            if !is_blank(&value) {
                put(&mut keys, &key, value);
            }
        }
        keys.into_iter()
            .map(|(key, value)| (key, dollars(value)))
            .collect()
    }
}

#[cfg(test)]
mod tests;
