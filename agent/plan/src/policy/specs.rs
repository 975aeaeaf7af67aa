//! The allow-list for Docker's specifications. Whatever it does not list counts as access to the host.

use serde_json::Value;

use crate::spec::json::{container_spec, entries, items, string};
use crate::spec::labels::STACK_LABEL;
use crate::spec::views::{AttachmentView, MountView};
use crate::spec::{Spec, site_ca};

/// The keys of each object in a service's specification, by the object's path. Lists do not count in a path. The
/// objects below that are not named here, such as `Resources`, have nothing that reaches the host.
#[rustfmt::skip]
const SERVICE_KEYS: [(&str, &str); 15] = [
    ("", "Name Labels TaskTemplate Mode UpdateConfig RollbackConfig EndpointSpec"),
    (".EndpointSpec", "Mode Ports"),
    (".EndpointSpec.Ports", "Name Protocol TargetPort PublishedPort PublishMode"),
    (".TaskTemplate", "ContainerSpec LogDriver Resources RestartPolicy Placement Networks ForceUpdate Runtime"),
    (".TaskTemplate.Resources", "Limits Reservations SwapBytes MemorySwappiness"),
    (".TaskTemplate.Resources.Reservations", "NanoCPUs MemoryBytes GenericResources"),
    (".TaskTemplate.Placement", "Constraints Preferences MaxReplicas Platforms"),
    (".TaskTemplate.Networks", "Target Aliases DriverOpts"),
    (".TaskTemplate.ContainerSpec", "Image Command Args Hostname Hosts DNSConfig Healthcheck Env Labels Dir User Groups \
        Mounts StopGracePeriod StopSignal TTY OpenStdin ReadOnly Secrets Configs Privileges Init Isolation Sysctls \
        CapabilityAdd CapabilityDrop Ulimits OomScoreAdj"),
    (".TaskTemplate.ContainerSpec.Privileges", "NoNewPrivileges Seccomp AppArmor"),
    (".TaskTemplate.ContainerSpec.Secrets", "File SecretID SecretName"),
    (".TaskTemplate.ContainerSpec.Configs", "File ConfigID ConfigName"),
    (".TaskTemplate.ContainerSpec.Mounts", "Type Source Target ReadOnly Consistency VolumeOptions TmpfsOptions"),
    (".TaskTemplate.ContainerSpec.Mounts.VolumeOptions", "NoCopy Labels Subpath DriverConfig"),
    (".TaskTemplate.ContainerSpec.Mounts.TmpfsOptions", "SizeBytes Mode"),
];
const NETWORK_KEYS: [(&str, &str); 2] = [
    ("", "Driver Options IPAM Internal Attachable Labels"),
    (".IPAM", ""),
];
const FILE_KEYS: [(&str, &str); 2] = [("", "Name Labels Templating"), (".Templating", "Name")];

/// An ID in `com.docker.network.driver.overlay.vxlanid_list`, for example, would join another stack's network.
const NETWORK_OPTIONS: [&str; 2] = ["encrypted", "com.docker.network.driver.mtu"];
/// These kernel parameters belong to the container's own namespaces.
const SYSCTLS: [&str; 5] = [
    "net.",
    "kernel.shm",
    "kernel.msg",
    "kernel.sem",
    "fs.mqueue.",
];
/// The host paths that any service may read.
const PUBLIC_PATHS: [&str; 3] = ["/etc/localtime", "/etc/timezone", site_ca::HOST_DIRECTORY];
/// The networks that each node has. The bridge network is shared with all plain containers.
const NODE_NETWORKS: [&str; 2] = ["host", "bridge"];

/// How a service has access to its host. The answer completes "The service". Networks must have their names.
pub fn host_access(spec: &Spec) -> Option<String> {
    let task = spec.template();
    let container = container_spec(spec);
    if let Some(why) = task.container().mounts().find_map(mount_problem) {
        return Some(why);
    }
    if let Some(name) = items(&container["CapabilityAdd"]).next() {
        return Some(format!("adds the capability {}", string(name)));
    }
    let mut networks = task.networks().map(AttachmentView::target);
    if let Some(name) = networks.find(|name| NODE_NETWORKS.contains(name)) {
        return Some(format!("uses the node's {name} network"));
    }
    for name in ["Seccomp", "AppArmor"] {
        let mut settings = entries(&container["Privileges"][name]);
        if settings.any(|(key, value)| !is_empty(value) && (key != "Mode" || value != "default")) {
            return Some(format!("changes its {name} profile"));
        }
    }
    let is_namespaced = |name: &str| SYSCTLS.iter().any(|prefix| name.starts_with(prefix));
    if let Some((name, _)) = entries(&container["Sysctls"]).find(|(name, _)| !is_namespaced(name)) {
        return Some(format!("sets the kernel parameter {name}"));
    }
    if !["", "container"].contains(&task.runtime()) {
        return Some("is not an ordinary container".to_owned());
    }
    unlisted_key(spec, "", &SERVICE_KEYS)
}

