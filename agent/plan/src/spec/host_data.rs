//! The directories of a node in which a service keeps data, and the labels that exempt a mount from being data.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::labels::{CACHE_LABEL, CACHE_PATHS_LABEL};
use super::pins::ServiceVolumes;
use super::views::MountView;
use super::{Node, Spec};

/// These paths, and everything below them, belong to the node. No application expects them to follow it.
const SYSTEM_PATHS: [&str; 19] = [
    "/dev",
    super::site_ca::HOST_DIRECTORY,
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/etc/timezone",
    "/lib/modules",
    "/proc",
    "/run",
    "/sys",
    "/tmp",
    "/var/lib/docker",
    "/var/log",
    "/var/run",
    "/var/tmp",
];
/// Only these paths themselves belong to the node.
const SYSTEM_ROOTS: [&str; 2] = ["/", "/etc"];

/// A service that keeps data in host directories.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostData {
    pub service: String,
    pub paths: Vec<String>,
    /// The host name that its constraints require. That node has the data even while the service is stopped.
    pub host: Option<String>,
    /// A drain would start the service on another node.
    pub may_move: bool,
}

impl HostData {
    /// `nodes`: all nodes of the Swarm.
    pub fn of(spec: &Spec, nodes: &[Node]) -> Option<Self> {
        let paths = spec.host_directories();
        if paths.is_empty() {
            return None;
        }
        let service = ServiceVolumes::of(spec.name(), spec);
        let fits = |node: &&Node| service.constraints.iter().all(|text| node.meets(text));
        Some(Self {
            paths,
            host: (spec.machine().map(|machine| machine.name))
                .or(spec.required_host().map(str::to_owned)),
            may_move: service.replicas.is_some() && nodes.iter().filter(fits).count() > 1,
            service: service.name,
        })
    }
}

impl Spec {
    /// The host name that a service's constraints require.
    pub fn required_host(&self) -> Option<&str> {
        self.constraints().find_map(|constraint| {
            let (key, value) = constraint.split_once("==")?;
            (key.trim() == "node.hostname").then(|| value.trim())
        })
    }

    /// Whether the mount at `target` has this label, or the service or its containers have it for that path.
    pub fn is_marked(&self, target: &str, label: &str) -> bool {
        let is_labelled = |mount: MountView| {
            Path::new(mount.target()) == Path::new(target) && mount.label(label) == "true"
        };
        covers(self.label(label), target)
            || label == CACHE_LABEL && covers(self.label(CACHE_PATHS_LABEL), target)
            || covers(self.container().label(label), target)
            || self.mounts().any(is_labelled)
    }

    /// The host directories that are storage on one machine.
    pub fn host_directories(&self) -> Vec<String> {
        self.storage()
            .filter_map(|mount| mount.local_directory().map(str::to_owned))
            .collect()
    }
}

/// Whether the value of a label such as `swarmer.cache` covers a path in the container. It is `true`, or a list of paths.
pub fn covers(value: &str, target: &str) -> bool {
    let mut words = value.split([' ', ',']);
    words
        .any(|word| word == "true" || word.starts_with('/') && Path::new(word) == Path::new(target))
}

/// The host path or device behind a volume of the local driver. Network shares are not on the host.
pub(crate) fn bound_path(mount: MountView<'_>) -> Option<&str> {
    let device = mount.driver_options()["device"].as_str()?;
    let is_local = matches!(mount.driver(), "" | "local");
    let is_path = device.starts_with('/') && !device.starts_with("//");
    (is_local && is_path).then_some(device)
}

pub(super) fn belongs_to_node(path: &str) -> bool {
    let path = Path::new(path);
    path.extension()
        .is_some_and(|extension| extension == "sock" || extension == "socket")
        || SYSTEM_PATHS.iter().any(|system| path.starts_with(system))
        || SYSTEM_ROOTS.iter().any(|root| path == Path::new(root))
}

#[cfg(test)]
mod tests {
    use crate::spec::labels::SHARED_LABEL;
    use serde_json::json;

    use super::*;

    #[test]
    fn v10_a_writable_host_path_is_data_unless_it_is_exempt() {
        let bind = |source: &str| json!({ "Type": "bind", "Source": source, "Target": "/data" });
        let bound = |device: &str| {
            let options = json!({ "DriverConfig": { "Options": { "device": device } } });
            json!({ "Type": "volume", "Source": "db", "Target": "/data", "VolumeOptions": options })
        };
        let mut read_only = bind("/srv/db");
        read_only["ReadOnly"] = json!(true);
        for (mount, labels, is_data) in [
            (bind("/srv/db"), json!({}), true),
            (bind("/etc/letsencrypt"), json!({}), true),
            (bind("/running"), json!({}), true),
            (bound("/srv/db"), json!({}), true),
            (bind("/srv/db"), json!({ CACHE_LABEL: "/other" }), true),
            (bind("/srv/db"), json!({ CACHE_LABEL: "/a, /data/" }), false),
            (bind("/srv/db"), json!({ SHARED_LABEL: "true" }), false),
            (bind("/srv/agent.sock"), json!({}), false),
            (bind("/var/run/dbus"), json!({}), false),
            (bind("/"), json!({}), false),
            (bound(":/export"), json!({}), false),
            (read_only, json!({}), false),
        ] {
            let container = json!({ "Mounts": [mount], "Labels": labels });
            let spec = Spec(json!({ "TaskTemplate": { "ContainerSpec": container } }));
            assert_eq!(!spec.host_directories().is_empty(), is_data, "{spec}");
        }
    }
}
