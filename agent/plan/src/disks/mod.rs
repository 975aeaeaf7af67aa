//! Keeps a node's disks from filling up: what a node reports about them, and which of its Docker Engine's images and
//! build cache it deletes. The thresholds are in [`crate::disk_limits`].

mod build_cache;
mod engine_images;
mod image_uses;
mod task_containers;

use std::collections::BTreeMap;
use swarmer_core::model::Fact;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use build_cache::{Build, Builds, CacheRecord};
pub use engine_images::{EngineImage, Observation, OwnImages};
pub use image_uses::{ImageUse, ImageUses, add_previews, image_uses};
pub use task_containers::stopped_tasks;

use crate::disk_limits;
use crate::node_checks::options;
use crate::spec::json::{items, string};

/// The value of `log-opts` in daemon.json that `swarmer init` sets. The machine image has the same.
pub const LOG_OPTIONS: &str = r#"{"max-size": "16m", "max-file": "3"}"#;
/// `swarmer up` keeps a connection to a node's engine open while it builds there. The connection begins with this
/// text and the image's name. Docker ignores the parameter.
pub const BUILD_REQUEST: &str = "GET /_ping?swarmer-build=";

/// What takes space on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Usage {
    ContainerLogs,
    ContainerFiles,
    EngineImages,
    BuildCache,
    Volumes,
    VolumeCopies,
    RegistryImages,
    Backups,
    SystemLogs,
    #[serde(other)]
    Other,
}

/// The node's disks that are nearly full.
pub const LOW_DISKS: Fact<Vec<LowDisk>> = Fact::json("low_disks");

/// A disk that is nearly full. Sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LowDisk {
    /// A directory on the disk, unless it is the disk of the agent's data directory.
    pub path: Option<String>,
    pub free: u64,
    pub total: u64,
    pub has_registry: bool,
    /// It has no names of services or volumes, because the deployers of all stacks can read findings about nodes.
    pub usage: BTreeMap<Usage, u64>,
}

impl LowDisk {
    /// Returns `None` for a disk that has enough room.
    pub fn of(free: u64, total: u64) -> Option<Self> {
        (free < disk_limits::low(total).max(disk_limits::FULL)).then(|| Self {
            free,
            total,
            ..Self::default()
        })
    }

    pub fn is_full(&self) -> bool {
        self.free < disk_limits::FULL
    }
}

/// Whether an engine lets container logs grow without a limit, given its default `driver`, the arguments of `dockerd`
/// and the text of its daemon.json. All other drivers rotate their files, or send the logs elsewhere.
pub fn has_unlimited_logs(driver: &str, arguments: &[&str], daemon_json: &str) -> bool {
    let settings: Value = serde_json::from_str(daemon_json).unwrap_or_default();
    driver == "json-file"
        && settings["log-opts"]["max-size"].is_null()
        && !options(arguments, "--log-opt").any(|option| option.starts_with("max-size="))
}

/// The items of one kind in the answer to `GET /system/df`. API version 1.52 has moved them.
fn listed<'a>(
    answer: &'a Value,
    old: &str,
    new: &str,
) -> impl Iterator<Item = &'a Value> + use<'a> {
    let moved = &answer[new]["Items"];
    items(if moved.is_array() {
        moved
    } else {
        &answer[old]
    })
}

/// Reads an answer to `GET /system/df`. The kinds that it does not have are left out.
pub fn engine_usage(answer: &Value) -> BTreeMap<Usage, u64> {
    let bytes = |value: &Value| value.as_u64().unwrap_or(0);
    let images = bytes(&answer["LayersSize"]).max(bytes(&answer["ImageUsage"]["TotalSize"]));
    let files =
        listed(answer, "Containers", "ContainerUsage").map(|container| bytes(&container["SizeRw"]));
    let volumes = listed(answer, "Volumes", "VolumeUsage");
    let volumes = volumes.map(|volume| bytes(&volume["UsageData"]["Size"]));
    // A shared record is a layer of an image.
    let cache =
        listed(answer, "BuildCache", "BuildCacheUsage").filter(|record| record["Shared"] != true);
    let usage = [
        (Usage::EngineImages, images),
        (Usage::ContainerFiles, files.sum()),
        (Usage::Volumes, volumes.sum()),
        (
            Usage::BuildCache,
            cache.map(|record| bytes(&record["Size"])).sum(),
        ),
    ];
    usage.into_iter().filter(|(_, bytes)| *bytes > 0).collect()
}

