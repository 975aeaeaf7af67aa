//! Finds the data that `docker compose` has left on this machine, and copies it into new volumes on request.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use swarmer_compose::{Note, PinnedVolume, Translation};
#[cfg(target_os = "linux")]
use swarmer_copier::read_parts;
use swarmer_core::model::size;
use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::spec::views::{ListedContainerView, VolumeView};
use swarmer_plan::spec::volume_names::anonymous_volume;
use swarmer_plan::stacks::stack_changes::StackProblem;
use swarmer_plan::volumes::ImportPosition;
use swarmer_runtime::http_client::{AgentClient, Target, escape, escape_path};
use tokio::sync::mpsc;

use super::session::Session;
use crate::client::connect::{self, LocalAgent};
use crate::client::volumes;
use crate::failure::Failure;
use crate::os::Os;
use crate::terminal::{consent, output, progress};

const LOCAL_ENGINE_TIMEOUT: Duration = Duration::from_secs(3);
const PART_TIMEOUT: Duration = Duration::from_mins(5);
const PROJECT_LABEL: &str = "com.docker.compose.project";
const SERVICE_LABEL: &str = "com.docker.compose.service";
/// Is `True` for the containers of `docker compose run`.
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
const LOAD_BY_HAND: &str = "load the data afterwards with `swarmer cp` or `swarmer exec`";

/// Refuses `--copy-data` on macOS. Docker's volumes are inside a virtual machine there, and the files of a bind mount
/// do not have the owners that containers see.
pub(super) fn check_can_copy(os: Os) -> Result<(), Failure> {
    match os {
        Os::Linux => Ok(()),
        Os::Mac => Err(Failure::new(
            "--copy-data needs Linux, but this machine runs macOS",
            format!("Nothing was changed. Omit --copy-data, and {LOAD_BY_HAND}."),
        )),
    }
}

/// Describes local data that is not copied.
fn left_behind(name: &str, volume: &str, os: Os) -> String {
    let next = match os {
        Os::Linux => "add --copy-data to copy it. After this deploy, that needs `swarmer down --volumes` first".to_owned(),
        Os::Mac => format!("--copy-data needs Linux, so {LOAD_BY_HAND}"),
    };
    format!(
        "{name} stays on this machine, and the new volume {volume} starts without that data: {next}"
    )
}

/// The risk of a new volume for which `--copy-data` has nothing to copy.
fn not_found(volume: &str) -> StackProblem {
    let what = format!(
        "--copy-data has found no local data for the new volume {volume}, so it starts empty. If Compose has that data, use the project's name and a user who can reach Docker. Anonymous and external volumes are found only through the project's containers, which `docker compose down` removes."
    );
    StackProblem::warning(ProblemCode::LocalDataLeftBehind, what)
}

/// The copier uses system calls that only Linux has. [`check_can_copy`] keeps commands from getting here.
#[cfg(not(target_os = "linux"))]
fn read_parts(_: &Path, _: &mut dyn FnMut(Vec<u8>) -> io::Result<()>) -> io::Result<u64> {
    Err(io::ErrorKind::Unsupported.into())
}

#[derive(Default)]
pub(super) struct LocalData {
    /// The lines for the plan.
    pub(super) notes: Vec<Note>,
    /// The data that stays behind, although nobody was asked.
    pub(super) risks: Vec<StackProblem>,
    copies: Vec<Source>,
}

/// The local data that corresponds to a volume in the cluster.
struct Source {
    volume: String,
    path: PathBuf,
    /// As messages call the data.
    name: String,
    /// A local container can still write to the data.
    is_in_use: bool,
    /// This machine is a node, and the cluster uses the local volume itself.
    is_in_place: bool,
}

