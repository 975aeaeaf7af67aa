//! Finds the process of the Docker Engine.

use std::time::SystemTime;
use std::{fs, io};

pub(crate) const PID_FILE: &str = "/run/docker.pid";

/// When the running engine was started.
pub(crate) fn engine_start() -> Option<SystemTime> {
    fs::metadata(PID_FILE).and_then(|file| file.modified()).ok()
}

pub(crate) fn recorded_pid() -> io::Result<i32> {
    let text = fs::read_to_string(PID_FILE)?;
    text.trim().parse().map_err(io::Error::other)
}

/// The arguments, separated by NUL. Returns `None` if `pid` is not dockerd, as after reading a stale PID file.
pub(crate) fn command_line(pid: i32) -> Option<String> {
    let command = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
    let program = command.split('\0').next()?;
    program.ends_with("dockerd").then_some(command)
}
