//! Runs a program with a time limit, and collects its output.

use std::io;
use std::process::{Output, Stdio};
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// Runs a program without input. It is killed at the time limit, or when the caller stops waiting.
pub async fn output(command: &mut Command, limit: Duration) -> io::Result<Output> {
    command.stdin(Stdio::null()).kill_on_drop(true);
    communicate(command, b"", limit).await
}

/// Like [`output`], but the caller sets `stdin` and `kill_on_drop`. If standard input is piped, it gets `input`. At the
/// time limit, the error has the kind `TimedOut`.
pub async fn communicate(
    command: &mut Command,
    input: &[u8],
    limit: Duration,
) -> io::Result<Output> {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    let finished = async {
        if let Some(mut stdin) = child.stdin.take() {
            // If the program exits without reading, its exit status and message name the cause.
            let _ = stdin.write_all(input).await;
        }
        child.wait_with_output().await
    };
    tokio::time::timeout(limit, finished).await.map_err(|_| {
        let message = format!("timed out after {} s", limit.as_secs());
        io::Error::new(io::ErrorKind::TimedOut, message)
    })?
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_program_gets_its_input_and_returns_both_outputs() {
        let mut shell = Command::new("sh");
        shell.args(["-c", "cat; echo bad >&2; exit 3"]);
        shell.stdin(Stdio::piped());
        let output = communicate(&mut shell, b"text", LIMIT).await.unwrap();
        assert_eq!(output.stdout, b"text");
        assert_eq!(output.stderr, b"bad\n");
        assert_eq!(output.status.code(), Some(3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_program_that_hangs_times_out() {
        let mut sleep = Command::new("sleep");
        let error = output(sleep.arg("600"), LIMIT).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(error.to_string(), "timed out after 60 s");
    }
}
