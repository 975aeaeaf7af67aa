//! What `docker compose` has of a project in this machine's Docker Engine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::spec::views::{ListedContainerView, MountPointView, NetworkView, VolumeView};
use swarmer_runtime::http_client::{AgentClient, Target, escape_path};

use crate::client::connect;
use crate::os::Os;

const ENGINE_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const PROJECT_LABEL: &str = "com.docker.compose.project";
const DIRECTORY_LABEL: &str = "com.docker.compose.project.working_dir";
const SERVICE_LABEL: &str = "com.docker.compose.service";
/// Is `True` for the containers of `docker compose run`.
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";

pub(super) struct LocalProject<'s> {
    stack: &'s Stack,
    /// Where Compose may have run the project under another name.
    directory: Option<&'s str>,
    engine: Option<AgentClient>,
    /// All of the engine's, since any of them can write to the project's data. The newest is first.
    containers: Vec<Value>,
    /// The volumes of the running containers, by name.
    volumes: BTreeMap<String, Value>,
}

impl<'s> LocalProject<'s> {
    pub(super) async fn read(stack: &'s Stack, directory: Option<&'s str>) -> Self {
        let variable = |name| std::env::var(name).unwrap_or_default();
        let sockets = engine_sockets(&variable("DOCKER_HOST"), &variable("HOME"), Os::CURRENT);
        let socket = sockets.into_iter().find(|socket| socket.exists());
        let engine = socket
            .map(|socket| AgentClient::new(Target::Socket(socket)).with_timeout(ENGINE_TIMEOUT));
        let mut project = Self {
            stack,
            directory,
            engine,
            containers: Vec::new(),
            volumes: BTreeMap::new(),
        };
        project.containers = project
            .get("/containers/json?all=true")
            .await
            .unwrap_or_default();
        // The list of all volumes would wait for each volume plugin.
        let mounts = project.running().flat_map(ListedContainerView::mounts);
        for name in BTreeSet::from_iter(mounts.filter_map(MountPointView::name).map(str::to_owned))
        {
            let volume = project.volume(&name).await;
            project.volumes.insert(name, volume.unwrap_or_default());
        }
        project
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        connect::read(self.engine.as_ref()?, path).await.ok()
    }

    pub(super) async fn volume(&self, name: &str) -> Option<Value> {
        self.get(&format!("/volumes/{}", escape_path(name))).await
    }

    /// The engine's own networks that have the name of one of the stack's, which Swarm therefore cannot create here.
    pub(super) async fn conflicting_networks(&self) -> Vec<String> {
        let networks: Vec<Value> = self.get("/networks").await.unwrap_or_default();
        let networks = networks.iter().map(NetworkView);
        networks
            .filter(|one| one.scope() == "local" && self.stack.networks.contains_key(one.name()))
            .map(|one| one.name().to_owned())
            .collect()
    }

