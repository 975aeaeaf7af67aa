//! The signals that end a command, caught so that it can restore the terminal and clean up first.

use std::process::Command;

use futures_util::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::Failure;

pub(crate) struct Signals(Vec<(SignalKind, Signal)>);

impl Signals {
    pub(crate) fn catch() -> Result<Self, Failure> {
        let mut kinds = vec![
            SignalKind::interrupt(),
            SignalKind::terminate(),
            SignalKind::quit(),
        ];
        kinds.extend((!is_under_nohup()).then(SignalKind::hangup));
        let caught = kinds
            .into_iter()
            .map(|kind| signal(kind).map(|caught| (kind, caught)));
        let caught = caught.collect::<Result<_, _>>();
        caught
            .map(Self)
            .map_err(|error| Failure::file("catch", "signals", error))
    }

    pub(crate) async fn next(&mut self) -> SignalKind {
        let waits = self.0.iter_mut().map(|(kind, signal)| {
            Box::pin(async move {
                signal.recv().await;
                *kind
            })
        });
        select_all(waits).await.0
    }
}

/// Runs `work` until it ends or a signal arrives, so that the caller can report how far it got.
pub(crate) async fn interruptible(
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let mut signals = Signals::catch()?;
    tokio::select! {
        done = work => done,
        signal = signals.next() => Err(ended_by(signal)),
    }
}

/// The exit code that a shell reports for a command that this signal has ended.
pub(crate) fn ended_by(signal: SignalKind) -> Failure {
    Failure::Child(u8::try_from(128 + signal.as_raw_value()).unwrap_or(1))
}

/// Whether SIGHUP is ignored. Catching the signal would undo `nohup`. macOS has no `/proc` to ask, but a child inherits
/// an ignored signal.
fn is_under_nohup() -> bool {
    survives_hangup(Command::new("/bin/sh"))
}

fn survives_hangup(mut shell: Command) -> bool {
    let ended = shell.args(["-c", "kill -HUP $$"]).output();
    ended.is_ok_and(|ended| ended.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_child_of_nohup_survives_a_hangup() {
        // Children get the default action for a caught signal, even if the tests run under `nohup`.
        let _caught = signal(SignalKind::hangup()).unwrap();
        assert!(!is_under_nohup());
        // The `nohup` of macOS fails without a console.
        let mut nohup = Command::new("/bin/sh");
        nohup.args(["-c", r#"trap '' HUP; exec /bin/sh "$@""#, "nohup"]);
        assert!(survives_hangup(nohup));
    }
}
