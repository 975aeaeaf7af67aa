//! The Compose files of two stacks, and the edits that their users make.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::world::IMAGES;
use crate::spec::Spec;

pub(super) const SERVICES: [&str; 3] = ["db", "web", "worker"];
/// `orders` has the same name in both stacks, and `common` has the label `swarmer.shared`.
const SOURCES: [&str; 7] = [
    "data",
    "files",
    "orders",
    "common",
    "/srv/a",
    "/srv/a/v2",
    "/srv/b",
];
const PATHS: [&str; 4] = ["/data", "/data/v2", "/app/uploads", "/spool"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Definition {
    image: &'static str,
    /// By path: the source, and whether it is read-only.
    mounts: BTreeMap<&'static str, (&'static str, bool)>,
    pub replicas: u64,
    starts_first: bool,
    node: Option<usize>,
    host: Option<usize>,
    /// A variable, whose change replaces the tasks.
    pub release: usize,
}

pub(super) type File = BTreeMap<&'static str, Definition>;

#[derive(Clone, Debug)]
pub(super) enum Edit {
    Add(usize, usize, usize),
    Remove,
    Rename(usize),
    Mount(usize, usize, bool),
    Unmount,
    MovePath(usize),
    Replicas(u64),
    Image(usize),
    ToggleOrder,
    Node(Option<usize>),
    Host(Option<usize>),
    Variable,
}

pub(super) fn edits() -> impl Strategy<Value = Edit> {
    let (images, sources, paths) = (0..IMAGES.len(), 0..SOURCES.len(), 0..PATHS.len());
    prop_oneof![
        3 => (images.clone(), sources.clone(), paths.clone()).prop_map(|(image, source, path)| Edit::Add(image, source, path)),
        1 => Just(Edit::Remove),
        2 => (0..SERVICES.len()).prop_map(Edit::Rename),
        4 => (sources, paths.clone(), prop::bool::weighted(0.2)).prop_map(|(source, path, is_read_only)| Edit::Mount(source, path, is_read_only)),
        1 => Just(Edit::Unmount),
        1 => paths.prop_map(Edit::MovePath),
        2 => (1..3_u64).prop_map(Edit::Replicas),
        2 => images.prop_map(Edit::Image),
        1 => Just(Edit::ToggleOrder),
        1 => prop::option::of(0..3_usize).prop_map(Edit::Node),
        1 => prop::option::of(0..2_usize).prop_map(Edit::Host),
        1 => Just(Edit::Variable),
    ]
}

impl Edit {
    /// Edits the service with this index. Only [`Self::Add`] needs no existing one.
    pub(super) fn apply(&self, file: &mut File, index: usize) {
        if let Self::Add(image, source, path) = *self {
            let definition = Definition {
                image: IMAGES[image].0,
                mounts: [(PATHS[path], (SOURCES[source], false))].into(),
                replicas: 1,
                starts_first: false,
                node: None,
                host: None,
                release: 0,
            };
            file.insert(SERVICES[index], definition);
            return;
        }
        let Some(mut name) = file.keys().cycle().nth(index).copied() else {
            return;
        };
        let mut service = file.remove(name).unwrap();
        match *self {
            Self::Add(..) | Self::Remove => return,
            Self::Rename(other) => name = SERVICES[other],
            Self::Mount(source, path, is_read_only) => drop(
                service
                    .mounts
                    .insert(PATHS[path], (SOURCES[source], is_read_only)),
            ),
            Self::Unmount => drop(service.mounts.pop_first()),
            Self::MovePath(path) => {
                let mount = service.mounts.pop_first();
                service
                    .mounts
                    .extend(mount.map(|(_, mount)| (PATHS[path], mount)));
            }
            Self::Replicas(replicas) => service.replicas = replicas,
            Self::Image(image) => service.image = IMAGES[image].0,
            Self::ToggleOrder => service.starts_first ^= true,
            Self::Node(node) => service.node = node,
            Self::Host(host) => service.host = host,
            Self::Variable => service.release += 1,
        }
        file.insert(name, service);
    }
}

impl Definition {
    /// The service in a stack file, and its named volumes. `#` stands for the number of the sequence.
    pub(super) fn compose(&self, volumes: &mut Value) -> Value {
        let mounts = self.mounts.iter().map(|(path, (source, is_read_only))| {
            let mode = if *is_read_only { "ro" } else { "rw" };
            volumes[source] = match *source {
                "common" => json!({ "name": "common#", "labels": { "swarmer.shared": "true" } }),
                "orders" => json!({ "name": "orders#" }),
                _ => json!({}),
            };
            if source.starts_with('/') {
                volumes.as_object_mut().unwrap().remove(*source);
                format!("/var/lib/#{source}:{path}:{mode}")
            } else {
                format!("{source}:{path}:{mode}")
            }
        });
        let constraints = self.node.map(|node| format!("node.hostname == <n{node}>"));
        json!({
            "image": format!("<registry>/{}", self.image),
            "command": ["sleep", "86400"],
            "stop_signal": "SIGKILL",
            "environment": { "RELEASE": self.release.to_string() },
            "volumes": Value::from_iter(mounts),
            "deploy": {
                "replicas": self.replicas,
                "endpoint_mode": "dnsrr",
                "update_config": { "order": if self.starts_first { "start-first" } else { "stop-first" } },
                "placement": { "constraints": constraints.as_slice() },
            },
        })
    }

    /// Docker cannot create a mount point in a read-only mount, and a host name needs a site that answers.
    pub(super) fn is_replayable(&self) -> bool {
        let is_read_only = self.mounts.get("/data").is_some_and(|mount| mount.1);
        self.host.is_none() && !(is_read_only && self.mounts.contains_key("/data/v2"))
    }

    pub(super) fn spec(&self, stack: &str, name: &str) -> Spec {
        let mounts = self.mounts.iter().map(|(path, (source, is_read_only))| {
            let mut mount = json!({ "Type": "volume", "Source": source, "Target": path, "ReadOnly": is_read_only });
            match *source {
                "common" => mount["VolumeOptions"] = json!({ "Labels": { "swarmer.shared": "true" } }),
                "orders" => {}
                path if path.starts_with('/') => mount["Type"] = json!("bind"),
                own => mount["Source"] = json!(format!("{stack}_{own}")),
            }
            mount
        });
        let constraints = self.node.map(|node| format!("node.hostname == n{node}"));
        let mut spec = json!({
            "Name": name,
            "Labels": { "com.docker.stack.namespace": stack },
            "Mode": { "Replicated": { "Replicas": self.replicas } },
            "UpdateConfig": { "Order": if self.starts_first { "start-first" } else { "stop-first" } },
            "TaskTemplate": {
                "ContainerSpec": { "Image": self.image, "Env": [format!("RELEASE={}", self.release)], "Mounts": Value::from_iter(mounts) },
                "Placement": { "Constraints": constraints.as_slice() },
            },
        });
        if let Some(host) = self.host {
            spec["Labels"]["swarmer.host"] = json!(format!("site{host}.example.com"));
            spec["Labels"]["swarmer.port"] = json!("80");
        }
        Spec(spec)
    }
}
