//! The engine's volumes, and which services need one of them.

use std::collections::HashMap;
use std::path::PathBuf;

use serde_json::Value;
use swarmer_plan::spec::json::items;
use swarmer_plan::spec::labels::{CACHE_LABEL, SERVICE_NAME_LABEL};
use swarmer_plan::spec::views::{ListedContainerView, MountPointView, MountView, VolumeView};
use swarmer_plan::spec::{Node, Spec};

/// The length of the name that Docker generates for an anonymous volume.
const ANONYMOUS: usize = 64;

/// A volume that only this machine has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalVolume {
    pub name: String,
    /// The directory that containers mount. Its parent belongs to Docker.
    pub directory: PathBuf,
    /// The Swarm service that uses the volume. It is empty for a plain container, and `None` if the volume is unused.
    pub used_by: Option<String>,
    /// The volume was created with the label of a cache.
    pub is_cache: bool,
}

pub(super) fn is_anonymous(name: &str) -> bool {
    name.len() == ANONYMOUS && name.bytes().all(|letter| letter.is_ascii_hexdigit())
}

/// The volumes on this machine's disk that have a name.
pub(super) fn local(listed: &Value, running: &Value) -> Vec<LocalVolume> {
    let mut users: HashMap<&str, &str> = HashMap::new();
    for container in items(running).map(ListedContainerView) {
        for volume in container.mounts().filter_map(MountPointView::name) {
            let user = users.entry(volume).or_default();
            *user = container.find_label(SERVICE_NAME_LABEL).unwrap_or(user);
        }
    }
    items(listed)
        .map(VolumeView)
        .filter(|volume| volume.is_plain() && !is_anonymous(volume.name()))
        .map(|volume| LocalVolume {
            name: volume.name().to_owned(),
            directory: volume.mountpoint().into(),
            used_by: users.get(volume.name()).map(|user| (*user).to_owned()),
            is_cache: volume.label(CACHE_LABEL) == "true",
        })
        .collect()
}

/// The name of a service of one task that needs a volume, and how many nodes may run it.
pub(super) fn single(spec: &Spec, nodes: &[Node]) -> Option<(String, usize)> {
    let is_named_volume = |mount: MountView| mount.is_volume() && !mount.source().is_empty();
    let is_single = spec.replicas() == Some(1) && spec.mounts().any(is_named_volume);
    let fits = |node: &&Node| node.qualifies(spec);
    is_single.then(|| (spec.name().to_owned(), nodes.iter().filter(fits).count()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_named_volumes_on_the_machine_s_own_disk_are_local() {
        let volume = |name: &str, driver: &str, options: Value| {
            json!({
                "Name": name, "Driver": driver, "Options": options, "Labels": null, "Scope": "local",
                "Mountpoint": format!("/var/lib/docker/volumes/{name}/_data"),
            })
        };
        let listed = json!([
            volume("db-data", "local", Value::Null),
            volume("old", "local", json!({})),
            volume("tools", "local", json!({})),
            volume("shared", "local", json!({ "type": "nfs" })),
            volume("cloud", "rexray", json!({})),
            volume(&"0123456789abcdef".repeat(4), "local", Value::Null),
        ]);
        let uses = |name: &str| json!([{ "Type": "volume", "Name": name }, { "Type": "bind" }]);
        let running = json!([
            { "Labels": { "com.docker.swarm.service.name": "db" }, "Mounts": uses("db-data") },
            { "Labels": {}, "Mounts": uses("tools") },
            { "Labels": null, "Mounts": null },
        ]);
        let found = local(&listed, &running);
        let found: Vec<_> = found
            .iter()
            .map(|volume| (volume.name.as_str(), volume.used_by.as_deref()))
            .collect();
        assert_eq!(
            found,
            [("db-data", Some("db")), ("old", None), ("tools", Some(""))]
        );
    }

    #[test]
    fn constraints_say_how_many_nodes_may_run_a_service() {
        let node = |name: &str, role: &str, disk: &str, address: &str| {
            json!({
                "ID": format!("id-{name}"), "Status": { "Addr": address },
                "Description": {
                    "Hostname": name, "Platform": { "OS": "linux" },
                    "Engine": { "Labels": { "storage": disk } },
                },
                "Spec": { "Role": role, "Labels": { "disk": disk } },
            })
        };
        let nodes = json!([
            node("s1", "manager", "slow", "10.0.0.1"),
            node("w1", "worker", "slow", "10.0.1.1"),
            node("w2", "worker", "fast", "10.0.2.1"),
        ]);
        let nodes: Vec<Node> = serde_json::from_value(nodes).unwrap();
        let service = |replicas: u64, mount: &str, constraints: &[&str]| {
            let service = json!({ "Spec": {
                "Name": "db", "Mode": { "Replicated": { "Replicas": replicas } },
                "TaskTemplate": {
                    "ContainerSpec": { "Mounts": [{ "Type": mount, "Source": "db-data" }] },
                    "Placement": { "Constraints": constraints },
                },
            }});
            single(Spec::from_json(&service["Spec"]), &nodes).map(|(_, nodes)| nodes)
        };
        for (constraints, expected) in [
            (&[][..], 3),
            (&["node.hostname==W1"], 1),
            (&["node.id == id-s1"], 1),
            (&["node.role != manager"], 2),
            (&["node.role==worker", "node.labels.disk==fast"], 1),
            (&["node.labels.zone==a"], 0),
            (&["node.platform.os==linux"], 3),
            (&["node.platform.os==windows"], 0),
            (&["engine.labels.storage==fast"], 1),
            (&["node.ip==10.0.1.1"], 1),
            (&["node.ip!=10.0.2.0/24"], 2),
        ] {
            assert_eq!(service(1, "volume", constraints), Some(expected));
        }
        assert_eq!(service(2, "volume", &[]), None);
        assert_eq!(service(1, "bind", &[]), None);
    }
}