    fn running(&self) -> impl Iterator<Item = ListedContainerView<'_>> {
        let containers = self.containers.iter().map(ListedContainerView);
        containers.filter(|one| matches!(one.state(), "running" | "paused" | "restarting"))
    }

    /// The running containers that can write to `source`, which is a volume's name or a directory.
    pub(super) fn writers(&self, source: &str) -> impl Iterator<Item = ListedContainerView<'_>> {
        let data = resolved(source);
        let overlaps = move |bound: PathBuf| bound.starts_with(&data) || data.starts_with(&bound);
        self.running().filter(move |one| {
            let mut mounts = one.mounts().filter(|mount| mount.is_writable());
            mounts.any(|mount| {
                mount.name() == Some(source) || self.bound_directory(mount).is_some_and(&overlaps)
            })
        })
    }

    /// The host directory that a container binds, directly or through a volume.
    fn bound_directory(&self, mount: MountPointView<'_>) -> Option<PathBuf> {
        match mount.name() {
            Some(name) => VolumeView(self.volumes.get(name)?)
                .writable_bind()
                .map(resolved),
            None => (mount.kind() == "bind").then(|| resolved(mount.source())),
        }
    }

    /// The volume that Compose has mounted where the stack mounts `pinned`. Its name differs from `pinned` if it is
    /// anonymous, or if Compose ran under another project name.
    pub(super) fn mounted(&self, pinned: &str) -> Option<&str> {
        let [project] = self.names()[..] else {
            return None;
        };
        let containers = self.containers.iter().map(ListedContainerView);
        let mut services = containers.filter(|one| {
            one.label(PROJECT_LABEL) == project && one.label(ONE_OFF_LABEL) != "True"
        });
        services.find_map(|container| {
            let service = format!("{}_{}", self.stack.name, container.label(SERVICE_LABEL));
            let mut wanted = self.stack.services.get(&service)?.mounts();
            let target = Path::new(wanted.find(|mount| mount.source() == pinned)?.target());
            let mut found = container.mounts();
            found
                .find(|mount| mount.kind() == "volume" && Path::new(mount.destination()) == target)?
                .name()
        })
    }

    /// Compose's names for the project: the stack's, or else those of the containers from the project's directory.
    pub(super) fn names(&self) -> Vec<&str> {
        let containers = || self.containers.iter().map(ListedContainerView);
        if containers().any(|one| one.label(PROJECT_LABEL) == self.stack.name) {
            return vec![&self.stack.name];
        }
        let directory = self.directory.map(resolved);
        let own =
            containers().filter(|one| Some(resolved(one.label(DIRECTORY_LABEL))) == directory);
        Vec::from_iter(BTreeSet::from_iter(own.map(|one| one.label(PROJECT_LABEL))))
    }
}

/// An absolute path without its symbolic links, if this user may follow them.
fn resolved(path: &str) -> PathBuf {
    let absolute = Some(Path::new(path)).filter(|path| path.is_absolute());
    absolute
        .and_then(|path| path.canonicalize().ok())
        .unwrap_or_else(|| path.into())
}

