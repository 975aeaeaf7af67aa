//! Runs shell scripts as root, on this machine or over SSH.
//!
//! The command line is always the same. The script and its input follow on standard input, so they
//! need no quoting for the user's login shell, and no secret appears in a list of processes.

use std::fs::File;
use std::net::IpAddr;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use super::ssh::{self, Connection, MARK, SshOptions};
use crate::failure::Failure;
use crate::terminal::{consent, output, table};
use swarmer_core::config::Secret;

/// Announces itself, and skips the lines before the mark, which is the password if sudo did not ask for it.
const READER: &str = r##"echo; echo "#swarmer"; while read -r line; do if [ "$line" = "#swarmer" ]; then read -r line; eval "$line"; exit; fi; done; exit 1"##;
const PRELUDE: &str = r##"printf '\n#swarmer\n' >&2; cd /; umask 022; export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"; unset SWARMER_CLUSTER SWARMER_HTTP SWARMER_TOKEN CONSUL_HTTP_ADDR"##;
const SUDO: &str = "sudo -n";
const SUDO_WITH_PASSWORD: &str = "sudo -k -S -p ''";
const PASSWORD_ATTEMPTS: usize = 3;
const STARTS_WITHIN: Duration = Duration::from_mins(2);
const SHOWN_LINES: usize = 15;
const LOCAL: &str = "this machine";

#[derive(Clone)]
pub(super) struct Shell {
    /// The host as the user typed it.
    pub(super) label: String,
    connection: Option<Arc<Connection>>,
    password: Option<Secret>,
}

impl Shell {
    pub(super) fn local() -> Result<Self, Failure> {
        if !cfg!(target_os = "linux") {
            return Err(Failure::new(
                "this machine cannot be a node, because it does not run Linux",
                "Name Linux hosts, as in `swarmer init root@HOST` or `swarmer members add root@HOST`.",
            ));
        }
        if !rustix::process::geteuid().is_root() {
            return Err(Failure::new(
                "changing this machine requires root",
                "Run the command again with sudo. `init` and `uninstall` also accept other hosts, such as root@HOST.",
            ));
        }
        Ok(Self {
            label: LOCAL.to_owned(),
            connection: None,
            password: None,
        })
    }

    pub(super) async fn remote(host: &str, options: &SshOptions) -> Result<Self, Failure> {
        let connection = Connection::open(host, options).await?;
        let password = if connection.is_root {
            None
        } else {
            sudo_password(host, &connection).await?
        };
        Ok(Self {
            label: host.to_owned(),
            connection: Some(Arc::new(connection)),
            password,
        })
    }

    pub(super) fn is_local(&self) -> bool {
        self.connection.is_none()
    }

    pub(super) fn arrived_at(&self) -> Option<IpAddr> {
        self.connection.as_ref()?.arrived_at
    }

    pub(super) fn dialed(&self) -> &[IpAddr] {
        self.connection
            .as_ref()
            .map_or(&[], |connection| connection.dialed.as_slice())
    }

    pub(super) fn check_connection(&self) -> Result<(), Failure> {
        match &self.connection {
            Some(connection) if !connection.is_open() => Err(connection.lost(&self.label)),
            _ => Ok(()),
        }
    }

    pub(super) fn failure(&self, text: impl AsRef<str>, next: impl Into<String>) -> Failure {
        Failure::new(format!("{}: {}", self.label, text.as_ref()), next)
    }

    /// Starts a script, which must be one line. The script is not killed when the result is dropped,
    /// but its standard input is closed.
    pub(super) async fn start(&self, script: &str) -> Result<Process, Failure> {
        let command = match &self.connection {
            None => {
                let mut command = Command::new("sh");
                command.args(["-c", READER]);
                command
            }
            Some(connection) => {
                let sudo = match (connection.is_root, &self.password) {
                    (true, _) => "",
                    (false, None) => SUDO,
                    (false, Some(_)) => SUDO_WITH_PASSWORD,
                };
                connection.command(&format!("{sudo} sh -c '{READER}'"))
            }
        };
        self.start_in(command, script).await
    }

    /// `command` runs [`READER`].
    async fn start_in(&self, mut command: Command, script: &str) -> Result<Process, Failure> {
        let (log, errors) = ssh::log_file()?;
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(errors);
        let mut child = command
            .spawn()
            .map_err(|error| self.failure(format!("cannot start a shell: {error}"), ""))?;
        let output = ssh::output_of(&mut child)?;
        let mut process = Process {
            shell: self.clone(),
            child,
            output,
            log,
        };
        let password = self.password.as_ref().map_or("", Secret::expose);
        process.write(format!("{password}\n").as_bytes()).await;
        // Some versions of sudo-rs swallow the input that arrives with the password, so the script waits for the shell.
        let started = async { Ok(ssh::read_mark(&mut process.output).await.is_ok()) };
        if self
            .within(STARTS_WITHIN, "the start of a root shell", started)
            .await?
        {
            process
                .write(format!("{MARK}\n{PRELUDE}; {script}\n").as_bytes())
                .await;
            return Ok(process);
        }
        process.finish().await?;
        Err(self.failure(
            "the login shell did not run the command",
            "Check the user's shell and its startup files.",
        ))
    }

