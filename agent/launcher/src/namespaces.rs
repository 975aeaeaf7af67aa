//! Commands that create and enter the namespaces of a machine or a switch. They need root.

use std::ffi::OsStr;
use std::process::Command;

use crate::process::mortal;

/// The search path of all processes in the namespaces.
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The line that a setup script prints when it has succeeded.
pub const READY: &str = "ready";
/// The options of `unshare` and `nsenter` that select a machine's namespaces.
pub const MACHINE: [&str; 4] = ["--net", "--mount", "--uts", "--ipc"];
/// The options of `unshare` for a new PID namespace. All processes in it die when `unshare` or its child is killed.
pub const OWN_PROCESSES: [&str; 4] = ["--pid", "--fork", "--kill-child", "--mount"];

/// Returns a command that runs in the machine's namespaces of the process `pid`, and dies with its parent.
pub fn enter(pid: u32, program: impl AsRef<OsStr>) -> Command {
    let mut command = mortal("nsenter");
    command.args(["--target", &pid.to_string()]);
    command.args(MACHINE).arg("--").arg(program);
    command.env("PATH", PATH);
    command
}