impl LocalData {
    /// `copy`: the operator has given `--copy-data`. Otherwise the command asks if it may.
    pub(super) async fn find(
        session: &Session,
        translation: &Translation,
        copy: bool,
        may_ask: bool,
    ) -> Result<Self, Failure> {
        let may_ask = may_ask && check_can_copy(Os::CURRENT).is_ok();
        let is_new = |volume: &PinnedVolume| !session.state.pinned.contains(&volume.name);
        let mut found = Self::default();
        if !translation
            .volumes
            .iter()
            .any(|volume| copy || is_new(volume))
        {
            return Ok(found);
        }
        let project = LocalProject::read(&translation.stack.name).await;
        for volume in &translation.volumes {
            let exists = session.state.pinned.contains(&volume.name);
            if exists && !copy {
                continue;
            }
            let Some(source) = Source::of(volume, &project).await else {
                found
                    .risks
                    .extend((copy && !exists).then(|| not_found(&volume.name)));
                continue;
            };
            if source.is_in_place {
                continue;
            }
            let name = &source.name;
            let volume = &source.volume;
            let question = format!(
                "Copy {name} into the new volume {volume}? Otherwise the volume starts empty. [y/N] "
            );
            let copy = copy || may_ask && consent::is_yes(&consent::prompt(&question)?);
            if !copy && !may_ask {
                let what = left_behind(name, volume, Os::CURRENT);
                found.risks.push(StackProblem::warning(
                    ProblemCode::LocalDataLeftBehind,
                    what,
                ));
                continue;
            }
            let text = match (exists, copy) {
                (true, _) => format!(
                    "{name} is not copied, because volume {volume} already exists: to start again from the local data, first run `swarmer down --volumes`"
                ),
                (false, true) if source.is_in_use => format!(
                    "{name} is copied into the new volume {volume} only if no running container can write to it: first run `docker compose stop`"
                ),
                (false, true) => format!("{name} is copied into the new volume {volume}"),
                (false, false) => left_behind(name, volume, Os::CURRENT),
            };
            found.notes.push(Note {
                services: Vec::new(),
                text,
                is_warning: exists || !copy || source.is_in_use,
            });
            found.copies.extend((copy && !exists).then_some(source));
        }
        Ok(found)
    }

    /// Whether the copy ends the problem, because it creates a volume that is missing.
    pub(super) fn resolves(&self, problem: &StackProblem) -> bool {
        problem.code == ProblemCode::ExternalVolumeMissing
            && self
                .copies
                .iter()
                .any(|source| Some(&source.volume) == problem.subject.as_ref())
    }

    pub(super) async fn copy(&self, client: &AgentClient, stack: &Stack) -> Result<(), Failure> {
        if let Some(source) = self.copies.iter().find(|source| source.is_in_use) {
            return Err(Failure::new(
                format!(
                    "a running container can write to {}, so the copy could be damaged or incomplete",
                    source.name
                ),
                "The stack was not deployed. Run `docker compose stop`, stop any other container that mounts the data, and try again.",
            ));
        }
        let client = client.clone().with_timeout(PART_TIMEOUT);
        for source in &self.copies {
            let (node, bytes) = source
                .upload(&client, stack)
                .await
                .map_err(|failure| source.explain(&failure))?;
            output::note(&format!(
                "Copied {} into volume {} on {node}",
                size(bytes),
                source.volume
            ));
        }
        Ok(())
    }
}

impl Source {
    async fn of(volume: &PinnedVolume, project: &LocalProject) -> Option<Self> {
        if let Some(local) = &volume.local {
            return Some(Self {
                volume: volume.name.clone(),
                path: local.path.clone().into(),
                name: format!("{} ({})", local.key, local.summary),
                is_in_use: project.writes_to(&local.path),
                is_in_place: false,
            });
        }
        let engine = project.engine.as_ref()?;
        let mounted = project.mounted(&volume.name);
        let name = mounted.or(volume.is_named.then_some(volume.name.as_str()))?;
        let path = format!("/volumes/{}", escape_path(name));
        let local: Value = connect::read(engine, &path).await.ok()?;
        let local = VolumeView(&local);
        let is_in_place = name == volume.name && LocalAgent::find() == Some(LocalAgent::Node);
        // A volume that merely has the same name may belong to anything.
        let is_own = mounted.is_some() || local.has_label(PROJECT_LABEL);
        (is_in_place || is_own && local.is_plain()).then(|| Self {
            volume: volume.name.clone(),
            path: local.mountpoint().into(),
            name: format!("the local Docker volume {name}"),
            is_in_use: project.writes_to(name),
            is_in_place,
        })
    }

