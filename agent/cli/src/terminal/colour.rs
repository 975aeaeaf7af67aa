//! Colours on standard output. Pipes, `--json`, `NO_COLOR` and `TERM=dumb` get plain text.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::builder::styling::{AnsiColor, Style};

pub(crate) const GOOD: Style = AnsiColor::Green.on_default();
pub(crate) const WARNING: Style = AnsiColor::Yellow.on_default();
pub(crate) const BAD: Style = AnsiColor::Red.on_default().bold();
pub(crate) const PLAIN: Style = Style::new();

static ENABLED: AtomicBool = AtomicBool::new(false);

/// Enables colours, unless `NO_COLOR` is set and not empty (<https://no-color.org>).
pub(super) fn enable() {
    let is_allowed = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    ENABLED.store(is_allowed, Ordering::Relaxed);
}

pub(crate) fn paint(style: Style, text: impl Display) -> String {
    if ENABLED.load(Ordering::Relaxed) {
        format!("{style}{text}{style:#}")
    } else {
        text.to_string()
    }
}
