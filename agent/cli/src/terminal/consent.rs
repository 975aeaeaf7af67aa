//! Asks for confirmation before a change that cannot be undone, and for secrets.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};

use clap::Args;

use super::raw_mode::RawMode;
use super::{output, progress};
use crate::failure::Failure;
use swarmer_core::config::Secret;
use swarmer_core::model::Impact;

/// The options of commands that may cost the cluster its quorum.
#[derive(Args)]
pub(crate) struct Consent {
    /// Do not ask for confirmation. Required when there is no terminal
    #[arg(long)]
    yes: bool,
    /// Proceed even though the cluster, its quorum or its Swarm will be lost. LOSS is cluster, quorum or swarm. `swarmer leave` also accepts images and containers, and with any LOSS does not wait for stopping containers
    #[arg(long, value_name = "LOSS")]
    force: Option<String>,
}

impl Consent {
    pub(crate) fn force(&self) -> Option<&str> {
        self.force.as_deref()
    }

    /// Shows what `act` costs and asks; returns the query that accepts the price.
    pub(crate) fn to(&self, act: &str, impact: &Impact, json: bool) -> Result<String, Failure> {
        let Some(loss) = &impact.loses else {
            confirm(act, &impact.costs, self.yes, json)?;
            return Ok(String::new());
        };
        if self.force.as_ref() != Some(loss) {
            return Err(Failure::new(
                format!("nothing was changed. {act}? {}", impact.costs.join(" ")),
                format!("To accept this loss, add --force {loss}."),
            ));
        }
        confirm(act, &impact.costs, self.yes, json)?;
        Ok(format!("?force={loss}"))
    }
}

/// The option of commands that ask only in a terminal, so that scripts can run them without `--yes`.
#[derive(Args)]
pub struct Yes {
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

impl Yes {
    pub(crate) fn is_given(&self) -> bool {
        self.yes
    }

    pub(crate) fn is_needed(&self) -> bool {
        !self.yes && io::stdin().is_terminal()
    }

    /// Shows what `act` costs and asks, if there is a terminal to ask on.
    pub(crate) fn to(&self, act: &str, costs: &[String]) -> Result<(), Failure> {
        if self.is_needed() {
            ask(act, &together(costs))
        } else {
            Ok(())
        }
    }
}

fn together(lines: &[String]) -> String {
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// Shows `lines` and asks whether to do `act`, unless `yes`. With `json`, the lines are not printed on standard output.
pub fn confirm(act: &str, lines: &[String], yes: bool, json: bool) -> Result<(), Failure> {
    let text = together(lines);
    if yes {
        return if json {
            Ok(())
        } else {
            output::raw(text.as_bytes())
        };
    }
    if !io::stdin().is_terminal() {
        show(&text)?;
        return Err(Failure::new(
            format!("nothing was changed: there is no terminal on which to confirm \"{act}\""),
            "Add --yes to confirm.",
        ));
    }
    ask(act, &text)
}

fn show(text: &str) -> Result<(), Failure> {
    progress::hide();
    let mut err = io::stderr().lock();
    let shown = err.write_all(text.as_bytes()).and_then(|()| err.flush());
    shown.map_err(|error| Failure::file("write to", "standard error", error))
}

pub(crate) fn has_terminal() -> bool {
    io::stdin().is_terminal()
}

/// Shows a question, and returns the line that the user types.
pub(crate) fn prompt(question: &str) -> Result<String, Failure> {
    show(question)?;
    let mut answer = String::new();
    let read = io::stdin().lock().read_line(&mut answer);
    read.map_err(|error| Failure::file("read", "standard input", error))?;
    Ok(answer.trim().to_owned())
}

/// Asks for a password or a token without showing it.
pub(crate) fn secret(question: &str) -> Result<Secret, Failure> {
    const CTRL_C: u8 = 3;
    const CTRL_D: u8 = 4;
    const BACKSPACE: u8 = 8;
    const CTRL_U: u8 = 21;
    const DELETE: u8 = 127;
    let failed = |error| Failure::file("read", "standard input", error);
    // Unlike a mode that only hides the input, raw mode is also undone after Ctrl-C.
    let mode = RawMode::enter().map_err(failed)?;
    show(question)?;
    let mut typed = Vec::new();
    for byte in io::stdin().lock().bytes() {
        match byte.map_err(failed)? {
            b'\r' | b'\n' => break,
            CTRL_C | CTRL_D => {
                show("\r\n")?;
                return Err(Failure::new("cancelled", ""));
            }
            CTRL_U => typed.clear(),
            BACKSPACE | DELETE => typed.truncate(typed.len().saturating_sub(1)),
            byte => typed.push(byte),
        }
    }
    drop(mode);
    show("\n")?;
    Ok(Secret::new(String::from_utf8_lossy(&typed)))
}

pub(crate) fn is_yes(answer: &str) -> bool {
    matches!(answer, "y" | "Y" | "yes")
}

fn ask(act: &str, text: &str) -> Result<(), Failure> {
    if is_yes(&prompt(&format!("{text}{act}? [y/N] "))?) {
        Ok(())
    } else {
        Err(Failure::new(
            "nothing was changed",
            "Answer y, or add --yes.",
        ))
    }
}
