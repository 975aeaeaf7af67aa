//! Child processes that cannot outlive the test.
//!
//! Each child leads its own process group, gets SIGKILL when the test process dies for any reason
//! (`setpriv --pdeathsig`), and is killed with its whole group when its [`Process`] is dropped.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use swarmer_launcher::log_to;
pub use swarmer_launcher::{mortal as child_command, tail};

use crate::wait;

/// From SIGKILL to the exit.
const KILL_TAKES: Duration = Duration::from_secs(10);

/// A child process, running or not.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

type Job = (Command, Sender<io::Result<Child>>);

/// Starts children from one thread that lives as long as the test process: the death signal is
/// bound to the *thread* that started the child, and test threads come and go.
fn spawn_for_life(command: Command) -> io::Result<Child> {
    static SPAWNER: OnceLock<Sender<Job>> = OnceLock::new();
    let spawner = SPAWNER.get_or_init(|| {
        let (jobs, inbox) = channel::<Job>();
        thread::spawn(move || {
            for (mut command, reply) in inbox {
                drop(reply.send(command.spawn()));
            }
        });
        jobs
    });
    let gone = || io::Error::other("the spawning thread is gone");
    let (reply, answer) = channel();
    spawner.send((command, reply)).map_err(|_| gone())?;
    answer.recv().map_err(|_| gone())?
}

impl Process {
    /// Starts `command` (made with [`child_command`]); what it prints is appended to `log`.
    pub fn spawn(name: &str, mut command: Command, log: &Path) -> Result<Self> {
        log_to(&mut command, log).with_context(|| format!("open the log {}", log.display()))?;
        writeln!(File::options().append(true).open(log)?, "--- {name} starts")?;
        let shown = format!("{command:?}");
        let child = spawn_for_life(command).with_context(|| format!("start {shown}"))?;
        Ok(Self {
            name: name.to_owned(),
            child,
            log: log.to_owned(),
        })
    }

    /// Starts `command` with pipes on stdin and stdout, for a child that is talked with.
    pub fn spawn_piped(name: &str, mut command: Command) -> Result<Self> {
        command
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let shown = format!("{command:?}");
        let child = spawn_for_life(command).with_context(|| format!("start {shown}"))?;
        Ok(Self {
            name: name.to_owned(),
            child,
            log: PathBuf::new(),
        })
    }

    /// The process id; also that of its group.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The pipes of a child from [`Process::spawn_piped`].
    pub fn child(&mut self) -> &mut Child {
        &mut self.child
    }

    /// Sends a signal to this process alone.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        kill_process(self.raw_pid()?, signal)
            .with_context(|| format!("send {signal:?} to {} (pid {})", self.name, self.pid()))
    }

    /// Sends a signal to this process and all of its group.
    pub fn signal_group(&self, signal: Signal) -> Result<()> {
        kill_process_group(self.raw_pid()?, signal)
            .with_context(|| format!("send {signal:?} to the group of {}", self.name))
    }

    /// True until the process has exited.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Waits for the exit, at most `within`.
    pub fn exit(&mut self, within: Duration) -> Result<ExitStatus> {
        let name = &self.name;
        let child = &mut self.child;
        wait::until(&format!("{name} has exited"), within, || {
            match child.try_wait()? {
                Some(status) => Ok(status),
                None => bail!("it runs (pid {})", child.id()),
            }
        })
    }

    /// `kill -9` of this process alone, and waits until it is gone.
    pub fn kill(&mut self) -> Result<()> {
        if self.is_running() {
            self.signal(Signal::KILL)?;
            self.exit(KILL_TAKES)?;
        }
        Ok(())
    }

    /// `kill -9` of this process and all of its group at once, as a power cut would.
    pub fn kill_group(&mut self) -> Result<()> {
        // The group may be gone already, with nothing left to kill.
        let _ = kill_process_group(self.raw_pid()?, Signal::KILL);
        self.exit(KILL_TAKES).map(drop)
    }

    /// The last `lines` lines that it printed.
    pub fn log_end(&self, lines: usize) -> String {
        tail(&self.log, lines)
    }

    /// Resident memory in bytes.
    pub fn resident_memory(&self) -> Result<u64> {
        self.memory("VmRSS")
    }

    /// The bytes in a field of `/proc/PID/status`, such as `RssAnon`.
    pub fn memory(&self, field: &str) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid()))?;
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB"));
        let kib = kib.with_context(|| format!("no {field}"))?;
        Ok(kib.trim().parse::<u64>()? * 1024)
    }

    /// How long its threads have run, for itself and in the kernel.
    pub fn processor_time(&self) -> Result<Duration> {
        // `/proc` counts in steps of 10 ms, which is all that an idle agent takes in a second.
        let pid = nix::unistd::Pid::from_raw(self.pid().try_into()?);
        Ok(nix::time::clock_getcpuclockid(pid)?.now()?.into())
    }

    fn raw_pid(&self) -> Result<Pid> {
        i32::try_from(self.pid())
            .ok()
            .and_then(Pid::from_raw)
            .with_context(|| format!("{} has no pid", self.name))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Dropping must not panic.
        let _ = self.kill_group();
    }
}

