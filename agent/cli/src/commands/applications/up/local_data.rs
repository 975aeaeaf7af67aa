//! Finds the data that `docker compose` has left on this machine, and copies it into new volumes on request.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;
use swarmer_compose::{Note, PinnedVolume, Translation};
#[cfg(target_os = "linux")]
use swarmer_copier::read_parts;
use swarmer_core::model::{list, size};
use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::spec::labels::TASK_ID_LABEL;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::spec::views::{ListedContainerView, VolumeView};
use swarmer_plan::spec::volume_names::directory_volume;
use swarmer_plan::stacks::stack_changes::StackProblem;
use swarmer_plan::volumes::ImportPosition;
use swarmer_runtime::http_client::{AgentClient, escape};
use tokio::sync::mpsc;

use super::local_project::{LocalProject, PROJECT_LABEL};
use super::session::Session;
use crate::client::connect::{self, LocalAgent};
use crate::client::volumes;
use crate::failure::Failure;
use crate::os::Os;
use crate::terminal::{consent, output, progress};

const PART_TIMEOUT: Duration = Duration::from_mins(5);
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
        Os::Linux => {
            "add --copy-data to copy it, which is possible only while the volume is new".to_owned()
        }
        Os::Mac => format!("--copy-data needs Linux, so {LOAD_BY_HAND}"),
    };
    format!(
        "{name} stays on this machine, and the new volume {volume} starts without that data: {next}"
    )
}

/// The risk of a new volume for which `--copy-data` has nothing to copy.
fn not_found(volume: &str) -> StackProblem {
    let what = format!(
        "--copy-data has found no local data for the new volume {volume}, so it starts empty. If Compose has that data, run the command as a user who can reach Docker. Anonymous and external volumes, and those of another project name, are found only through the project's containers, which `docker compose down` removes."
    );
    StackProblem::warning(ProblemCode::LocalDataLeftBehind, what)
}

fn several_projects(names: &[&str]) -> StackProblem {
    let what = format!(
        "Compose has run this directory as the projects {}, so their volumes are not copied. Choose one with `-p NAME`.",
        list(names)
    );
    StackProblem::warning(ProblemCode::LocalDataLeftBehind, what)
}

fn container_name(container: ListedContainerView<'_>) -> String {
    let name = container.names().next().unwrap_or(container.id());
    name.trim_start_matches('/').to_owned()
}

/// The copier uses system calls that only Linux has. [`check_can_copy`] keeps commands from getting here.
#[cfg(not(target_os = "linux"))]
fn read_parts(
    _: &std::path::Path,
    _: &mut dyn FnMut(Vec<u8>) -> io::Result<()>,
) -> io::Result<u64> {
    Err(io::ErrorKind::Unsupported.into())
}

#[derive(Default)]
pub(super) struct LocalData {
    /// The lines for the plan.
    pub(super) notes: Vec<Note>,
    /// The data that stays behind although nobody was asked, or that would get a second writer.
    pub(super) risks: Vec<StackProblem>,
    copies: Vec<Source>,
    /// What the operator must change on this machine before the deploy. The plan has a warning for each.
    obstacles: Vec<String>,
}

