//! A real Docker Engine on a lab's machine.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use swarmer_launcher::namespaces::OWN_PROCESSES;
use swarmer_launcher::services;
use tempfile::TempDir;

use super::{Machine, unit};
use crate::binary;
use crate::process::{self, Process};
use crate::wait;

/// The time limit for a start, when several engines start at once on two cores.
const START_TAKES: Duration = Duration::from_secs(60);
/// From SIGTERM to the exit; containers have 10 s to stop.
const STOP_TAKES: Duration = Duration::from_secs(60);
/// The busybox commands that tests use in containers.
const APPLETS: &[&str] = &[
    "sh", "sleep", "httpd", "wget", "nc", "cat", "ls", "echo", "nslookup", "hostname", "rm",
];

/// `dockerd` on its default paths, with the commands that the package adds to `docker.service`. It shares a
/// PID namespace with its containers, so that they all die at once.
#[derive(Debug)]
pub struct Engine {
    machine: Arc<Machine>,
    process: Option<Process>,
}

impl Engine {
    /// Starts an engine on `machine` and waits until it answers.
    pub fn start(machine: &Arc<Machine>) -> Result<Self> {
        let engine = Self::boot(machine)?;
        engine.wait_ready()?;
        Ok(engine)
    }

    /// Starts an engine on `machine`; does not wait.
    pub fn boot(machine: &Arc<Machine>) -> Result<Self> {
        let mut engine = Self {
            machine: machine.clone(),
            process: None,
        };
        engine.power_on()?;
        Ok(engine)
    }

    /// Starts it again after [`Engine::kill`] and waits until it answers.
    pub fn resume(&mut self) -> Result<()> {
        self.power_on()?;
        self.wait_ready()
    }

    /// Starts it again after [`Engine::kill`]; does not wait.
    pub fn power_on(&mut self) -> Result<()> {
        self.spawn(self.machine.command("unshare"))
    }

    /// Like [`Engine::resume`], but the engine reports the architecture `i686` to the Swarm.
    pub fn resume_as_i686(&mut self) -> Result<()> {
        let mut command = self.machine.command("setarch");
        command.args(["i686", "unshare"]);
        self.spawn(command)?;
        self.wait_ready()
    }

    /// `command` ends with the program `unshare`.
    fn spawn(&mut self, mut command: Command) -> Result<()> {
        command.args(OWN_PROCESSES).args(["--mount-proc", "--"]);
        // Fewer garbage collections save CPU time in dockerd, containerd and runc, for some more memory.
        command.env("GOGC", "400");
        let script = services::engine(&unit::commands("ExecStartPre")?, self.machine.slice());
        command.args(["sh", "-c", &script]).arg(binary::swarmer()?);
        self.process = Some(Process::spawn(&self.name(), command, &self.log())?);
        Ok(())
    }

    fn name(&self) -> String {
        format!("dockerd on {}", self.machine.name())
    }

    fn log(&self) -> PathBuf {
        self.machine.folder().join("dockerd.log")
    }

    fn wait_ready(&self) -> Result<()> {
        let name = self.name();
        let ready = wait::until(&format!("{name} answers"), START_TAKES, || {
            self.docker(&["info"]).map(drop)
        });
        ready.with_context(|| {
            format!(
                "the log of {name} ends:\n{}",
                process::tail(&self.log(), 15)
            )
        })
    }

    /// `kill -9` of the engine and all its containers at once.
    pub fn kill(&mut self) -> Result<()> {
        let Some(mut process) = self.process.take() else {
            return Ok(());
        };
        let group = process.pid().to_string();
        process.kill_group()?;
        // The containers outlive `unshare` for a moment. The first process of their PID namespace ends after them.
        wait::until("the containers have ended", Duration::from_mins(1), || {
            let living = process::output(Command::new("pgrep").args([
                "--pgroup",
                &group,
                "--runstates",
                "D,R,S",
            ]))?;
            ensure!(
                living.status.code() == Some(1),
                "{}",
                process::printed(&living)
            );
            Ok(())
        })
    }

    /// Sends a signal to `dockerd`, but not to its containers.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let process = self.process.as_ref().context("the engine is not running")?;
        process.signal_group(signal)
    }

    /// Stops the engine as `systemctl stop docker` and a shutdown do.
    pub fn stop(&mut self) -> Result<()> {
        for arguments in unit::commands("ExecStop")? {
            let mut command = self.machine.command(binary::swarmer()?);
            let (took, output) =
                wait::timed(|| process::output(command.args(arguments.split(' '))));
            let output = process::printed(&output?);
            eprintln!(
                "    {}: swarmer {arguments} took {} ms {output}",
                self.machine.name(),
                took.as_millis()
            );
        }
        self.terminate()
    }

    /// SIGTERM alone: the engine stops its containers, then ends.
    pub fn terminate(&mut self) -> Result<()> {
        match self.process.take() {
            Some(mut process) => {
                process.signal_group(Signal::TERM)?;
                process.exit(STOP_TAKES).map(drop)
            }
            None => Ok(()),
        }
    }

    /// Runs `docker` with these arguments on the machine.
    pub fn docker(&self, arguments: &[&str]) -> Result<String> {
        process::run_docker(self.machine.command("docker").args(arguments))
    }

    /// Makes an image from this machine's static busybox; no network is needed.
    pub fn import_busybox(&self, tag: &str) -> Result<()> {
        let mut import = self.machine.command("docker");
        import.args(["import", "--change", "CMD [\"sh\"]", "-", tag]);
        let output = process::with_input(&mut import, &busybox_tar()?)?;
        ensure!(
            output.status.success(),
            "docker import: {}",
            process::printed(&output)
        );
        Ok(())
    }

    pub fn machine(&self) -> &Arc<Machine> {
        &self.machine
    }
}

/// An image of this machine's static busybox, as `docker import` reads it.
pub(crate) fn busybox_tar() -> Result<Vec<u8>> {
    let busybox = binary::on_path("busybox").context("no busybox on the PATH")?;
    let tree = TempDir::new()?;
    let bin = tree.path().join("bin");
    fs::create_dir(&bin)?;
    fs::create_dir(tree.path().join("tmp"))?;
    fs::copy(busybox, bin.join("busybox"))?;
    for applet in APPLETS {
        symlink("busybox", bin.join(applet))?;
    }
    let mut tar = Command::new("tar");
    let packed = process::output(tar.arg("-C").arg(tree.path()).args(["-c", "."]))?;
    ensure!(packed.status.success(), "tar: {}", packed.status);
    Ok(packed.stdout)
}
