//! The user's own gate: a URL that must answer well, or a command that must succeed.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

/// For one run.
const WITHIN: Duration = Duration::from_secs(30);

/// Why it fails; `None`: it does not.
pub(super) async fn fails(check: Option<&str>) -> Option<String> {
    let check = check?;
    let is_url = check.starts_with("http://") || check.starts_with("https://");
    let (program, options) = if is_url {
        ("curl", "--silent --show-error --fail --output /dev/null")
    } else {
        ("sh", "-c")
    };
    let mut command = Command::new(program);
    command.args(options.split(' ')).arg(check);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .kill_on_drop(true);
    let said = match tokio::time::timeout(WITHIN, command.output()).await {
        Err(_) => format!("timed out after {} s", WITHIN.as_secs()),
        Ok(Err(error)) => error.to_string(),
        Ok(Ok(output)) if output.status.success() => return None,
        Ok(Ok(output)) => {
            let text = String::from_utf8_lossy(&output.stderr);
            let line = text.lines().last().unwrap_or_default().trim().to_owned();
            format!("{} {line}", output.status)
        }
    };
    Some(format!(
        "the health check `{check}` (--check) failed: {}",
        said.trim()
    ))
}
