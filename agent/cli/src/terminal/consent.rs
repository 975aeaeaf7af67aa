//! Asks for confirmation before a change that cannot be undone, and for secrets.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};

use clap::Args;
use clap::builder::{BoolValueParser, TypedValueParser as _, ValueParser, ValueParserFactory};

use super::raw_mode::RawMode;
use super::{output, progress};
use crate::failure::Failure;
use swarmer_core::config::Secret;
use swarmer_core::model::Impact;

/// A command's `--yes`, through which every confirmation goes. Flatten it for the usual help text, or declare the
/// flag with `#[arg(long, action = SetTrue)]` and a text of its own.
#[derive(Args, Clone, Copy)]
pub struct Consent {
    /// Do not ask for confirmation. Required when there is no terminal
    #[arg(long)]
    yes: bool,
}

impl ValueParserFactory for Consent {
    type Parser = ValueParser;

    fn value_parser() -> ValueParser {
        BoolValueParser::new().map(|yes| Self { yes }).into()
    }
}

impl Consent {
    pub(crate) const GIVEN: Self = Self { yes: true };
    pub(crate) const NOT_GIVEN: Self = Self { yes: false };

    pub(crate) fn is_given(self) -> bool {
        self.yes
    }

    /// Whether questions are asked: there is a terminal, and no `--yes`.
    pub(crate) fn is_interactive(self) -> bool {
        !self.yes && has_terminal()
    }

    /// Shows `costs` and asks whether to do `act`. A script needs `--yes`. With `json`, the costs are not printed on
    /// standard output.
    pub fn confirm(self, act: &str, costs: &[String], json: bool) -> Result<(), Failure> {
        self.confirm_or_add("--yes", act, costs, json)
    }

    /// Like [`Self::confirm`]. A refusal recommends `flags`, which must make the question unnecessary.
    pub(crate) fn confirm_or_add(
        self,
        flags: &str,
        act: &str,
        costs: &[String],
        json: bool,
    ) -> Result<(), Failure> {
        let text = output::text_of(costs);
        if self.yes {
            return if json {
                Ok(())
            } else {
                output::raw(text.as_bytes())
            };
        }
        if !has_terminal() {
            show(&text)?;
            return Err(Failure::new(
                format!("nothing was changed: there is no terminal on which to confirm \"{act}\""),
                "Add --yes to confirm.",
            ));
        }
        ask(act, &text, flags)
    }

    /// Like [`Self::confirm`], but a script continues without `--yes`.
    pub(crate) fn confirm_if_interactive(self, act: &str, costs: &[String]) -> Result<(), Failure> {
        if self.is_interactive() {
            ask(act, &output::text_of(costs), "--yes")?;
        }
        Ok(())
    }

    /// Like [`Self::confirm`], and `--force` must name what the cluster loses. Returns the query that accepts the loss.
    pub(crate) fn confirm_loss(
        self,
        act: &str,
        impact: &Impact,
        force: &Force,
        json: bool,
    ) -> Result<String, Failure> {
        if let Some(loss) = &impact.loses
            && force.loss.as_ref() != Some(loss)
        {
            return Err(Failure::new(
                format!("nothing was changed. {act}? {}", impact.costs.join(" ")),
                format!("To accept this loss, add --force {loss}."),
            ));
        }
        self.confirm(act, &impact.costs, json)?;
        Ok(impact
            .loses
            .as_ref()
            .map_or_default(|loss| format!("?force={loss}")))
    }
}

const LOSSES: [&str; 5] = ["cluster", "quorum", "swarm", "images", "containers"];

/// The option of commands that may cost the cluster its quorum.
#[derive(Args)]
pub(crate) struct Force {
    /// Proceed even though the cluster, its quorum or its Swarm will be lost. LOSS is cluster, quorum or swarm. `swarmer leave` also accepts images and containers, and with any LOSS does not wait for stopping containers
    #[arg(long = "force", id = "force", value_name = "LOSS", value_parser = LOSSES, hide_possible_values = true)]
    pub(crate) loss: Option<String>,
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

fn ask(act: &str, text: &str, flags: &str) -> Result<(), Failure> {
    if is_yes(&prompt(&format!("{text}{act}? [y/N] "))?) {
        Ok(())
    } else {
        Err(Failure::new(
            "nothing was changed",
            format!("Answer y, or add {flags}."),
        ))
    }
}
