//! Reads containers from the files in Docker's data directory. Unlike the API, these are available while Docker starts,
//! and while it holds a container's lock.

use std::fs;
use std::path::Path;

use serde_json::Value;
use swarmer_plan::spec::json::{items, string};
use swarmer_plan::spec::mask::Secrets;
use swarmer_plan::volumes::start_guard::TaskContainer;

pub(crate) struct ContainerFiles<'a> {
    /// Docker's data directory, usually `/var/lib/docker`.
    pub(crate) root: &'a Path,
}

impl ContainerFiles<'_> {
    /// Returns `None` for a container that is gone, or is not a Swarm task.
    pub(crate) fn task(&self, id: &str) -> Option<TaskContainer> {
        TaskContainer::parse(&self.read(id, "config.v2.json"), &self.host_config(id))
    }

    /// Whether any task on this node, running or not, has data that the start guard would protect.
    pub(super) fn has_task_with_data(&self) -> bool {
        let mut tasks = self.ids().filter_map(|id| self.task(&id));
        tasks.any(|task| !task.data.is_empty())
    }

    /// Whether any container was created with the runtime of this name.
    pub(super) fn uses_runtime(&self, name: &str) -> bool {
        self.ids()
            .any(|id| self.host_config(&id)["Runtime"] == name)
    }

    /// The name of the container with this ID, or with an ID that begins so.
    pub(super) fn name(&self, id: &str) -> Option<String> {
        let id = self.ids().find(|whole| whole.starts_with(id))?;
        let config = self.read(&id, "config.v2.json");
        Some(config["Name"].as_str()?.trim_start_matches('/').to_owned())
    }

    fn ids(&self) -> impl Iterator<Item = String> {
        entry_names(&self.root.join("containers"))
    }

    fn host_config(&self, id: &str) -> Value {
        self.read(id, "hostconfig.json")
    }

    /// Docker replaces these files atomically. A missing file reads as null.
    fn read(&self, id: &str, name: &str) -> Value {
        let bytes = fs::read(self.root.join("containers").join(id).join(name));
        serde_json::from_slice(&bytes.unwrap_or_default()).unwrap_or_default()
    }
}

/// The secrets of a running container, including its Docker secrets. `inspect` is the output of `docker inspect`.
pub(super) fn secrets_of(inspect: &Value) -> Secrets {
    let directory = Path::new(string(&inspect["HostnamePath"])).parent();
    let config = directory.and_then(|directory| fs::read(directory.join("config.v2.json")).ok());
    let config: Value = serde_json::from_slice(&config.unwrap_or_default()).unwrap_or_default();
    let files: Option<Vec<Vec<u8>>> = items(&config["SecretReferences"])
        .map(|secret| {
            let mounted = directory?.join("mounts/secrets");
            fs::read(mounted.join(string(&secret["SecretID"]))).ok()
        })
        .collect();
    Secrets::of_container(inspect, files.as_deref())
}

/// A directory that cannot be read counts as empty.
pub(crate) fn entry_names(directory: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok())
}
