//! The engine's volumes, and which services need one of them.

use std::collections::HashMap;
use std::path::PathBuf;

use bollard::models::{ContainerSummary, MountType, Node, Service, Volume};
use swarmer_plan::spec::labels::CACHE_LABEL;

pub(super) const SERVICE: &str = "com.docker.swarm.service.name";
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
pub(super) fn local(listed: Vec<Volume>, running: &[ContainerSummary]) -> Vec<LocalVolume> {
    let mut users: HashMap<&str, String> = HashMap::new();
    for container in running {
        let labels = container.labels.as_ref();
        let service = labels.and_then(|labels| labels.get(SERVICE)).cloned();
        let mounts = container.mounts.iter().flatten();
        for volume in mounts.filter_map(|mount| mount.name.as_deref()) {
            let user = users.entry(volume).or_default();
            if let Some(service) = &service {
                user.clone_from(service);
            }
        }
    }
    // A volume with options stores its data elsewhere, for example on NFS.
    let is_local = |volume: &Volume| volume.driver == "local" && volume.options.is_empty();
    let named = listed
        .into_iter()
        .filter(|volume| is_local(volume) && !is_anonymous(&volume.name));
    named
        .map(|volume| LocalVolume {
            used_by: users.get(volume.name.as_str()).cloned(),
            is_cache: volume
                .labels
                .get(CACHE_LABEL)
                .is_some_and(|it| it == "true"),
            name: volume.name,
            directory: volume.mountpoint.into(),
        })
        .collect()
}

/// The name of a service of one task that needs a volume, and how many nodes may run it.
pub(super) fn single(service: &Service, nodes: &[Node]) -> Option<(String, usize)> {
    let spec = service.spec.as_ref()?;
    let replicated = spec.mode.as_ref()?.replicated.as_ref()?;
    let task = spec.task_template.as_ref()?;
    let mounts = task.container_spec.as_ref()?.mounts.as_ref()?;
    let needs_volume = mounts.iter().any(|mount| {
        let is_named = mount.source.as_ref().is_some_and(|name| !name.is_empty());
        mount.typ == Some(MountType::VOLUME) && is_named
    });
    if replicated.replicas != Some(1) || !needs_volume {
        return None;
    }
    let placement = task.placement.as_ref();
    let constraints = placement.and_then(|placement| placement.constraints.as_ref());
    let constraints = constraints.map_or(&[][..], |constraints| &constraints[..]);
    let fit = nodes
        .iter()
        .filter(|node| constraints.iter().all(|constraint| meets(node, constraint)));
    Some((spec.name.clone()?, fit.count()))
}

/// Whether a node meets a constraint such as `node.labels.disk == fast`, considering only the ID, host
/// name, role, architecture and labels. Other constraints count as met.
fn meets(node: &Node, constraint: &str) -> bool {
    let (equal, parts) = match constraint.split_once("==") {
        Some(parts) => (true, Some(parts)),
        None => (false, constraint.split_once("!=")),
    };
    let Some((key, value)) = parts else {
        return true;
    };
    let spec = node.spec.as_ref();
    let description = node.description.as_ref();
    let found = match key.trim() {
        "node.id" => node.id.clone(),
        "node.hostname" => description.and_then(|description| description.hostname.clone()),
        "node.platform.arch" => {
            description.and_then(|description| description.platform.as_ref()?.architecture.clone())
        }
        "node.role" => spec.and_then(|spec| spec.role).map(|role| role.to_string()),
        key => match key.strip_prefix("node.labels.") {
            Some(label) => spec.and_then(|spec| spec.labels.as_ref()?.get(label).cloned()),
            None => return true,
        },
    };
    let is_equal = found.is_some_and(|found| found.eq_ignore_ascii_case(value.trim()));
    is_equal == equal
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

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
        let running: Vec<ContainerSummary> = serde_json::from_value(running).unwrap();
        let found = local(serde_json::from_value(listed).unwrap(), &running);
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
        let node = |name: &str, role: &str, disk: &str| {
            json!({
                "ID": format!("id-{name}"), "Description": { "Hostname": name },
                "Spec": { "Role": role, "Labels": { "disk": disk } },
            })
        };
        let nodes = json!([
            node("s1", "manager", "slow"),
            node("w1", "worker", "slow"),
            node("w2", "worker", "fast"),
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
            let service: Service = serde_json::from_value(service).unwrap();
            single(&service, &nodes).map(|(_, nodes)| nodes)
        };
        for (constraints, expected) in [
            (&[][..], 3),
            (&["node.hostname==W1"], 1),
            (&["node.id == id-s1"], 1),
            (&["node.role != manager"], 2),
            (&["node.role==worker", "node.labels.disk==fast"], 1),
            (&["node.labels.zone==a"], 0),
            (&["node.platform.os==linux"], 3),
        ] {
            assert_eq!(service(1, "volume", constraints), Some(expected));
        }
        assert_eq!(service(2, "volume", &[]), None);
        assert_eq!(service(1, "bind", &[]), None);
    }
}
