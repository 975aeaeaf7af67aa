//! Short-lived commands. They die with this process, so that an interrupted start leaves none behind.

use std::ffi::OsStr;
use std::process::Command;
use std::time::Duration;

use crate::demo::error::DemoError;
use swarmer_launcher::mortal;
use swarmer_launcher::namespaces::{self, PATH};
use swarmer_runtime::subprocess;

/// The time limit for one command. A deploy on a busy machine takes longest.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Returns a command on the host. It does not inherit variables such as `SWARMER_CLUSTER`, `DOCKER_HOST` or `HOME`,
/// so it neither uses nor changes the user's clusters and Docker settings.
pub(super) fn on_host(program: impl AsRef<OsStr>) -> Command {
    let mut command = mortal(program);
    command.env_clear().env("PATH", PATH);
    command
}

/// Returns a command that runs `script` in the namespaces of the process `pid`.
pub(super) fn script_in(pid: u32, script: &str) -> Command {
    let mut command = namespaces::enter(pid, "sh");
    command.args(["-ec", script]);
    command.env_clear().env("PATH", PATH).env("HOME", "/run");
    command
}

/// Runs a command, and returns its standard output. `purpose` completes the words "cannot …" in an error.
pub(super) async fn run(purpose: &str, command: Command) -> Result<String, DemoError> {
    let failed = |output: String| DemoError::Command {
        purpose: purpose.to_owned(),
        output,
    };
    let output = subprocess::output(&mut command.into(), TIMEOUT).await;
    let output = output.map_err(|error| failed(error.to_string()))?;
    let printed = String::from_utf8_lossy_owned(output.stdout);
    if output.status.success() {
        Ok(printed)
    } else {
        let all = printed + &String::from_utf8_lossy(&output.stderr);
        Err(failed(all.trim().to_owned()))
    }
}
