//! Runs the host's programs, such as apt-get, systemctl and ufw.

use std::io::{self, Read as _, Seek as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use swarmer_cli::failure::Failure;
use swarmer_runtime::task::clock;

/// An SSH session's PATH may lack the `sbin` directories, which dpkg needs.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(super) struct Outcome {
    pub(super) is_success: bool,
    /// Standard output and standard error.
    pub(super) text: String,
}

pub(crate) fn find(name: &str) -> Option<PathBuf> {
    let mut paths = std::env::split_paths(PATH).map(|directory| directory.join(name));
    paths.find(|path| path.is_file())
}

pub(super) fn run(program: &str, arguments: &[&str]) -> Outcome {
    spawn(program, arguments).unwrap_or_else(|error| Outcome {
        is_success: false,
        text: format!("cannot run {program}: {error}"),
    })
}

/// The program has its own process group and writes to a file, so that it finishes even if this
/// process is interrupted. An interrupted dpkg would leave packages half installed.
fn spawn(program: &str, arguments: &[&str]) -> io::Result<Outcome> {
    let mut log = tempfile::tempfile()?;
    let status = Command::new(program)
        .args(arguments)
        .env("PATH", PATH)
        .env("LC_ALL", "C")
        .env_remove("LANGUAGE")
        .env("DEBIAN_FRONTEND", "noninteractive")
        // Ubuntu's needrestart would restart unrelated services.
        .env("NEEDRESTART_SUSPEND", "1")
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log.try_clone()?)
        .status()?;
    let mut bytes = Vec::new();
    log.rewind()?;
    log.read_to_end(&mut bytes)?;
    Ok(Outcome {
        is_success: status.success(),
        text: String::from_utf8_lossy(&bytes).trim().to_owned(),
    })
}

/// The output of a program, if it succeeds.
pub(super) fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let outcome = run(program, arguments);
    outcome.is_success.then_some(outcome.text)
}

pub(super) fn require(program: &str, arguments: &[&str]) -> Result<(), Failure> {
    let Outcome { is_success, text } = run(program, arguments);
    if is_success {
        return Ok(());
    }
    let command = format!("{program} {}", arguments.join(" "));
    Err(Failure::new(
        format!("`{command}` failed: {}", last_lines(&text, 3)),
        "Fix the cause on that host, and run this command again.",
    ))
}

pub(super) fn last_lines(text: &str, count: usize) -> String {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let mut last: Vec<&str> = lines.rev().take(count).collect();
    last.reverse();
    last.join(" ")
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<(), Failure> {
    require("systemctl", arguments)
}

pub(super) fn is_active(unit: &str) -> bool {
    run("systemctl", &["is-active", "--quiet", unit]).is_success
}

pub(super) fn property(unit: &str, name: &str) -> String {
    output("systemctl", &["show", "--value", "--property", name, unit]).unwrap_or_default()
}

/// Runs `systemctl start` or `restart`. The error has the end of the service's own log.
pub(super) fn start(verb: &str, unit: &str) -> Result<(), String> {
    // systemd refuses to start a unit that was started too often.
    run("systemctl", &["reset-failed", unit]);
    let began = clock::unix_millis().as_secs();
    let outcome = run("systemctl", &[verb, unit]);
    if outcome.is_success {
        return Ok(());
    }
    let filter = format!("_SYSTEMD_UNIT={unit}");
    // With --since, the option --lines would select the first lines instead of the last.
    let since = format!("--since=@{began}");
    run("journalctl", &["--sync"]);
    let arguments = ["--quiet", "--output=cat", &since, &filter];
    let log = output("journalctl", &arguments).unwrap_or_default();
    // dockerd logs its shutdown and its next attempt after the cause.
    let lines = log.lines().filter(|line| !line.contains("level=info"));
    Err(match lines.collect::<Vec<_>>().join("\n") {
        log if log.is_empty() => last_lines(&outcome.text, 2),
        log => last_lines(&log, 2),
    })
}
