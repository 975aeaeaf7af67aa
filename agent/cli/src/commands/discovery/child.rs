//! The commands that `swarmer lock` and `swarmer watch` run.

use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

use crate::failure::Failure;

/// From SIGTERM to SIGKILL.
const GRACE: Duration = Duration::from_secs(5);

/// One word is a line for the shell, as in `"cd /srv && ./backup"`; several are a program and its
/// arguments.
pub(crate) fn command(words: &[String]) -> Command {
    match words {
        [line] => {
            let mut shell = Command::new("/bin/sh");
            shell.arg("-c").arg(line);
            shell
        }
        [program, arguments @ ..] => {
            let mut command = Command::new(program);
            command.args(arguments);
            command
        }
        [] => Command::new("true"),
    }
}

pub(crate) fn start(
    mut command: Command,
    words: &[String],
    input: Stdio,
) -> Result<Child, Failure> {
    let started = command.stdin(input).spawn();
    started.map_err(|error| Failure::file("run", words.join(" "), error))
}

/// Ends a command that leads a process group, and all that it has started: first with SIGTERM,
/// then with SIGKILL.
pub(crate) async fn stop(child: &mut Child) -> std::io::Result<ExitStatus> {
    let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    for signal in [Signal::TERM, Signal::KILL] {
        if let Some(group) = group {
            // It may have ended just now.
            let _ = kill_process_group(group, signal);
        }
        if let Ok(ended) = tokio::time::timeout(GRACE, child.wait()).await {
            return ended;
        }
    }
    child.wait().await
}

/// As a shell has it: 128 and the signal's number for a command that was killed.
pub(crate) fn code(status: ExitStatus) -> u8 {
    let signal = || status.signal().map(|signal| 128 + signal);
    let code = status.code().or_else(signal);
    code.and_then(|code| code.try_into().ok()).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn run(words: &[&str]) -> u8 {
        let words: Vec<String> = words.iter().map(ToString::to_string).collect();
        let mut child = start(command(&words), &words, Stdio::null()).unwrap();
        code(child.wait().await.unwrap())
    }

    #[tokio::test]
    async fn one_word_is_for_the_shell_and_several_are_not() {
        assert_eq!(run(&["exit 3"]).await, 3);
        assert_eq!(run(&["test", "a && b", "=", "a && b"]).await, 0);
        assert_eq!(run(&["kill -9 $$"]).await, 137);
    }

    #[tokio::test]
    async fn what_the_command_started_ends_with_it() {
        let words = ["sleep 600 & wait".to_owned()];
        let mut leader = command(&words);
        leader.process_group(0);
        let mut child = start(leader, &words, Stdio::null()).unwrap();
        let group = Pid::from_raw(child.id().unwrap().try_into().unwrap()).unwrap();
        assert_eq!(code(stop(&mut child).await.unwrap()), 143);
        while kill_process_group(group, Signal::CONT).is_ok() {
            tokio::task::yield_now().await;
        }
    }
}