    /// Runs a script with this input, and returns its output.
    pub(super) async fn run(&self, script: &str, input: &[u8]) -> Result<String, Failure> {
        let mut process = self.start(script).await?;
        process.write(input).await;
        process.finish().await
    }

    /// Limits the time of `work`, for a host that is connected but hangs. `what` is a noun phrase.
    pub(super) async fn within<T>(
        &self,
        limit: Duration,
        what: &str,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let result = tokio::time::timeout(limit, work).await;
        result.unwrap_or_else(|_| {
            let text = format!("{what} did not finish within {} s", limit.as_secs());
            Err(self.failure(text, "Check the host's load and its disks."))
        })
    }
}

/// Returns `None` if sudo needs no password.
async fn sudo_password(host: &str, connection: &Connection) -> Result<Option<Secret>, Failure> {
    let Err(mut cause) = try_sudo(connection, "sudo -k -n", "").await else {
        return Ok(None);
    };
    let can_ask =
        consent::has_terminal() && (cause.contains("password") || cause.contains("authentication"));
    if can_ask {
        for _ in 0..PASSWORD_ATTEMPTS {
            let password = consent::secret(&format!("Password for sudo on {host}: "))?;
            match try_sudo(connection, SUDO_WITH_PASSWORD, password.expose()).await {
                Ok(()) => return Ok(Some(password)),
                Err(refusal) => cause = refusal,
            }
            output::note("sudo did not accept the password.");
        }
    }
    Err(Failure::new(
        format!("{host}: cannot become root with sudo: {cause}"),
        "Connect as root, or as a user who may use sudo. sudo can ask for a password only if this command runs in a terminal.",
    ))
}

async fn try_sudo(connection: &Connection, sudo: &str, password: &str) -> Result<(), String> {
    let mut command = connection.command(&format!("env LC_ALL=C {sudo} sh -c true"));
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| error.to_string())?;
    if let Some(mut input) = child.stdin.take() {
        let _ = input.write_all(format!("{password}\n").as_bytes()).await;
    }
    let result = child
        .wait_with_output()
        .await
        .map_err(|error| error.to_string())?;
    let errors = String::from_utf8_lossy(&result.stderr);
    result
        .status
        .success()
        .ok_or_else(|| table::clean(errors.trim().lines().last().unwrap_or("sudo failed")))
}

/// A running script.
pub(super) struct Process {
    shell: Shell,
    child: Child,
    output: BufReader<ChildStdout>,
    log: File,
}

impl Process {
    /// A write fails only if the script has ended, and `finish` then reports the cause.
    pub(super) async fn write(&mut self, bytes: &[u8]) {
        if let Some(input) = &mut self.child.stdin {
            let _ = input.write_all(bytes).await;
        }
    }

    /// The next line of output, or `None` at its end.
    pub(super) async fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        let count = self.output.read_line(&mut line).await.ok()?;
        (count > 0).then(|| line.trim_end().to_owned())
    }

    /// Closes the script's input, waits for its end, and returns the rest of its output.
    pub(super) async fn finish(&mut self) -> Result<String, Failure> {
        drop(self.child.stdin.take());
        let mut rest = Vec::new();
        let _ = self.output.read_to_end(&mut rest).await;
        let shell = &self.shell;
        let status = self.child.wait().await;
        let status = status.map_err(|error| shell.failure(error.to_string(), ""))?;
        if status.success() {
            return Ok(String::from_utf8_lossy(&rest).into_owned());
        }
        if let Some(connection) = &shell.connection
            && !connection.responds().await
        {
            return Err(connection.lost(&shell.label));
        }
        let log = ssh::read_log(&self.log);
        let own = log.rsplit(MARK).next().unwrap_or_default().trim();
        let lines: Vec<String> = own.lines().map(table::clean).collect();
        let shown = lines
            .get(lines.len().saturating_sub(SHOWN_LINES)..)
            .unwrap_or_default()
            .join("\n");
        Err(match shown.trim_prefix("swarmer: ") {
            "" => shell.failure(format!("a command ended unexpectedly ({status})"), ""),
            text => shell.failure(text, ""),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_script_gets_only_its_own_input_and_reports_its_error() {
        let shell = Shell {
            label: "web".to_owned(),
            connection: None,
            password: Some(Secret::new("echo unused password")),
        };
        assert_eq!(shell.run("cat", b"one\ntwo").await.unwrap(), "one\ntwo");
        let failed = shell
            .run("echo 'swarmer: the disk is full' >&2; false", b"")
            .await;
        assert_eq!(failed.unwrap_err().to_string(), "web: the disk is full");
    }

    #[tokio::test]
    async fn the_script_survives_a_sudo_that_reads_more_than_the_password() {
        let shell = Shell {
            label: "web".to_owned(),
            connection: None,
            password: Some(Secret::new("secret")),
        };
        let mut sudo = Command::new("sh");
        sudo.arg("-c").arg(format!(
            "sleep 0.2; dd bs=4096 count=1 >/dev/null 2>&1; {READER}"
        ));
        let mut process = shell.start_in(sudo, "echo ran").await.unwrap();
        assert_eq!(process.finish().await.unwrap(), "ran\n");
    }
}