/// Where this machine's Docker Engine may listen. Docker Desktop creates the usual socket only with root's consent.
fn engine_sockets(docker_host: &str, home: &str, os: Os) -> Vec<PathBuf> {
    let usual = PathBuf::from("/var/run/docker.sock");
    match (docker_host.strip_prefix("unix://"), os) {
        (Some(named), _) => vec![named.into()],
        (None, Os::Linux) => vec![usual],
        (None, Os::Mac) => vec![usual, Path::new(home).join(".docker/run/docker.sock")],
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmer_plan::spec::views::Spec;

    use super::*;

    fn container(project: &str, state: &str, mounts: &Value) -> Value {
        let labels = json!({
            PROJECT_LABEL: project, DIRECTORY_LABEL: format!("/srv/{project}"), SERVICE_LABEL: "db", ONE_OFF_LABEL: "False",
        });
        json!({ "State": state, "Labels": labels, "Mounts": mounts })
    }

    fn project<'s>(stack: &'s Stack, directory: &'s str, containers: &[Value]) -> LocalProject<'s> {
        LocalProject {
            stack,
            directory: Some(directory),
            engine: None,
            containers: containers.to_vec(),
            volumes: BTreeMap::new(),
        }
    }

    fn stack(name: &str) -> Stack {
        let mounts = json!([{ "Source": "data", "Target": "/db/" }, { "Source": "logs", "Target": "/logs" }]);
        let spec = Spec(json!({ "TaskTemplate": { "ContainerSpec": { "Mounts": mounts } } }));
        Stack {
            name: name.into(),
            services: [(format!("{name}_db"), spec)].into(),
            ..Stack::default()
        }
    }

    #[test]
    fn the_containers_of_the_name_or_else_of_the_directory_lead_to_the_volumes() {
        let volume =
            |name: &str, path: &str| json!({ "Type": "volume", "Name": name, "Destination": path });
        let mut one_off = container("shop", "exited", &json!([volume("77aa", "/db")]));
        one_off["Labels"][ONE_OFF_LABEL] = json!("True");
        let mounts = json!([volume("1c62", "/db"), { "Type": "bind", "Source": "/srv/logs", "Destination": "/logs" }]);
        let containers = [
            container("blog", "running", &json!([volume("blog_data", "/db")])),
            one_off,
            container("shop", "exited", &mounts),
        ];
        for (name, directory, local) in [
            ("shop", "/srv/blog", Some("1c62")),
            ("renamed", "/srv/blog", Some("blog_data")),
            ("renamed", "/srv/other", None),
        ] {
            let stack = stack(name);
            let project = project(&stack, directory, &containers);
            assert_eq!(project.mounted("data"), local, "{name} in {directory}");
            assert_eq!(project.mounted("logs"), None);
        }
    }

    #[test]
    fn none_of_several_projects_from_one_directory_is_chosen() {
        let mounts = json!([{ "Type": "volume", "Name": "data", "Destination": "/db" }]);
        let mut containers = ["live", "test"].map(|name| container(name, "exited", &mounts));
        containers[1]["Labels"][DIRECTORY_LABEL] = json!("/srv/live");
        let stack = stack("shop");
        let project = project(&stack, "/srv/live", &containers);
        assert_eq!(project.names(), ["live", "test"]);
        assert_eq!(project.mounted("data"), None);
    }

    #[test]
    fn only_a_running_container_with_a_writable_mount_keeps_data_in_use() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| format!("{}/{name}", root.path().canonicalize().unwrap().display());
        std::fs::create_dir(path("data")).unwrap();
        std::os::unix::fs::symlink("data", path("link")).unwrap();
        let stack = Stack::default();
        for (state, is_writable, expected) in [
            ("running", true, 1),
            ("paused", true, 1),
            ("running", false, 0),
            ("exited", true, 0),
        ] {
            let mounts = json!([
                { "Type": "volume", "Name": "shop_db", "RW": is_writable },
                { "Type": "bind", "Source": path("data/"), "RW": is_writable },
                { "Type": "tmpfs", "RW": true },
            ]);
            let project = project(&stack, "/srv/blog", &[container("shop", state, &mounts)]);
            for source in [
                "shop_db".into(),
                path("data"),
                path("link"),
                path("data/db"),
                path(""),
            ] {
                assert_eq!(
                    project.writers(&source).count(),
                    expected,
                    "{state}: {source}"
                );
            }
            assert_eq!(project.writers(&path("data2")).count(), 0);
        }
    }

    #[test]
    fn a_volume_that_binds_a_directory_writes_to_it() {
        let stack = Stack::default();
        let mounts = json!([{ "Type": "volume", "Name": "db", "RW": true }]);
        let mut project = project(
            &stack,
            "/srv/blog",
            &[container("shop", "running", &mounts)],
        );
        for (flags, expected) in [
            ("bind", 1),
            ("rw,rbind", 1),
            ("bind,ro", 0),
            ("addr=10.0.0.1", 0),
        ] {
            let volume = json!({ "Options": { "o": flags, "device": "/srv/blog/data" } });
            project.volumes.insert("db".into(), volume);
            assert_eq!(
                project.writers("/srv/blog/data").count(),
                expected,
                "{flags}"
            );
            assert_eq!(project.writers("/srv/blog/logs").count(), 0);
        }
    }

    #[test]
    fn macos_also_looks_for_docker_desktop() {
        let usual = "/var/run/docker.sock";
        let desktop = "/Users/ann/.docker/run/docker.sock";
        for (docker_host, os, expected) in [
            ("", Os::Linux, vec![usual]),
            ("", Os::Mac, vec![usual, desktop]),
            ("unix:///tmp/engine", Os::Mac, vec!["/tmp/engine"]),
        ] {
            let expected: Vec<_> = expected.into_iter().map(PathBuf::from).collect();
            assert_eq!(engine_sockets(docker_host, "/Users/ann", os), expected);
        }
    }
}