/// Where the host's containerd keeps the images of the engine with this `info`, regardless of Docker's `data-root`.
/// `config` is containerd's configuration file. `None`: the images are in Docker's data directory.
pub fn containerd_root<'c>(info: &Value, config: &'c str) -> Option<&'c str> {
    let has_store =
        items(&info["DriverStatus"]).any(|row| row[1] == "io.containerd.snapshotter.v1");
    let is_dockers_own = string(&info["Containerd"]["Address"]).contains("/docker/containerd/");
    let top_level = config
        .lines()
        .take_while(|line| !line.trim_start().starts_with('['));
    let root = top_level
        .filter_map(|line| line.split_once('='))
        .find(|(key, _)| key.trim() == "root");
    let root = root.and_then(|(_, value)| value.split(['"', '\'']).nth(1));
    (has_store && !is_dockers_own).then(|| root.unwrap_or("/var/lib/containerd"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_default_driver_without_a_size_has_no_limit() {
        let limited = format!(r#"{{"log-opts": {LOG_OPTIONS}}}"#);
        for (driver, arguments, file, expected) in [
            ("json-file", "dockerd", "", true),
            (
                "json-file",
                "dockerd",
                r#"{"log-opts": {"tag": "x"}}"#,
                true,
            ),
            ("json-file", "dockerd", &limited, false),
            (
                "json-file",
                "--log-opt tag=x --log-opt=max-size=1m",
                "",
                false,
            ),
            ("local", "dockerd", "", false),
            ("journald", "dockerd", "", false),
        ] {
            let arguments: Vec<&str> = arguments.split(' ').collect();
            let found = has_unlimited_logs(driver, &arguments, file);
            assert_eq!(found, expected, "{driver} {arguments:?} {file}");
        }
    }

    #[test]
    fn shared_cache_and_volumes_of_unknown_size_do_not_count() {
        let cache = json!([{ "Size": 5, "Shared": true }, { "Size": 3, "Shared": false }]);
        let volumes = json!([{ "UsageData": { "Size": -1 } }]);
        let old = json!({ "LayersSize": 9, "BuildCache": cache, "Volumes": volumes });
        let new =
            json!({ "ImageUsage": { "TotalSize": 9 }, "BuildCacheUsage": { "Items": cache } });
        for answer in [old, new] {
            let expected = [(Usage::EngineImages, 9), (Usage::BuildCache, 3)];
            assert_eq!(engine_usage(&answer), expected.into());
        }
    }

    #[test]
    fn only_the_hosts_containerd_keeps_images_outside_dockers_data_directory() {
        let mut info = json!({ "Containerd": { "Address": "/run/containerd/containerd.sock" } });
        assert_eq!(containerd_root(&info, ""), None);
        info["DriverStatus"] = json!([["driver-type", "io.containerd.snapshotter.v1"]]);
        for (config, root) in [
            ("", "/var/lib/containerd"),
            (
                "#root = \"/a\"\n[plugins]\nroot = \"/b\"",
                "/var/lib/containerd",
            ),
            (
                "version = 3\r\n root='/mnt/big disk' # moved\r\n",
                "/mnt/big disk",
            ),
        ] {
            assert_eq!(containerd_root(&info, config), Some(root));
        }
        info["Containerd"]["Address"] = json!("/var/run/docker/containerd/containerd.sock");
        assert_eq!(containerd_root(&info, ""), None);
    }
}
