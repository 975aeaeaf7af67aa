//! Pauses a volume's containers for a copy's last pass. They go on whatever becomes of the job or the agent.

use std::fs;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::volume_dir::{PAUSED, VolumeDir};
use crate::docker::LocalEngine;
use crate::volumes::error::{Result, refused};
use swarmer_core::plan::volumes::LONGEST_STOP;
use swarmer_runtime::task::{self, TaskHandle};

/// Dropping it ends the pause.
pub(super) struct Pause {
    end: oneshot::Sender<()>,
    task: TaskHandle<Result>,
}

impl Pause {
    pub(super) async fn begin(engine: Arc<LocalEngine>, shelf: Arc<VolumeDir>) -> Result<Self> {
        let ((end, ended), (begin, begun)) = (oneshot::channel(), oneshot::channel());
        let task = task::spawn("pause for a copy", async move {
            let stood_still = hold(&engine, &shelf, begin, ended).await;
            resume(&engine, &shelf).await.and(stood_still)
        });
        let pause = Self { end, task };
        match begun.await {
            Ok(()) => Ok(pause),
            Err(error) => pause.end().await.and(Err(refused(error))),
        }
    }

    /// Fails unless nothing has run on the volume meanwhile.
    pub(super) async fn end(self) -> Result {
        drop(self.end);
        self.task.join().await.map_err(refused)?
    }
}

async fn hold(
    engine: &LocalEngine,
    shelf: &VolumeDir,
    begin: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
) -> Result {
    let users = engine.users_of(&shelf.volume).await?;
    let running = users.iter().filter(|user| !user.paused);
    let running: Vec<&str> = running.map(|user| user.id.as_str()).collect();
    // For the next agent. No sync: no container outlives a power cut.
    fs::write(shelf.path(PAUSED), running.join("\n"))?;
    for container in running {
        engine.set_paused(container, true).await?;
    }
    let _ = begin.send(());
    if tokio::time::timeout(LONGEST_STOP, ended).await.is_err() {
        let most = LONGEST_STOP.as_secs();
        return Err(refused(format!(
            "the backup did not finish within the {most} s for which containers may be paused, so they were resumed"
        )));
    }
    let after = engine.users_of(&shelf.volume).await?;
    match after.len() == users.len() && after.iter().all(|user| user.paused) {
        true => Ok(()),
        false => Err(refused(
            "a container started or stopped during the final pass of the backup",
        )),
    }
}

/// Those that a person has paused stay so.
pub(super) async fn resume(engine: &LocalEngine, shelf: &VolumeDir) -> Result {
    let Ok(ours) = fs::read_to_string(shelf.path(PAUSED)) else {
        return Ok(());
    };
    for user in engine.users_of(&shelf.volume).await? {
        if user.paused && ours.contains(&user.id) {
            engine.set_paused(&user.id, false).await?;
        }
    }
    Ok(fs::remove_file(shelf.path(PAUSED))?)
}
