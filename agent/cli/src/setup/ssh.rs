//! One connection of the system's `ssh` to a host. All commands share it, so the user authenticates once.

use std::fs::{File, Permissions};
use std::net::IpAddr;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::process::Stdio;

use clap::Args;
use parking_lot::Mutex;
use swarmer_core::model::url::split_port;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use crate::failure::Failure;
use crate::terminal::{consent, table};

/// Separates our output from what the login shell's startup files print.
pub(super) const MARK: &str = "#swarmer";
/// The connection lasts until its standard input is closed, so it never outlives this process.
/// The quoting works in sh, fish and csh.
const HOLD: &str = r##"sh -c 'echo; echo "#swarmer $(id -u) $SSH_CONNECTION"; cat >/dev/null'"##;
/// The exit code with which ssh reports its own errors.
const SSH_FAILED: i32 = 255;
/// ssh uses the first value of an option, so these cannot be overridden.
const REQUIRED: [&str; 4] = [
    "ControlMaster=yes",
    "ControlPersist=no",
    "RemoteCommand=none",
    "ClearAllForwardings=yes",
];
/// With these, a host that dies is noticed within 20 seconds.
const DEFAULTS: [&str; 3] = [
    "ConnectTimeout=15",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=3",
];

#[derive(Args, Clone, Default)]
pub(crate) struct SshOptions {
    /// Use this configuration file for ssh instead of ~/.ssh/config
    #[arg(short = 'F', long, value_name = "FILE")]
    ssh_config: Option<PathBuf>,
    /// Pass an option to ssh, such as IdentityFile=~/.ssh/key or StrictHostKeyChecking=accept-new
    #[arg(short = 'o', long, value_name = "OPTION")]
    ssh_option: Vec<String>,
}

impl SshOptions {
    fn add_to(&self, command: &mut Command) {
        if let Some(file) = &self.ssh_config {
            command.arg("-F").arg(file);
        }
        command.args(
            self.ssh_option
                .iter()
                .flat_map(|option| ["-o", option.as_str()]),
        );
    }
}

pub(super) struct Connection {
    master: Mutex<Child>,
    /// The master's standard output, which stays open for as long as it runs.
    _output: BufReader<ChildStdout>,
    log: File,
    directory: TempDir,
    pub(super) is_root: bool,
    /// The host's own address at which the connection arrived.
    pub(super) arrived_at: Option<IpAddr>,
    /// The addresses of the name that ssh connected to. It is empty with a jump host or a proxy.
    pub(super) dialed: Vec<IpAddr>,
}

impl Connection {
    pub(super) async fn open(host: &str, options: &SshOptions) -> Result<Self, Failure> {
        // The path of a socket must be short, so TMPDIR is not used.
        let mut builder = tempfile::Builder::new();
        builder
            .prefix("swarmer-ssh.")
            .permissions(Permissions::from_mode(0o700));
        let directory = builder.tempdir_in("/tmp");
        let directory =
            directory.map_err(|error| Failure::file("create", "a directory in /tmp", error))?;
        let (log, errors) = log_file()?;
        let mut command = Command::new("ssh");
        command
            .arg("-T")
            .arg("-S")
            .arg(directory.path().join("socket"));
        command.args(REQUIRED.iter().flat_map(|option| ["-o", *option]));
        options.add_to(&mut command);
        command.args(DEFAULTS.iter().flat_map(|option| ["-o", *option]));
        if !consent::has_terminal() {
            command.args(["-o", "BatchMode=yes"]);
        }
        command.arg("--").arg(destination(host)).arg(HOLD);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(errors);
        let mut master = command.kill_on_drop(true).spawn().map_err(|error| {
            Failure::new(
                format!("cannot run ssh: {error}"),
                "Install the OpenSSH client, for example with `apt install openssh-client`.",
            )
        })?;
        let mut output = output_of(&mut master)?;
        let greeting = match read_mark(&mut output).await {
            Ok(greeting) => greeting,
            Err(printed) => {
                let _ = master.wait().await;
                return Err(refused(host, &format!("{}\n{printed}", read_log(&log))));
            }
        };
        let words: Vec<&str> = greeting.split_whitespace().collect();
        Ok(Self {
            master: Mutex::new(master),
            _output: output,
            log,
            directory,
            is_root: words.first() == Some(&"0"),
            arrived_at: words.get(3).and_then(|word| word.parse().ok()),
            dialed: dialed(host, options).await.unwrap_or_default(),
        })
    }