/// The local data that corresponds to a volume in the cluster.
struct Source {
    volume: String,
    path: PathBuf,
    /// As messages call the data.
    name: String,
    /// A local container that can still write to the data.
    writer: Option<String>,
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
        let stack = &translation.stack;
        let is_new = |volume: &&PinnedVolume| !session.state.pinned.contains(&volume.name);
        let volumes = Vec::from_iter(
            translation
                .volumes
                .iter()
                .filter(|volume| copy || is_new(volume)),
        );
        let mut found = Self::default();
        if volumes.is_empty() && !session.state.services.is_empty() {
            return Ok(found);
        }
        // A stack with a name of its own, such as a preview, is not expected to get the directory's data.
        let directory = (copy || session.has_default_name).then_some(&*session.project.directory);
        let project = LocalProject::read(stack, directory).await;
        let is_node = LocalAgent::find() == Some(LocalAgent::Node);
        if is_node {
            for name in project.conflicting_networks().await {
                found.add_obstacle(format!(
                    "this node has a local network {name}, so Swarm cannot create the stack's network: run `docker compose stop` and `docker network rm {name}`"
                ));
            }
        }
        if project.names().len() > 1 && volumes.iter().any(is_new) {
            found.risks.push(several_projects(&project.names()));
        }
        // A directory without local data is known to be empty.
        let directories = Vec::from_iter(
            translation
                .mount_keys
                .iter()
                .map(|key| directory_volume(&stack.name, key)),
        );
        for volume in volumes {
            match (Source::of(volume, &project, is_node).await, is_new(&volume)) {
                (Some(source), true) if source.is_in_place => {
                    found.risks.extend(source.second_writer())
                }
                (Some(source), true) => found.add(source, copy, may_ask)?,
                (Some(source), false) if !source.is_in_place => {
                    found.note(true, source.not_copied())
                }
                (None, true) if copy && !directories.contains(&volume.name) => {
                    found.risks.push(not_found(&volume.name))
                }
                _ => {}
            }
        }
        Ok(found)
    }

    /// Decides about the local data for a new volume.
    fn add(&mut self, source: Source, copy: bool, may_ask: bool) -> Result<(), Failure> {
        let Source { name, volume, .. } = &source;
        let question = format!(
            "Copy {name} into the new volume {volume}? Otherwise the volume starts empty. [y/N] "
        );
        if copy || may_ask && consent::is_yes(&consent::prompt(&question)?) {
            self.note(
                false,
                format!("{name} is copied into the new volume {volume}"),
            );
            if let Some(writer) = &source.writer {
                self.add_obstacle(format!(
                    "the running container {writer} can write to {name}, so the copy could be damaged or incomplete: stop it, as with `docker compose stop`"
                ));
            }
            self.copies.push(source);
        } else if may_ask {
            self.note(true, left_behind(name, volume, Os::CURRENT));
        } else {
            let what = left_behind(name, volume, Os::CURRENT);
            self.risks.push(StackProblem::warning(
                ProblemCode::LocalDataLeftBehind,
                what,
            ));
        }
        Ok(())
    }

    fn note(&mut self, is_warning: bool, text: String) {
        self.notes.push(Note {
            services: Vec::new(),
            text,
            is_warning,
        });
    }

    fn add_obstacle(&mut self, text: String) {
        self.note(true, text.clone());
        self.obstacles.push(text);
    }

    pub(super) fn require_no_obstacle(&self) -> Result<(), Failure> {
        self.obstacles.first().map_or(Ok(()), |text| {
            Err(Failure::new(text, "The stack was not deployed."))
        })
    }

    /// Whether the problem is a missing external volume that the copy will create.
    pub(super) fn resolves(&self, problem: &StackProblem) -> bool {
        problem.code == ProblemCode::ExternalVolumeMissing
            && self
                .copies
                .iter()
                .any(|source| Some(&source.volume) == problem.subject.as_ref())
    }

    pub(super) async fn copy(&self, client: &AgentClient, stack: &Stack) -> Result<(), Failure> {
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
    async fn of(volume: &PinnedVolume, project: &LocalProject<'_>, is_node: bool) -> Option<Self> {
        if let Some(local) = &volume.local {
            return Some(Self {
                volume: volume.name.clone(),
                path: local.path.clone().into(),
                name: format!("{} ({})", local.key, local.summary),
                writer: project.writers(&local.path).next().map(container_name),
                is_in_place: false,
            });
        }

        let mounted = project.mounted(&volume.name);
        let name = mounted.or(volume.is_named.then_some(volume.name.as_str()))?;
        let local = project.volume(name).await?;
        let local = VolumeView(&local);
        let is_in_place = is_node && name == volume.name;
        // Swarm tasks do not count for a volume that stays in place, because the server's plan checks those.
        let writer = project
            .writers(name)
            .find(|one| !(is_in_place && one.has_label(TASK_ID_LABEL)));
        // A volume that merely has the same name may belong to anything.
        let is_own = mounted.is_some() || local.has_label(PROJECT_LABEL);
        (is_in_place || is_own && local.is_plain()).then(|| Self {
            volume: volume.name.clone(),
            path: local.mountpoint().into(),
            name: format!("the local Docker volume {name}"),
            writer: writer.map(container_name),
            is_in_place,
        })
    }

    fn not_copied(&self) -> String {
        format!(
            "{} is not copied, because volume {} already exists: if it lacks that data, load it with `swarmer cp`",
            self.name, self.volume
        )
    }

    fn second_writer(&self) -> Option<StackProblem> {
        let what = format!(
            "The running container {} writes to volume {}, and the stack would do so at the same time. Stop it first, as with `docker compose stop`.",
            self.writer.as_ref()?,
            self.volume
        );
        Some(StackProblem::warning(ProblemCode::WriterAdded, what))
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

#[cfg(test)]
mod tests {
    use super::*;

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
}