    /// Returns the volume's node and its size.
    async fn upload(&self, client: &AgentClient, stack: &Stack) -> Result<(String, u64), Failure> {
        let route = volumes::path("-import", &self.volume);
        let send = async |query: String, body: Vec<u8>| {
            let path = format!("{route}{query}");
            connect::parse::<ImportPosition>(&connect::put(client, &path, body).await?)
        };
        let at = |position: &ImportPosition| {
            format!("?node={}&token={}", escape(&position.node), position.token)
        };
        let services = Stack {
            name: stack.name.clone(),
            services: stack.services.clone(),
            ..Stack::default()
        };
        let mut position = send(String::new(), json!(services).to_string().into_bytes()).await?;
        let (queue, mut parts) = mpsc::channel(1);
        let directory = self.path.clone();
        let reading = tokio::task::spawn_blocking(move || {
            read_parts(&directory, &mut |part| {
                queue.blocking_send(part).map_err(io::Error::other)
            })
        });
        let mut sent = 0;
        while let Some(part) = parts.recv().await {
            progress::set(&format!("Copying {}: {} sent", self.name, size(sent)));
            sent += part.len() as u64;
            position = send(at(&position), part).await?;
        }
        let read = reading.await.map_err(io::Error::other).flatten();
        let bytes = read.map_err(|error| Failure::file("read", self.path.display(), error))?;
        send(at(&position) + "&complete", Vec::new()).await?;
        Ok((position.node, bytes))
    }

    fn explain(&self, failure: &Failure) -> Failure {
        let next = match failure {
            Failure::File { cause, .. } if cause.kind() == io::ErrorKind::PermissionDenied => {
                "The files probably belong to a container's user: run the command with `sudo --preserve-env=HOME`, which keeps your login. Add the variables that the project needs, as in `--preserve-env=HOME,NAME`."
            }
            Failure::File { .. } => {
                "Stop the local containers with `docker compose stop`, and try again."
            }
            _ => "Fix the cause and try again, or omit --copy-data.",
        };
        Failure::new(
            format!(
                "cannot copy {} into volume {}: {failure}",
                self.name, self.volume
            ),
            format!("The stack was not deployed. {next}"),
        )
    }
}

/// What `docker compose` has of the project in this machine's Docker Engine.
struct LocalProject {
    name: String,
    engine: Option<AgentClient>,
    /// All of the engine's, since any of them can write to the project's data. The newest is first.
    containers: Vec<Value>,
}

impl LocalProject {
    async fn read(name: &str) -> Self {
        let variable = |name| std::env::var(name).unwrap_or_default();
        let sockets = engine_sockets(&variable("DOCKER_HOST"), &variable("HOME"), Os::CURRENT);
        let socket = sockets.into_iter().find(|socket| socket.exists());
        let engine = socket.map(|socket| {
            AgentClient::new(Target::Socket(socket)).with_timeout(LOCAL_ENGINE_TIMEOUT)
        });
        let path = "/containers/json?all=true";
        let containers: Vec<Value> = match &engine {
            Some(engine) => connect::read(engine, path).await.unwrap_or_default(),
            None => Vec::new(),
        };
        Self {
            name: name.to_owned(),
            engine,
            containers,
        }
    }

    /// Whether a running container can write to `source`, which is a volume's name or a directory.
    fn writes_to(&self, source: &str) -> bool {
        let containers = self.containers.iter().map(ListedContainerView);
        containers
            .filter(|one| matches!(one.state(), "running" | "paused" | "restarting"))
            .flat_map(ListedContainerView::mounts)
            .filter(|mount| mount.is_writable())
            .any(|mount| {
                let (bound, data) = (Path::new(mount.source()), Path::new(source));
                let overlaps = bound.starts_with(data) || data.starts_with(bound);
                mount.name() == Some(source) || mount.kind() == "bind" && overlaps
            })
    }

