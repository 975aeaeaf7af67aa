//! Pauses a volume's containers for the final pass of a backup.
//!
//! A pause ends when the job ends it or goes away, after [`LONGEST_STOP`], or when the agent stops. If the agent
//! is killed, its systemd unit resumes the containers in [`PausedLists`]. The next agent also finds their IDs in the
//! volume's directory.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use swarmer_plan::volumes::LONGEST_STOP;
use swarmer_runtime::task::{self, Shutdown, TaskHandle};
use tokio::sync::{RwLock, oneshot};

use super::health_watch::HealthWatch;
use super::paused_lists::PausedLists;
use super::volume_dir::{PAUSED, VolumeDir};
use crate::docker::LocalEngine;
use crate::volumes::error::{Result, VolumeError, refused};

/// How often the engine is asked whether a container has started on a volume that had none.
const UNUSED_POLL: Duration = Duration::from_millis(500);

/// All pauses on this node.
pub(super) struct Pauses {
    engine: Arc<LocalEngine>,
    stopping: Shutdown,
    /// Each pause holds a read lock until it has resumed its containers.
    active: RwLock<()>,
    lists: PausedLists,
    pub(super) health: HealthWatch,
}

/// Dropping this value ends the pause.
pub(super) struct Pause {
    end: oneshot::Sender<()>,
    task: TaskHandle<Result>,
}

fn agent_is_stopping() -> VolumeError {
    refused("the backup was cancelled because the agent is stopping")
}

fn containers_changed() -> VolumeError {
    refused("a container started or stopped during the final pass of the backup")
}

impl Pause {
    /// Fails if a container may have run on the volume during the pause.
    pub(super) async fn end(self) -> Result {
        drop(self.end);
        self.task.join().await.map_err(refused)?
    }
}

impl Pauses {
    pub(super) fn new(engine: Arc<LocalEngine>, lists: PausedLists) -> Arc<Self> {
        Arc::new(Self {
            health: HealthWatch::new(Arc::clone(&engine)),
            engine,
            stopping: Shutdown::new(),
            active: RwLock::default(),
            lists,
        })
    }

    pub(super) async fn begin(self: &Arc<Self>, directory: Arc<VolumeDir>) -> Result<Pause> {
        let (end, ended) = oneshot::channel();
        let (begin, begun) = oneshot::channel();
        let this = Arc::clone(self);
        let task = task::spawn("pause for a backup", async move {
            let _active = this.active.read().await;
            let stood_still = this.hold(&directory, begin, ended).await;
            this.resume(&directory).await.and(stood_still)
        });
        let pause = Pause { end, task };
        match begun.await {
            Ok(()) => Ok(pause),
            Err(error) => pause.end().await.and(Err(refused(error))),
        }
    }

    /// Ends all pauses and refuses new ones. Returns when the containers have been resumed.
    pub(super) async fn end_all(&self) {
        self.stopping.begin();
        drop(self.active.write().await);
    }

    async fn hold(
        &self,
        directory: &VolumeDir,
        begin: oneshot::Sender<()>,
        ended: oneshot::Receiver<()>,
    ) -> Result {
        if self.stopping.is_begun() {
            return Err(agent_is_stopping());
        }
        // Otherwise the list of containers that an earlier pause has left behind would be overwritten.
        self.resume(directory).await?;
        let users = self.pause_users(directory).await?;
        let _ = begin.send(());
        tokio::select! {
            _ = ended => {}
            () = self.stopping.begun() => return Err(agent_is_stopping()),
            error = self.first_user(&directory.volume), if users == 0 => return Err(error),
            () = tokio::time::sleep(LONGEST_STOP), if users > 0 => {
                let most = LONGEST_STOP.as_secs();
                return Err(refused(format!(
                    "the backup did not finish within the {most} s for which containers may be paused, so they were resumed"
                )));
            }
        }
        let after = self.engine.users_of(&directory.volume).await?;
        if after.len() == users && after.iter().all(|user| user.paused) {
            Ok(())
        } else {
            Err(containers_changed())
        }
    }

