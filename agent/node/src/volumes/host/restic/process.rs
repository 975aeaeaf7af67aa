//! Runs one restic process with low priority, and stops it so that it can remove its lock from the repository.

use std::fs;
use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::{Child, Command};
use tokio::sync::{OnceCell, oneshot};

use crate::volumes::error::{Result, refused};
use crate::volumes::host::volume_dir::VolumeDir;
use swarmer_runtime::task;

/// The time that restic gets to remove its lock before it is killed.
const STOPS_WITHIN: Duration = Duration::from_secs(10);
const UNIT: &str = "swarmer.service";

/// restic's share of a busy machine's CPU time and disk bandwidth. A container has the weight 100.
#[derive(Clone, Copy)]
pub(super) enum Weight {
    /// For short commands, which stay in the agent's control group.
    Agent,
    Background,
    /// For a restore, which a service is waiting for.
    Container,
}

pub(super) struct Finished {
    /// `None` if a signal ended the process.
    pub(super) code: Option<i32>,
    pub(super) stdout: String,
    pub(super) stderr: String,
    /// Why the agent stopped the process.
    pub(super) stopped: Option<String>,
}

/// A command that runs its arguments in a systemd scope, which ends with the agent. `nice` alone only ranks
/// processes within one control group, and the agent's group has ten times the weight of a container.
fn in_scope(weight: u32) -> Command {
    let mut command = Command::new("systemd-run");
    command.args([
        "--scope",
        "--quiet",
        "--collect",
        "--description=restic for Swarmer",
    ]);
    command.arg(format!("--property=CPUWeight={weight}"));
    command.arg(format!("--property=IOWeight={weight}"));
    command.arg(format!("--property=BindsTo={UNIT}"));
    command.arg("--");
    command
}

async fn can_use_scopes() -> bool {
    static WORKS: OnceCell<()> = OnceCell::const_new();
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    if !groups.lines().any(|line| line.ends_with(UNIT)) {
        return false;
    }
    let probe = async || match in_scope(100).arg("true").output().await {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(String::from_utf8_lossy_owned(output.stderr)),
        Err(error) => Err(error.to_string()),
    };
    let works = WORKS.get_or_try_init(probe).await;
    if let Err(error) = &works {
        tracing::warn!(
            error,
            "systemd-run failed, so restic runs with the agent's CPU and IO weight"
        );
    }
    works.is_ok()
}

/// Returns the restic command, without arguments.
pub(super) async fn command(weight: Weight) -> Command {
    let weight = match weight {
        Weight::Agent => None,
        Weight::Background => Some(10),
        Weight::Container => Some(100),
    };
    let mut command = match weight {
        Some(weight) if can_use_scopes().await => {
            let mut command = in_scope(weight);
            command.arg("nice");
            command
        }
        _ => Command::new("nice"),
    };
    command.arg("restic").stdout(Stdio::piped());
    command
}

/// Runs `command` until it ends, until `stop` returns a reason, or until this future is dropped. The volume stays
/// locked until the process has ended.
pub(super) async fn run(
    mut command: Command,
    directory: Arc<VolumeDir>,
    stop: impl Future<Output = String>,
) -> Result<Finished> {
    command.stdin(Stdio::null()).kill_on_drop(true);
    let child = command.stderr(Stdio::piped()).spawn()?;
    if let Some(id) = child.id() {
        // restic would inherit the agent's protection from the OOM killer.
        let _ = fs::write(format!("/proc/{id}/oom_score_adj"), "500");
    }
    let (interrupt, interrupted) = oneshot::channel();
    let supervisor = task::spawn("restic", async move {
        let finished = supervise(child, interrupted).await;
        drop(directory);
        finished
    });
    let mut ending = std::pin::pin!(supervisor.join());
    let (finished, stopped) = tokio::select! {
        finished = &mut ending => (finished, None),
        why = stop => {
            let _ = interrupt.send(());
            (ending.await, Some(why))
        }
    };
    let finished = finished.map_err(refused)??;
    Ok(Finished {
        stopped,
        ..finished
    })
}

async fn read_all(pipe: Option<impl AsyncRead + Unpin>, into: &mut Vec<u8>) {
    if let Some(mut pipe) = pipe {
        let _ = pipe.read_to_end(into).await;
    }
}

/// Keeps reading after an interrupt: with a closed pipe, restic would die before it has removed its lock.
async fn supervise(mut child: Child, interrupted: oneshot::Receiver<()>) -> io::Result<Finished> {
    let process = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    let mut stdout = Vec::new();
    let mut stderr = Vec::new();
    let ending = async {
        tokio::join!(
            read_all(child.stdout.take(), &mut stdout),
            read_all(child.stderr.take(), &mut stderr)
        );
        // The process is reaped last, so its ID cannot be reused before the signal below.
        child.wait().await
    };
    let stopping = async {
        let _ = interrupted.await;
        if let Some(process) = process {
            let _ = kill_process(process, Signal::INT);
        }
        tokio::time::sleep(STOPS_WITHIN).await;
    };
    let code = tokio::select! {
        status = ending => status?.code(),
        () = stopping => None,
    };
    Ok(Finished {
        code,
        stdout: String::from_utf8_lossy_owned(stdout),
        stderr: String::from_utf8_lossy_owned(stderr),
        stopped: None,
    })
}
