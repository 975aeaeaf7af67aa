//! Finds the data of this node's tasks that is in no movable volume. Only the containers' real mounts show
//! it: a service's specification lacks the `VOLUME`s of its image, and the options of an external volume.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde_json::Value;
use swarmer_plan::spec::checksum::checksum;
use swarmer_plan::spec::host_data::covers;
use swarmer_plan::spec::json::{items, string};
use swarmer_plan::spec::labels::{CACHE_LABEL, SERVICE_NAME_LABEL};
use swarmer_plan::spec::views::{ListedContainerView, VolumeView};
use swarmer_plan::volumes::ImmovableMount;

use super::image_files::ImageFiles;
use super::volumes::is_anonymous;

/// These file system types keep nothing on this node's disks.
const NOT_ON_DISK: [&str; 7] = ["nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "tmpfs"];
/// The search for data in a volume ends after this many directory entries.
const MAX_VISITED: usize = 1000;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct RealMounts {
    /// The volumes that have a driver or options.
    pub with_options: BTreeSet<String>,
    pub immovable: Vec<(ImmovableMount, Directory)>,
}

/// The directory in which Docker provides a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    pub(crate) path: PathBuf,
    /// The empty files and directories that Docker has created in it for the container's other mounts.
    pub(crate) mount_points: Vec<PathBuf>,
    /// The image from which Docker has filled the directory, and its path in that image.
    pub(crate) origin: Option<(String, String)>,
}

impl Directory {
    fn of(volume: VolumeView, target: &str, container: ListedContainerView) -> Self {
        let path = PathBuf::from(volume.mountpoint());
        let nested = container.mounts().filter_map(|mount| {
            let below = Path::new(mount.destination()).strip_prefix(target);
            Some(path.join(below.ok()?))
        });
        Self {
            mount_points: nested.collect(),
            origin: Some((
                string(&container.0["ImageID"]).to_owned(),
                target.to_owned(),
            )),
            path,
        }
    }

    /// Whether it contains a file or a link that is not among the image's `originals`. Empty directories and sockets
    /// are not data. A tree that cannot be read, or that is too large to search, counts as data. This blocks.
    pub(crate) fn has_data(&self, originals: &ImageFiles) -> bool {
        let mut pending = vec![self.path.clone()];
        let mut visited = 0;
        while let Some(directory) = pending.pop() {
            let entries = match fs::read_dir(directory) {
                Ok(entries) => entries,
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(_) => return true,
            };
            for entry in entries {
                visited += 1;
                let Ok((path, kind)) =
                    entry.and_then(|entry| Ok((entry.path(), entry.file_type()?)))
                else {
                    return true;
                };
                if visited > MAX_VISITED + 2 * originals.len() {
                    return true;
                } else if self.mount_points.contains(&path) {
                    continue;
                } else if kind.is_dir() {
                    pending.push(path);
                } else if (kind.is_file() || kind.is_symlink())
                    && !self.is_original(&path, originals)
                {
                    return true;
                }
            }
        }
        false
    }

    fn is_original(&self, path: &Path, originals: &ImageFiles) -> bool {
        let original = path
            .strip_prefix(&self.path)
            .ok()
            .and_then(|own| originals.get(own));
        let Some(&(size, sum)) = original else {
            return false;
        };
        let content = match path.symlink_metadata() {
            Ok(file) if file.is_symlink() => {
                fs::read_link(path).map(|target| target.into_os_string().into_encoded_bytes())
            }
            Ok(file) if file.len() == size => fs::read(path),
            _ => return false,
        };
        content.is_ok_and(|content| checksum(content) == sum)
    }
}

impl RealMounts {
    /// The immovable mounts that have data, in a fixed order. This blocks.
    pub fn with_data(&self) -> Vec<ImmovableMount> {
        let used = self.immovable.iter().filter(|(mount, directory)| {
            // The agent's mount namespace may not show what Docker has mounted on a bound volume.
            mount.device.is_some() || directory.has_data(&ImageFiles::new())
        });
        let used: BTreeSet<&ImmovableMount> = used.map(|(mount, _)| mount).collect();
        used.into_iter().cloned().collect()
    }
}