fn mount_problem(mount: MountView) -> Option<String> {
    let source = mount.source();
    match mount.kind() {
        "volume" if has_driver_options(mount) => Some(format!(
            "mounts the volume {source} with a driver or driver options"
        )),
        "volume" | "tmpfs" => None,
        "bind" if mount.is_read_only() && PUBLIC_PATHS.contains(&source) => None,
        _ if source.ends_with("docker.sock") => Some(format!("mounts the Docker socket {source}")),
        _ => Some(format!("mounts the host path {source}")),
    }
}

/// The options of the driver `local` can bind any directory of the host.
pub(super) fn has_driver_options(mount: MountView) -> bool {
    let mut settings = entries(mount.driver_config());
    settings.any(|(key, value)| match (key, value) {
        (_, Value::Null) => false,
        ("Name", name) => name != "" && name != "local",
        (_, options) => options.as_object().is_none_or(|all| !all.is_empty()),
    })
}

/// Why a deployer may not create this network. The answer completes "The network".
pub(super) fn network_problem(spec: &Value, stack: &str) -> Option<String> {
    if spec["Driver"] != "overlay" {
        return Some(format!("has the driver {}", spec["Driver"]));
    }
    let mut options = entries(&spec["Options"]).map(|(name, _)| name);
    if let Some(name) = options.find(|name| !NETWORK_OPTIONS.contains(name)) {
        return Some(format!("has the driver option {name}"));
    }
    unlisted_key(spec, "", &NETWORK_KEYS).or_else(|| label_problem(spec, stack))
}

/// Why a deployer may not create this config or secret. The answer completes "The secret".
pub(super) fn file_problem(name: &str, spec: &Value, stack: &str) -> Option<String> {
    if string(&spec["Name"]) != name {
        return Some(format!(
            "has the name {} in its specification",
            spec["Name"]
        ));
    }
    unlisted_key(spec, "", &FILE_KEYS).or_else(|| label_problem(spec, stack))
}

fn label_problem(spec: &Value, stack: &str) -> Option<String> {
    if spec["Labels"][STACK_LABEL] != stack {
        return Some(format!("lacks the label {STACK_LABEL}={stack}"));
    }
    let key = entries(&spec["Labels"])
        .map(|(key, _)| key)
        .find(|key| *key != STACK_LABEL && is_reserved_label(key))?;
    Some(format!("has the label {key}"))
}

/// Whether the service has the stack's label, and neither its containers nor its volumes have another stack's.
pub(super) fn is_labelled(spec: &Spec, stack: &str) -> bool {
    let volumes = spec.mounts().map(MountView::labels);
    let parts = volumes.chain([spec.container().labels()]);
    let mut labels = parts.map(|labels| &labels[STACK_LABEL]);
    spec.stack() == Some(stack) && labels.all(|label| label.is_null() || label == stack)
}

/// Whether Docker, Swarmer or another reverse proxy acts on this label.
pub(super) fn is_reserved_label(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let prefixes = [
        "swarmer.",
        "swarmer:",
        "com.docker.stack.",
        "com.docker.swarm.",
        "traefik.",
        "caddy",
    ];
    prefixes.iter().any(|prefix| key.starts_with(prefix))
}

/// Docker matches keys without regard to case, so `mounts` would bypass the rules for `Mounts`. An unlisted key is
/// tolerated only if it is empty and no such variant, because Docker adds empty keys to what it returns.
fn unlisted_key(value: &Value, path: &str, allowed: &[(&str, &str)]) -> Option<String> {
    let (_, keys) = allowed.iter().find(|(known, _)| *known == path)?;
    if value.is_array() {
        return items(value).find_map(|item| unlisted_key(item, path, allowed));
    }
    entries(value).find_map(|(key, value)| {
        let path = format!("{path}.{key}");
        match keys
            .split(' ')
            .find(|known| known.eq_ignore_ascii_case(key))
        {
            Some(known) if known == key => unlisted_key(value, &path, allowed),
            None if key.is_ascii() && is_empty(value) => None,
            _ => Some(format!("sets {}", path.trim_start_matches('.'))),
        }
    })
}

/// Whether a value asks for nothing.
pub(super) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(all) => all.is_empty(),
        Value::Object(all) => all.values().all(is_empty),
    }
}