    /// Pauses the volume's containers, and returns their number. One that exits before its pause does not count.
    async fn pause_users(&self, directory: &VolumeDir) -> Result<usize> {
        let users = self.engine.users_of(&directory.volume).await?;
        let running = users.iter().filter(|user| !user.paused);
        let running: Vec<&str> = running.map(|user| user.id.as_str()).collect();
        // The file needs no sync, because no container outlives a power cut.
        let ids = running.join("\n");
        fs::write(directory.path(PAUSED), &ids)?;
        let volume = &directory.volume;
        if let Err(error) = self.lists.write(volume, &self.engine.socket, &ids) {
            tracing::warn!(volume, %error, "cannot list the paused containers for the agent's systemd unit");
        }
        let mut count = users.len();
        for container in running {
            if let Err(error) = self.engine.set_paused(container, true).await {
                let remaining = self.engine.users_of(&directory.volume).await?;
                if remaining.iter().any(|user| user.id == container) {
                    return Err(error.into());
                }
                count -= 1;
            }
        }
        Ok(count)
    }

    /// Waits until a container uses the volume. An unused volume has no time limit, so a container could
    /// otherwise start, write and exit unnoticed during a long final pass.
    async fn first_user(&self, volume: &str) -> VolumeError {
        loop {
            tokio::time::sleep(UNUSED_POLL).await;
            match self.engine.users_of(volume).await {
                Ok(users) if users.is_empty() => {}
                Ok(_) => return containers_changed(),
                Err(error) => return error.into(),
            }
        }
    }

    /// Resumes the containers that a backup has paused. Containers that an operator has paused stay paused.
    pub(super) async fn resume(&self, directory: &VolumeDir) -> Result {
        let Ok(ours) = fs::read_to_string(directory.path(PAUSED)) else {
            return Ok(());
        };
        let mut resumed = Ok(());
        for user in self.engine.users_of(&directory.volume).await? {
            if !ours.contains(&user.id) {
                continue;
            }
            // A container that is listed as running may still be in a pause request that has timed out.
            let result = self.engine.set_paused(&user.id, false).await;
            if user.paused {
                resumed = resumed.and(result);
            }
            self.health.add(user.id);
        }
        resumed?;
        self.lists.remove(&directory.volume);
        Ok(fs::remove_file(directory.path(PAUSED))?)
    }
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use parking_lot::Mutex;
    use serde_json::{Value, json};

    use super::*;
    use crate::docker::test_engine;

    #[tokio::test]
    async fn the_unit_resumes_only_the_containers_that_a_backup_has_left_paused() {
        let root = tempfile::tempdir().unwrap();
        let socket = root.path().join("docker.sock");
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        test_engine::serve(&socket, move |request| {
            let path = request.uri().path();
            if path == "/containers/json" {
                let running = json!({ "Id": "db", "State": "running" });
                let paused_by_hand = json!({ "Id": "other", "State": "paused" });
                return (StatusCode::OK, json!([running, paused_by_hand]));
            }
            seen.lock().push(path.to_owned());
            (StatusCode::OK, Value::Null)
        });
        let lists = || PausedLists {
            directory: Some(root.path().join("paused-lists")),
        };
        let requests_of_unit = async || {
            requests.lock().clear();
            lists().resume_all().await.unwrap();
            requests.lock().clone()
        };
        let pauses = Pauses::new(Arc::new(LocalEngine::new(&socket)), lists());
        let mut volume = VolumeDir::at(root.path());
        volume.volume = "data".to_owned();
        assert!(requests_of_unit().await.is_empty(), "before any backup");

        pauses.pause_users(&volume).await.unwrap();
        assert_eq!(requests_of_unit().await, ["/containers/db/unpause"]);
        assert!(requests_of_unit().await.is_empty(), "at the next stop");

        pauses.pause_users(&volume).await.unwrap();
        pauses.resume(&volume).await.unwrap();
        assert!(requests_of_unit().await.is_empty(), "after a backup");
    }
}
