//! The agent's log, for those who follow it with `/v1/agent/monitor` or read its last lines.

use std::fmt::Write as _;

use bytes::Bytes;
use futures_util::stream::{self, Stream};
use serde::Serialize;
use serde_json::{Map, Value};
use tokio::sync::broadcast::{Receiver, error::RecvError};
use tracing::Level;

use crate::machine::log::LogLine;

/// What a client wants of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// Lines of at least this level.
    pub(crate) level: Level,
    /// As JSON, not as text.
    pub(crate) json: bool,
}

/// The lines from now on, for as long as the client reads them.
pub(crate) fn follow(wanted: Wanted, lines: Receiver<LogLine>) -> impl Stream<Item = Bytes> {
    stream::unfold(lines, move |mut lines| async move {
        loop {
            match lines.recv().await {
                Ok((level, line)) if level <= wanted.level => {
                    let line = if wanted.json { line } else { text(line) };
                    return Some((line, lines));
                }
                // A client that is too slow misses lines.
                Ok(_) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return None,
            }
        }
    })
}

/// A line in its parts. The text ends with what the line says beside its message.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Line {
    time: String,
    level: String,
    text: String,
}

pub(crate) fn parse(line: &[u8]) -> Option<Line> {
    let mut fields = serde_json::from_slice::<Map<String, Value>>(line).ok()?;
    let mut take = |key| match fields.remove(key) {
        Some(Value::String(text)) => text,
        other => other.unwrap_or_default().to_string(),
    };
    let time = take("timestamp");
    let level = take("level");
    let mut text = take("message");
    for (number, (key, value)) in fields.iter().enumerate() {
        let before = if number == 0 { ": " } else { " " };
        // Writing to a string never fails.
        let _ = write!(text, "{before}{key}={value}");
    }
    Some(Line { time, level, text })
}

/// A line of JSON in the form of Consul's log.
fn text(line: Bytes) -> Bytes {
    match parse(&line) {
        Some(Line { time, level, text }) => format!("{time} [{level}] {text}\n").into(),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_has_the_level_in_brackets_and_the_fields_at_the_end() {
        let line = r#"{"timestamp":"T","level":"WARN","message":"is silent","node":"n1"}"#;
        assert_eq!(text(line.into()), "T [WARN] is silent: node=\"n1\"\n");
        assert_eq!(text("no JSON\n".into()), "no JSON\n");
    }
}