pub(super) fn classify(volumes: &Value, containers: &Value) -> RealMounts {
    let mut found = RealMounts::default();
    for volume in items(volumes).map(VolumeView) {
        let name = volume.name();
        let options = volume.options();
        let is_local = volume.driver() == "local";
        let is_plain = volume.is_plain();
        if !is_plain {
            found.with_options.insert(name.to_owned());
        }
        let is_on_disk = is_local && !NOT_ON_DISK.contains(&string(&options["type"]));
        let device = options["device"].as_str().filter(|_| is_on_disk);
        if !(device.is_some() || is_plain && is_anonymous(name)) {
            continue;
        }
        for container in items(containers).map(ListedContainerView) {
            let Some(service) = container.find_label(SERVICE_NAME_LABEL) else {
                continue;
            };
            let mounts = container
                .mounts()
                .filter(|mount| mount.name() == Some(name))
                .filter(|mount| {
                    let mut labels =
                        [volume.label(CACHE_LABEL), container.label(CACHE_LABEL)].into_iter();
                    !labels.any(|value| covers(value, mount.destination()))
                });
            found.immovable.extend(mounts.map(|mount| {
                let mount = ImmovableMount {
                    service: service.to_owned(),
                    target: mount.destination().to_owned(),
                    device: device.map(str::to_owned),
                };
                let directory = Directory::of(volume, &mount.target, container);
                (mount, directory)
            }));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_unchanged_files_of_the_image_are_no_data() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().to_owned();
        fs::write(path.join("index.html"), "old").unwrap();
        std::os::unix::fs::symlink("index.html", path.join("link")).unwrap();
        let file =
            |name: &str, content: &str| (name.into(), (content.len() as u64, checksum(content)));
        let originals = ImageFiles::from([file("index.html", "old"), file("link", "index.html")]);
        let directory = Directory {
            path: path.clone(),
            mount_points: Vec::new(),
            origin: None,
        };
        assert!(!directory.has_data(&originals));
        fs::write(path.join("index.html"), "new").unwrap();
        assert!(directory.has_data(&originals));
    }

    #[test]
    fn mount_points_and_empty_directories_are_not_data() {
        let disk = tempfile::tempdir().unwrap();
        let mounts = ["/srv", "/srv/db/data", "/srv/db/settings"];
        let container = json!({ "Mounts": mounts.map(|path| json!({ "Destination": path })) });
        let volume = json!({ "Mountpoint": disk.path() });
        let directory = Directory::of(VolumeView(&volume), "/srv", ListedContainerView(&container));
        fs::create_dir_all(disk.path().join("db/data")).unwrap();
        fs::write(disk.path().join("db/settings"), "").unwrap();
        assert!(!directory.has_data(&ImageFiles::new()));
        fs::write(disk.path().join("db/orders"), "").unwrap();
        assert!(directory.has_data(&ImageFiles::new()));
    }

    #[test]
    fn anonymous_and_bound_volumes_cannot_move_but_network_volumes_need_not() {
        let anonymous = "a".repeat(64);
        let volumes = json!([
            { "Name": "db", "Driver": "local" },
            { "Name": anonymous, "Driver": "local" },
            { "Name": "disk", "Driver": "local", "Options": { "type": "none", "device": "/mnt/b" } },
            { "Name": "share", "Driver": "local", "Options": { "type": "nfs", "device": ":/x" } },
            { "Name": "cloud", "Driver": "rexray" },
        ]);
        let mount = |volume: &Value| json!({ "Name": volume["Name"], "Destination": "/d" });
        let mounts: Vec<Value> = items(&volumes).map(mount).collect();
        let containers = json!([{ "Labels": { SERVICE_NAME_LABEL: "db" }, "Mounts": mounts }, { "Mounts": mounts }]);
        let found = classify(&volumes, &containers);
        assert_eq!(
            Vec::from_iter(found.with_options),
            ["cloud", "disk", "share"]
        );
        let devices = found
            .immovable
            .iter()
            .map(|(mount, _)| mount.device.as_deref());
        assert_eq!(devices.collect::<Vec<_>>(), [None, Some("/mnt/b")]);
    }
}
