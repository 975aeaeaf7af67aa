//! Recovers the Swarm from its snapshot on this machine's engine, without letting any task start.
//!
//! The engine takes over the identity, the labels and the tasks of the manager in the snapshot, and Docker has no
//! option to hold those tasks back. But it cannot create a container while its `containers` directory is missing.
//! That directory is therefore renamed until the node is drained and the services without data are stopped.
//! That usually takes moments, but if the command is killed, Docker finishes the recovery and the node stays active.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use swarmer_core::model::UnixMillis;
use swarmer_plan::network::firewall::NEW_KEYS_TABLE;
use swarmer_plan::restore::{
    StoppedService, could_start, is_at_rest, new_keys, prepare_service, rehearsal,
};
use swarmer_plan::spec::one_off::is_run;
use swarmer_plan::stacks::retired_jobs;
use swarmer_plan::swarm::{EngineState, LocalRecord, Origin, SwarmCopy};
use swarmer_runtime::task::clock;

use super::error::{Result, cannot, refused};
use super::machine::Machine;
use crate::docker::{Edit, Engine as _, Filter, LocalEngine, NodeChange};
use crate::firewall::nft::Nft;
use crate::swarm::copies::{self, StoredCopies};
use crate::swarm::{SWARM_PORT, networks};

const CONTAINERS: &str = "containers";
const RENAMED: &str = "containers-during-swarmer-restore";
/// A busy engine may give up in the middle of a recovery.
const ATTEMPTS: usize = 3;
const POLL: Duration = Duration::from_millis(100);
const ROTATES_WITHIN: Duration = Duration::from_mins(3);
const TASKS_END_WITHIN: Duration = Duration::from_mins(2);

pub(super) struct SwarmRecovery<'a> {
    pub(super) machine: &'a Machine,
    pub(super) stored: StoredCopies,
    pub(super) snapshot: &'a SwarmCopy,
    pub(super) generation: u64,
    /// The pinned volumes that have a backup.
    pub(super) volumes: BTreeSet<String>,
    pub(super) is_rehearsal: bool,
    pub(super) replaces_keys: bool,
}

impl SwarmRecovery<'_> {
    /// Leaves this node drained, as the Swarm's only node. After an error, containers stay blocked.
    pub(super) async fn run(&self) -> Result<(LocalRecord, Vec<StoppedService>)> {
        let engine = LocalEngine::new(&self.machine.config.docker.socket);
        let root = engine.info().await?.root;
        if self.replaces_keys {
            Nft::default()
                .load(NEW_KEYS_TABLE, &new_keys::rules(SWARM_PORT))
                .await?;
        }
        let begun = clock::unix_millis();
        let mut started = self.start(&engine, &root).await;
        for _ in 1..ATTEMPTS {
            if let Err(error) = &started {
                tracing::debug!(%error, "cannot recover the Swarm; trying again");
                started = self.start(&engine, &root).await;
            }
        }
        let own = started?;
        let (stopped, ids) = self.stop_services(&engine, begun).await?;
        for node in engine.list_nodes(Filter::ALL).await? {
            if node.id() != own {
                engine.change(node.id(), NodeChange::Remove).await?;
            }
        }
        end_tasks(&engine, &own, &ids).await?;
        if self.replaces_keys {
            replace_ca(&engine).await?;
            Nft::default().load(NEW_KEYS_TABLE, "").await?;
        }
        allow_containers(Path::new(&root))?;
        let record = LocalRecord {
            generation: self.generation,
            root,
            ..LocalRecord::new(Origin::Joined, &self.snapshot.cluster, &own)
        };
        Ok((record, stopped))
    }

    /// Replaces the Swarm of an earlier attempt, and returns this node's ID in the recovered Swarm.
    async fn start(&self, engine: &LocalEngine, root: &str) -> Result<String> {
        // This call also waits for a recovery that an interrupted command has left running.
        let left = engine.leave(true).await;
        if engine.info().await?.local != EngineState::Inactive {
            left?;
        }
        block_containers(Path::new(root))?;
        copies::restore(&self.stored, self.snapshot.digest.clone(), root).await?;
        let config = &self.machine.config;
        let networks = networks(&config.docker, &config.admin_network, &[]);
        let advertise = SocketAddr::new(self.machine.address, SWARM_PORT);
        engine
            .init(advertise, self.generation, true, networks)
            .await?;
        let own = engine.info().await?.node;
        engine.drain_and_unlabel(&own).await?;
        let swarm = engine.swarm().await?;
        if swarm.cluster != self.snapshot.cluster {
            return Err(refused(
                "Docker created an empty Swarm instead of recovering the one in the backup: check its log with `journalctl -u docker`",
            ));
        }
        if swarm.generation != self.generation {
            engine.label(self.generation).await?;
        }
        Ok(own)
    }

    /// Returns the stopped services, and their IDs. The Swarm's recovery has `begun` at this time.
    async fn stop_services(
        &self,
        engine: &LocalEngine,
        begun: UnixMillis,
    ) -> Result<(Vec<StoppedService>, BTreeSet<String>)> {
        let mut stopped = Vec::new();
        let mut ids = BTreeSet::new();
        for listed in engine.list_services(Filter::ALL).await? {
            let id = listed.id();
            let service = engine.editable_service(id).await?;
            let tasks = engine.list_tasks(Filter::services(&[id])).await?;
            let retired = retired_jobs::retired_after_restore(&service, tasks, begun);
            let mut spec = retired.unwrap_or_else(|| service.spec().clone());
            let mut reasons = prepare_service(&mut spec, &self.volumes);
            if reasons.is_none() && self.is_rehearsal {
                reasons = rehearsal::stop_service(&mut spec);
            }
            if reasons.is_some() || is_run(spec.name()) {
                ids.insert(id.to_owned());
            }
            stopped.extend(reasons);
            if spec != *service.spec() {
                let replaced = engine.edit_service(id, |_, present| {
                    present.clone_from(&spec);
                    Ok(Edit::Write)
                });
                replaced.await?;
            }
        }
        stopped.sort_by(|a, b| a.name.cmp(&b.name));
        Ok((stopped, ids))
    }
}