    /// The volume that a service's container mounts in place of the cluster's volume `pinned`. An anonymous volume
    /// has another name there.
    fn mounted(&self, pinned: &str) -> Option<&str> {
        let containers = self.containers.iter().map(ListedContainerView);
        let mut services = containers.filter(|one| {
            one.label(PROJECT_LABEL) == self.name && one.label(ONE_OFF_LABEL) != "True"
        });
        services.find_map(|container| {
            let service = container.label(SERVICE_LABEL);
            container.mounts().find_map(|mount| {
                let name = mount.name().filter(|_| mount.kind() == "volume")?;
                let generated = anonymous_volume(&self.name, service, mount.destination());
                (name == pinned || generated == pinned).then_some(name)
            })
        })
    }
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
    use super::*;

    fn container(service: &str, state: &str, mounts: &Value) -> Value {
        let labels =
            json!({ PROJECT_LABEL: "shop", SERVICE_LABEL: service, ONE_OFF_LABEL: "False" });
        json!({ "State": state, "Labels": labels, "Mounts": mounts })
    }

    #[test]
    fn the_containers_lead_to_anonymous_volumes_and_to_those_that_compose_has_not_created() {
        let volume =
            |name: &str, path: &str| json!({ "Type": "volume", "Name": name, "Destination": path });
        let mut one_off = container("db", "exited", &json!([volume("77aa", "/var/lib/mysql")]));
        one_off["Labels"][ONE_OFF_LABEL] = json!("True");
        let mounts = json!([
            volume("1c62", "/var/lib/mysql"),
            volume("premade", "/files"),
            { "Type": "bind", "Source": "/srv/logs", "Destination": "/logs" },
        ]);
        let mut foreign = container("db", "running", &json!([volume("88bb", "/var/lib/mysql")]));
        foreign["Labels"][PROJECT_LABEL] = json!("blog");
        let project = LocalProject {
            name: "shop".into(),
            engine: None,
            containers: vec![foreign, one_off, container("db", "exited", &mounts)],
        };
        for (pinned, local) in [
            ("shop_db.var-lib-mysql", Some("1c62")),
            ("premade", Some("premade")),
            ("shop_web.var-lib-mysql", None),
            ("shop_db.logs", None),
        ] {
            assert_eq!(project.mounted(pinned), local, "{pinned}");
        }
    }

    #[test]
    fn only_a_running_container_with_a_writable_mount_keeps_data_in_use() {
        for (state, is_writable, expected) in [
            ("running", true, true),
            ("paused", true, true),
            ("running", false, false),
            ("exited", true, false),
        ] {
            let mounts = json!([
                { "Type": "volume", "Name": "shop_db", "RW": is_writable },
                { "Type": "bind", "Source": "/srv/shop/data/", "RW": is_writable },
            ]);
            let project = LocalProject {
                name: "another".into(),
                engine: None,
                containers: vec![container("db", state, &mounts)],
            };
            assert_eq!(project.writes_to("shop_db"), expected, "{state}");
            assert_eq!(project.writes_to("/srv/shop/data"), expected, "{state}");
            assert_eq!(project.writes_to("/srv/shop/data/db"), expected, "{state}");
            assert_eq!(project.writes_to("/srv/shop"), expected, "{state}");
            assert!(!project.writes_to("/srv/shop/data2"));
        }
    }

    #[test]
    fn macos_refuses_to_copy_data_and_says_what_stays_behind() {
        assert!(check_can_copy(Os::Linux).is_ok());
        let refusal = check_can_copy(Os::Mac).unwrap_err().to_string();
        assert!(refusal.contains("needs Linux"), "{refusal}");
        for (os, advice) in [(Os::Linux, "add --copy-data"), (Os::Mac, "`swarmer cp`")] {
            let text = left_behind("./data", "shop_data", os);
            assert!(text.starts_with("./data stays on this machine"), "{text}");
            assert!(text.contains(advice), "{text}");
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