/// Runs a command to its end; fails, with what it printed, unless it succeeds.
pub fn run(command: &mut Command) -> Result<String> {
    let output = output(command)?;
    if !output.status.success() {
        bail!(
            "{command:?}: {}\n{}{}",
            output.status,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Like [`run`], for `docker`. Its updates are refused if an agent or Swarm changes the same node or service between
/// the read and the write. Such an update has no effect, and is repeated up to four times.
pub fn run_docker(command: &mut Command) -> Result<String> {
    for _ in 0..4 {
        match run(command) {
            Err(error) if error.to_string().contains("update out of sequence") => {}
            result => return result,
        }
    }
    run(command)
}

/// Runs a command to its end, whether it succeeds or not.
pub fn output(command: &mut Command) -> Result<Output> {
    command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("run {command:?}"))
}

/// Runs a command to its end, with `input` as its standard input.
pub fn with_input(command: &mut Command, input: &[u8]) -> Result<Output> {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("run {command:?}"))?;
    let mut pipe = child.stdin.take().context("no standard input")?;
    pipe.write_all(input)?;
    drop(pipe);
    Ok(child.wait_with_output()?)
}

/// All that a command printed: standard output, then standard error.
pub fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sleeper(script: &str) -> Process {
        let log = tempfile::NamedTempFile::new().unwrap();
        let mut command = child_command("sh");
        command.args(["-c", script]);
        Process::spawn("sleeper", command, log.path()).unwrap()
    }

    #[test]
    fn a_dropped_process_takes_its_children_with_it() {
        let mark = format!("3600.{}", std::process::id());
        let process = sleeper(&format!("sleep {mark} & sleep {mark}; true"));
        let living = || {
            let processes = std::fs::read_dir("/proc").unwrap().flatten();
            processes
                .filter_map(|entry| std::fs::read_to_string(entry.path().join("cmdline")).ok())
                .filter(|line| *line == format!("sleep\0{mark}\0"))
                .count()
        };
        wait::until(
            "both sleepers run",
            Duration::from_secs(5),
            || match living() {
                2 => Ok(()),
                n => bail!("{n} run"),
            },
        )
        .unwrap();
        drop(process);
        wait::until(
            "both sleepers are gone",
            Duration::from_secs(5),
            || match living() {
                0 => Ok(()),
                n => bail!("{n} run"),
            },
        )
        .unwrap();
    }

    #[test]
    fn a_child_outlives_the_thread_that_asked_for_it() {
        let mut process = thread::spawn(|| sleeper("exec sleep 60")).join().unwrap();
        wait::holds_for("the child runs", Duration::from_millis(200), || {
            if process.is_running() {
                Ok(())
            } else {
                bail!("it died with the thread")
            }
        })
        .unwrap();
    }

    #[test]
    fn a_stopped_process_can_be_killed() {
        let mut process = sleeper("exec sleep 60");
        process.signal(Signal::STOP).unwrap();
        process.kill().unwrap();
        assert!(!process.is_running());
    }
}