    /// A command that runs `line` in the host's login shell. If the connection is gone, the
    /// ProxyCommand keeps ssh from opening another one.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = Command::new("ssh");
        command.args(["-F", "/dev/null", "-T", "-o", "ProxyCommand=false", "-S"]);
        command
            .arg(self.directory.path().join("socket"))
            .args(["host", line]);
        command
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.master.lock().try_wait(), Ok(None))
    }

    /// Whether the host still runs commands. The master ends its sessions before it exits, so [`Self::is_open`] cannot
    /// tell why a command has just failed.
    pub(super) async fn responds(&self) -> bool {
        let mut probe = self.command("true");
        probe.stdin(Stdio::null()).kill_on_drop(true);
        let status = probe.output().await.map(|output| output.status.code());
        !matches!(status, Ok(Some(SSH_FAILED)))
    }

    pub(super) fn lost(&self, host: &str) -> Failure {
        let log = read_log(&self.log);
        let last = log.lines().map(str::trim).rfind(|line| !line.is_empty());
        let cause = last.filter(|line| !line.starts_with("Warning:"));
        Failure::new(
            format!(
                "{host}: lost the connection: {}",
                table::clean(cause.unwrap_or("the host closed it"))
            ),
            "Check that the host is running and reachable.",
        )
    }
}

/// ssh accepts a port only in a URL.
fn destination(host: &str) -> String {
    let (_, port) = split_port(host);
    if port.is_some_and(|port| port.parse::<u16>().is_ok()) {
        format!("ssh://{host}")
    } else {
        host.to_owned()
    }
}

async fn dialed(host: &str, options: &SshOptions) -> Option<Vec<IpAddr>> {
    let mut command = Command::new("ssh");
    options.add_to(&mut command);
    command
        .args(["-G", "--"])
        .arg(destination(host))
        .stdin(Stdio::null());
    let settings = String::from_utf8(command.output().await.ok()?.stdout).ok()?;
    let setting = |key: &str| settings.lines().find_map(|line| line.strip_prefix(key));
    if setting("proxyjump ").or(setting("proxycommand ")).is_some() {
        return None;
    }
    let found = tokio::net::lookup_host((setting("hostname ")?, 0))
        .await
        .ok()?;
    Some(found.map(|address| address.ip()).collect())
}

fn refused(host: &str, log: &str) -> Failure {
    let lines = log.lines().map(str::trim).filter(|line| !line.is_empty());
    let lines: Vec<&str> = lines
        .filter(|line| !line.starts_with("Warning: Permanently added"))
        .collect();
    // With a jump host, two lines about the closed connection follow the cause.
    let shown = if log.contains("by UNKNOWN") { 4 } else { 2 };
    let cause = lines
        .get(lines.len().saturating_sub(shown)..)
        .unwrap_or_default()
        .join(" ");
    let next = if log.contains("Permission denied") {
        "Check the user name and the key. Add the key with `ssh-add`, or name it with -o IdentityFile=FILE.".to_owned()
    } else if log.contains("HAS CHANGED") {
        "If the host was reinstalled, remove its old key with `ssh-keygen -R HOST`.".to_owned()
    } else if log.contains("Host key verification failed") {
        "Connect once with ssh to confirm the host's key, or add -o StrictHostKeyChecking=accept-new.".to_owned()
    } else {
        format!("Check that `ssh {}` works.", destination(host))
    };
    Failure::new(
        format!("{host}: cannot connect with SSH: {}", table::clean(&cause)),
        next,
    )
}

pub(super) fn output_of(child: &mut Child) -> Result<BufReader<ChildStdout>, Failure> {
    let output = child.stdout.take().map(BufReader::new);
    output.ok_or_else(|| Failure::new("cannot read the output of a child process", ""))
}

/// Returns the rest of the line that starts with [`MARK`]. If the output ends before it, the error
/// is the last line that was printed.
pub(super) async fn read_mark(output: &mut BufReader<ChildStdout>) -> Result<String, String> {
    let mut last = String::new();
    loop {
        let mut line = Vec::new();
        if !matches!(output.read_until(b'\n', &mut line).await, Ok(1..)) {
            return Err(last);
        }
        let line = String::from_utf8_lossy(&line);
        match line.trim().strip_prefix(MARK) {
            Some(rest) => return Ok(rest.to_owned()),
            None if line.trim().is_empty() => {}
            None => last = line.into_owned(),
        }
    }
}

/// Two handles of a file for a child's standard error. Unlike a pipe, a file never blocks the child.
pub(super) fn log_file() -> Result<(File, File), Failure> {
    let both = tempfile::tempfile().and_then(|file| Ok((file.try_clone()?, file)));
    both.map_err(|error| Failure::file("create", "a temporary file", error))
}

/// Reads the end of the log.
pub(super) fn read_log(log: &File) -> String {
    const LIMIT: usize = 16 * 1024;
    let length = log.metadata().map_or(0, |metadata| metadata.len());
    let mut bytes = vec![0; LIMIT];
    let count = log.read_at(&mut bytes, length.saturating_sub(LIMIT as u64));
    bytes.truncate(count.unwrap_or(0));
    String::from_utf8_lossy_owned(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_makes_the_destination_a_url() {
        for (typed, expected) in [
            ("web", "web"),
            ("root@web:2222", "ssh://root@web:2222"),
            ("ssh://root@web:2222", "ssh://root@web:2222"),
            ("root@2001:db8::1", "root@2001:db8::1"),
            ("root@[2001:db8::1]:22", "ssh://root@[2001:db8::1]:22"),
        ] {
            assert_eq!(destination(typed), expected);
        }
    }
}
