//! Makes a wrapper around runc the engine's default runtime, so that each task passes the start guard (safety.md, V7).

use std::convert::Infallible;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use swarmer_core::config::{decode, encode_like};
use swarmer_plan::daemon_json::{self, DaemonJson, RUNTIME, RUNTIME_WRAPPER};
use swarmer_plan::spec::json::string;
use swarmer_plan::spec::task::START_CANCELLED;
use swarmer_runtime::disk;
use swarmer_runtime::task::{Chain, Looper, Next, Round, Shutdown};
use tokio::net::UnixStream;

use super::local::LocalEngine;

pub(crate) const PID_FILE: &str = "/run/docker.pid";
const SCRIPT: &str = include_str!("runtime.sh");
const TICK: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(1);

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

pub(crate) struct RuntimeLoop {
    engine: Arc<LocalEngine>,
    agent_socket: PathBuf,
    /// The problem that was logged last.
    problem: Option<String>,
}

impl RuntimeLoop {
    pub(crate) async fn run(engine: Arc<LocalEngine>, agent_socket: PathBuf, shutdown: Shutdown) {
        let work = Self {
            engine,
            agent_socket,
            problem: None,
        };
        let looper = Looper::new("container runtime", TICK, &shutdown);
        looper.run_cancellable(work).await;
    }

    /// `info` is the engine's response to `docker info`.
    async fn install(&self, info: &Value) -> Result<()> {
        self.write_wrapper(string(&info["DockerRootDir"]))?;
        let (pid, command) = self.dockerd().await?;
        let arguments: Vec<&str> = command.split('\0').collect();
        let path = Path::new(daemon_json::PATH);
        let bytes = disk::read(path)?.unwrap_or_default();
        let text = decode(&bytes).map_err(std::io::Error::from)?;
        let wanted = DaemonJson::parse(Some(&text))?.with_runtime(&arguments)?;
        if wanted != text {
            disk::edit(path, &encode_like(&bytes, &wanted))?;
        }
        if info["DefaultRuntime"] != RUNTIME || info["Runtimes"][RUNTIME]["path"] != RUNTIME_WRAPPER
        {
            // A reload restarts no container.
            kill_process(pid, Signal::HUP)?;
            tracing::info!(
                "reloading Docker's configuration, so that it starts containers through {RUNTIME_WRAPPER}"
            );
        }
        Ok(())
    }

    fn write_wrapper(&self, docker_root: &str) -> Result<()> {
        let program = std::env::current_exe()?;
        let mut script = SCRIPT.replace("@CANCELLED@", START_CANCELLED);
        for (placeholder, path) in [
            ("@ROOT@", Path::new(docker_root)),
            ("@SWARMER@", &program),
            ("@DOCKER@", &self.engine.socket),
            ("@AGENT@", &self.agent_socket),
        ] {
            let path = std::path::absolute(path)?.display().to_string();
            // The kernel adds this suffix when an upgrade has replaced the program.
            let quoted = path.trim_end_matches(" (deleted)").replace('\'', r"'\''");
            script = script.replace(placeholder, &format!("'{quoted}'"));
        }
        let path = Path::new(RUNTIME_WRAPPER);
        if disk::read(path)?.as_deref() != Some(script.as_bytes()) {
            disk::replace(path, script.as_bytes(), 0o755)?;
        }
        // No container would start from a file system that is mounted with `noexec`.
        rustix::fs::access(path, rustix::fs::Access::EXEC_OK)
            .map_err(|error| format!("cannot execute {RUNTIME_WRAPPER}: {error}").into())
    }

    /// The engine's process, and its command line.
    async fn dockerd(&self) -> Result<(Pid, String)> {
        let socket = UnixStream::connect(&self.engine.socket).await?;
        let pid = match socket.peer_cred()?.pid() {
            // With socket activation, systemd has created the socket.
            Some(1) => fs::read_to_string(PID_FILE)?.trim().parse()?,
            other => other.unwrap_or(0),
        };
        let command = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let is_dockerd = command
            .split('\0')
            .next()
            .is_some_and(|name| name.ends_with("dockerd"));
        let pid = Pid::from_raw(pid).filter(|_| is_dockerd);
        Ok((pid.ok_or("cannot find the process of dockerd")?, command))
    }
}

impl Round for RuntimeLoop {
    type Error = Infallible;

    async fn round(&mut self) -> std::result::Result<Next, Infallible> {
        // An engine that does not answer is reported elsewhere.
        let Ok(info) = self.engine.get("info", "/info").await else {
            return Ok(Next::After(RETRY));
        };
        let installed = self.install(&info).await;
        let problem = installed.err().map(|error| Chain(&*error).to_string());
        if let Some(why) = &problem
            && problem != self.problem
        {
            tracing::warn!(
                "cannot install the start guard in Docker, so a task on this node can start while its predecessor still writes to its volume: {why}"
            );
        }
        self.problem = problem;
        Ok(Next::OnTick)
    }
}
