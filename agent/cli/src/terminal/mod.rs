//! What the commands print, and the questions that they ask.

pub(crate) mod colour;
pub mod consent;
pub mod output;
pub mod progress;
pub(crate) mod raw_mode;
pub(crate) mod risks;
pub(crate) mod signals;
pub mod status_text;
pub mod table;

use std::io::{self, IsTerminal as _};

/// Enables colours and progress if a person reads the output.
pub fn set_up(json: bool) {
    let is_dumb = std::env::var_os("TERM").is_none_or(|name| name == "dumb");
    if json || is_dumb || !io::stdout().is_terminal() {
        return;
    }
    colour::enable();
    if io::stderr().is_terminal() {
        progress::enable();
    }
}
