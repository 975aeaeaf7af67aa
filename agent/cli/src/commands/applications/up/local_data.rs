//! Finds the data that `docker compose` has left on this machine, and copies it into new volumes on request.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use swarmer_compose::{Note, PinnedVolume, Translation};
use swarmer_copier::read_parts;
use swarmer_core::model::size;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::volumes::ImportPosition;
use swarmer_runtime::http_client::{AgentClient, Request, Target, escape, escape_path};
use tokio::sync::mpsc;

use super::session::Session;
use crate::client::connect::{self, LocalAgent};
use crate::client::volumes;
use crate::failure::Failure;
use crate::terminal::{consent, output, progress};

const LOCAL_ENGINE_TIMEOUT: Duration = Duration::from_secs(3);
const PART_TIMEOUT: Duration = Duration::from_mins(5);

#[derive(Default)]
pub(super) struct LocalData {
    /// The lines for the plan.
    pub(super) notes: Vec<Note>,
    copies: Vec<Source>,
}

/// The local data that corresponds to a volume in the cluster.
struct Source {
    volume: String,
    path: PathBuf,
    /// As messages call the data.
    name: String,
}

impl LocalData {
    /// `copy`: the operator has given `--copy-data`. Otherwise the command asks if it may.
    pub(super) async fn find(
        session: &Session,
        translation: &Translation,
        copy: bool,
        may_ask: bool,
    ) -> Result<Self, Failure> {
        let mut found = Self::default();
        for volume in &translation.volumes {
            let exists = session.state.pinned.contains(&volume.name);
            if exists && !copy {
                continue;
            }
            let Some(source) = Source::of(volume).await else {
                continue;
            };
            let (name, volume) = (&source.name, &source.volume);
            let question = format!(
                "Copy {name} into the new volume {volume}? Otherwise the volume starts empty. [y/N] "
            );
            let copy = copy || may_ask && consent::is_yes(&consent::prompt(&question)?);
            let text = match (exists, copy) {
                (true, _) => format!(
                    "{name} is not copied, because volume {volume} already exists: to start again from the local data, first run `swarmer down --volumes`"
                ),
                (false, true) => format!("{name} is copied into the new volume {volume}"),
                (false, false) => format!(
                    "{name} stays on this machine, and the new volume {volume} starts without that data: add --copy-data to copy it. After this deploy, that needs `swarmer down --volumes` first"
                ),
            };
            found.notes.push(Note {
                services: Vec::new(),
                text,
                is_warning: exists || !copy,
            });
            found.copies.extend((copy && !exists).then_some(source));
        }
        let is_new = |volume: &PinnedVolume| !session.state.pinned.contains(&volume.name);
        if copy && found.notes.is_empty() && translation.volumes.iter().any(is_new) {
            return Err(Failure::not(
                "--copy-data has found no data: the project's data directories are empty, and no Docker Engine that this user can reach has its volumes",
                "Nothing was changed. Omit --copy-data to start with empty volumes.",
            ));
        }
        Ok(found)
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
    async fn of(volume: &PinnedVolume) -> Option<Self> {
        let (path, name) = match &volume.local {
            Some(local) => (
                local.path.clone(),
                format!("{} ({})", local.key, local.summary),
            ),
            None if volume.is_named => {
                let name = format!("the local Docker volume {}", volume.name);
                (compose_volume(&volume.name).await?, name)
            }
            None => return None,
        };
        Some(Self {
            volume: volume.name.clone(),
            path: path.into(),
            name,
        })
    }

    /// Returns the volume's node and its size.
    async fn upload(&self, client: &AgentClient, stack: &Stack) -> Result<(String, u64), Failure> {
        let route = volumes::path("-import", &self.volume);
        let send = async |query: String, body: Vec<u8>| {
            let path = format!("{route}{query}");
            connect::parse::<ImportPosition>(
                &connect::ask(client, Request::put(&path, body)).await?,
            )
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
        let ((queue, mut parts), directory) = (mpsc::channel(1), self.path.clone());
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
                "The files probably belong to a container's user: run the command with `sudo -E`."
            }
            Failure::File { .. } => {
                "Stop the local containers with `docker compose stop`, and try again."
            }
            _ => "Fix the cause and try again, or omit --copy-data.",
        };
        Failure::not(
            format!(
                "cannot copy {} into volume {}: {failure}",
                self.name, self.volume
            ),
            format!("The stack was not deployed. {next}"),
        )
    }
}

/// The directory of a volume that Compose has created in this machine's Docker Engine. On a node, the cluster
/// uses that volume itself.
async fn compose_volume(name: &str) -> Option<String> {
    let host = std::env::var("DOCKER_HOST").unwrap_or_default();
    let socket = Path::new(
        host.strip_prefix("unix://")
            .unwrap_or("/var/run/docker.sock"),
    );
    if LocalAgent::find() == Some(LocalAgent::Node) || !socket.exists() {
        return None;
    }
    let client =
        AgentClient::new(Target::Socket(socket.to_owned())).with_timeout(LOCAL_ENGINE_TIMEOUT);
    let volume: Value = connect::read(&client, &format!("/volumes/{}", escape_path(name)))
        .await
        .ok()?;
    volume["Labels"]["com.docker.compose.project"].as_str()?;
    volume["Mountpoint"].as_str().map(str::to_owned)
}
