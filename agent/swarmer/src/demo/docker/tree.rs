//! The demo's process trees. Each runs the script `boot.sh` of its directory as PID 1 of a new PID namespace.
//!
//! A tree is found by the label at the end of its command line, never by a stored PID, which another process may
//! have after a crash or a reboot.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use swarmer_cli::client::demo;
use swarmer_launcher::namespaces::{OWN_PROCESSES, PATH, READY};
use swarmer_runtime::task::clock;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{ChildStdin, Command};

use super::record::Demo;
use crate::demo::error::DemoError;
use crate::demo::{directory, processes};

const SCRIPT: &str = "boot.sh";
/// The time limit from SIGKILL until the kernel has ended all processes and unmounted their file systems.
const KILL_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A tree that has run its setup, and waits. It exits if this value is dropped, or if this process dies.
pub(super) struct Waiting {
    pub(super) pid: u32,
    input: ChildStdin,
}

impl Waiting {
    /// Lets the tree run its main script. From then on it outlives this process.
    pub(super) async fn release(mut self) -> Result<(), DemoError> {
        let written = self.input.write_all(b"\n").await;
        written.map_err(|error| DemoError::io("write to process", self.pid, error))
    }
}

/// The log with the output of a tree's script.
pub(super) fn log(demo: &Demo, name: &str) -> PathBuf {
    demo.dir.join(name).join("boot.log")
}

/// Writes a tree's script, which runs `setup`, waits for [`Waiting::release`], and then runs `main`.
pub(super) fn write(demo: &Demo, name: &str, setup: &str, main: &str) -> Result<(), DemoError> {
    let directory = demo.dir.join(name);
    directory::make(&directory)?;
    let script = format!(
        "set -e\numask 022\n{setup}\necho {READY}\nexec >&2\nread -r _\nexec </dev/null\nset +e\n{main}\n"
    );
    directory::write(&directory.join(SCRIPT), &script)
}

/// Starts a tree with these further options of `unshare`, and returns when its setup has succeeded.
pub(super) async fn start(demo: &Demo, name: &str, options: &[&str]) -> Result<Waiting, DemoError> {
    let log = log(demo, name);
    let errors = File::options().create(true).append(true).open(&log);
    let errors = errors.map_err(|error| DemoError::io("open", log.display(), error))?;
    // In a session of its own, the tree gets no signals from the terminal.
    let mut command = Command::new("setsid");
    command.arg("unshare").args(OWN_PROCESSES).args(options);
    command.args(["--propagation", "private", "--", "sh"]);
    command
        .arg(demo.dir.join(name).join(SCRIPT))
        .arg(demo.label(name));
    command.env_clear().env("PATH", PATH).current_dir("/");
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(errors);
    let mut child = command
        .spawn()
        .map_err(|error| DemoError::io("start", name, error))?;
    let mut line = String::new();
    if let Some(output) = child.stdout.take() {
        let read = BufReader::new(output).read_line(&mut line).await;
        read.map_err(|error| DemoError::io("read the output of", name, error))?;
    }
    match (child.id(), child.stdin.take()) {
        (Some(pid), Some(input)) if line.trim_end() == READY => Ok(Waiting { pid, input }),
        _ => Err(DemoError::Namespaces {
            name: name.to_owned(),
            log: processes::last_lines(&log),
        }),
    }
}

/// The PID of a running tree's `unshare` process, which is in all of the tree's namespaces except the PID namespace.
pub(super) fn root(demo: &Demo, name: &str) -> Option<u32> {
    let mut found = labelled(demo, name).into_iter();
    let (pid, _) = found.find(|(_, line)| line.starts_with(b"unshare\0"))?;
    Some(pid.as_raw_nonzero().get().unsigned_abs())
}

/// Kills these trees, and waits until all their processes have ended.
pub(super) async fn kill(demo: &Demo, names: &[&str]) -> Result<(), DemoError> {
    let found = names.iter().flat_map(|name| labelled(demo, name));
    let (roots, mut shells): (Vec<_>, Vec<_>) =
        found.partition(|(_, line)| line.starts_with(b"unshare\0"));
    // `unshare` reaps PID 1, and then exits. If it were killed first, the host's init would have to do that.
    for (pid, _) in &shells {
        let _ = kill_process(*pid, Signal::KILL);
    }
    shells.extend(roots);
    let mut left: Vec<Pid> = shells.into_iter().map(|(pid, _)| pid).collect();
    let begun = clock::now();
    while !left.is_empty() {
        if begun.elapsed() > KILL_TIMEOUT {
            let pids = left.iter().map(|pid| pid.as_raw_nonzero().to_string());
            return Err(DemoError::Unkillable(Vec::from_iter(pids).join(" ")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        // This finds a tree that was just starting, or whose `unshare` process is stopped.
        for (pid, line) in names.iter().flat_map(|name| labelled(demo, name)) {
            let is_root = line.starts_with(b"unshare\0");
            let _ = kill_process(pid, if is_root { Signal::CONT } else { Signal::KILL });
        }
        left.retain(|pid| !has_ended(*pid));
    }
    Ok(())
}

/// Root's processes with the tree's label, and their command lines: `unshare`, PID 1 and its subshells.
fn labelled(demo: &Demo, name: &str) -> Vec<(Pid, Vec<u8>)> {
    let end = format!("/{SCRIPT}\0{}\0", demo.label(name));
    let is_roots = |pid: &Pid| {
        let process = fs::metadata(format!("/proc/{}", pid.as_raw_nonzero()));
        process.is_ok_and(|process| process.uid() == 0)
    };
    let all = demo::command_lines();
    all.filter(|(pid, line)| line.ends_with(end.as_bytes()) && is_roots(pid))
        .collect()
}

/// PID 1 of a namespace becomes a zombie only after all other processes in the namespace have ended.
fn has_ended(pid: Pid) -> bool {
    let status = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero()));
    status
        .ok()
        .is_none_or(|status| status.contains("\nState:\tZ"))
}