/// Waits until no task occupies the node `own`, and none of the services with the IDs `stopped` could start.
async fn end_tasks(engine: &LocalEngine, own: &str, stopped: &BTreeSet<String>) -> Result {
    let deadline = clock::now() + TASKS_END_WITHIN;
    loop {
        let tasks = engine.list_tasks(Filter::ALL).await?;
        if is_at_rest(&tasks, own, stopped) {
            return Ok(());
        }
        if clock::now() > deadline {
            return Err(refused(
                "the Swarm did not end the tasks of the former nodes in time: check Docker's log with `journalctl -u docker`",
            ));
        }
        // Swarm keeps a task whose state changes during a scale-down, until its service is written again.
        for id in could_start(&tasks, stopped) {
            let repeated = engine.edit_service(id, |_, spec| match spec.replicas() {
                Some(0) => Ok(Edit::Write),
                _ => Ok(Edit::Skip),
            });
            repeated.await?;
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Rotates the Swarm's CA, which also replaces its join tokens. Docker rotates whenever the counter changes, and
/// every recovery of the Swarm sets it to 0. The second rotation therefore keeps a later recovery from causing one.
async fn replace_ca(engine: &LocalEngine) -> Result {
    for counter in [1, 0] {
        let (before, _) = engine.swarm_ca().await?;
        let deadline = clock::now() + ROTATES_WITHIN;
        loop {
            // The engine interrupts requests while it changes its own certificate.
            let last = match engine.swarm_ca().await {
                Ok((ca, Some(settled))) if ca != before && settled == counter => break,
                _ => engine.set_ca_counter(counter).await,
            };
            if clock::now() > deadline {
                last?;
                return Err(refused(
                    "Docker did not replace the Swarm's CA in time: check its log with `journalctl -u docker`",
                ));
            }
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(())
}

/// `root` is Docker's data directory.
pub(super) fn has_containers(root: &Path) -> bool {
    fs::read_dir(root.join(CONTAINERS)).is_ok_and(|mut all| all.next().is_some())
}

fn block_containers(root: &Path) -> Result {
    if has_containers(root) {
        return Err(refused(
            "this machine's Docker Engine has containers: remove all containers that `docker ps -a` lists",
        ));
    }
    let directory = root.join(CONTAINERS);
    match fs::rename(&directory, root.join(RENAMED)) {
        Err(error) if error.kind() == ErrorKind::NotFound && root.join(RENAMED).exists() => Ok(()),
        renamed => renamed.map_err(cannot("rename", &directory)),
    }
}

/// An engine that was restarted meanwhile has created the directory again.
fn allow_containers(root: &Path) -> Result {
    let directory = root.join(CONTAINERS);
    let renamed = root.join(RENAMED);
    if directory.exists() {
        fs::remove_dir(&renamed).map_err(cannot("delete", &renamed))
    } else {
        fs::rename(&renamed, &directory).map_err(cannot("rename", &renamed))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use axum::http::{Method, StatusCode};
    use serde_json::json;

    use super::*;
    use crate::docker::test_engine;

    #[tokio::test]
    async fn a_scale_down_that_swarm_has_lost_is_repeated() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("docker.sock");
        let was_written = Arc::new(AtomicBool::new(false));
        let written = Arc::clone(&was_written);
        test_engine::serve(&socket, move |request| {
            let is_written = written.fetch_or(request.method() == Method::POST, Ordering::SeqCst);
            let desired = if is_written { "remove" } else { "running" };
            let answer = match request.uri().path() {
                "/tasks" => {
                    json!([{ "ServiceID": "db", "DesiredState": desired, "Status": { "State": "failed" } }])
                }
                _ => json!({ "ID": "db", "Spec": { "Mode": { "Replicated": { "Replicas": 0 } } } }),
            };
            (StatusCode::OK, answer)
        });
        let engine = LocalEngine::new(&socket);
        let stopped = ["db".to_owned()].into();
        end_tasks(&engine, "own", &stopped).await.unwrap();
        assert!(was_written.load(Ordering::SeqCst));
    }
}
