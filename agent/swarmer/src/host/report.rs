//! The lines that the orchestrator reads. A closed connection does not stop the work.

use serde::Serialize;
use swarmer_cli::failure::Failure;
use swarmer_cli::hosts::protocol::Progress;
use swarmer_cli::terminal::output;

pub(super) fn line(value: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string(value)
        .map_err(|error| Failure::file("write to", "standard output", error.into()))?;
    output::line(&text)
}

pub(super) fn step(text: impl Into<String>) {
    let _ = line(&Progress::Step(text.into()));
}

pub(super) fn warning(text: impl Into<String>) {
    let _ = line(&Progress::Warning(text.into()));
}

pub(super) fn done() -> Result<(), Failure> {
    line(&Progress::Done)
}
