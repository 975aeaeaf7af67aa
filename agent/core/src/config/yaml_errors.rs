//! Error messages for invalid YAML. The YAML parser's own messages are not shown, because they may quote a secret.

use super::error::{Place, Problem};

pub(super) const NO_DOCUMENT: &str = "the file is empty";
pub(super) const TWO_DOCUMENTS: &str =
    "there is a second document after the first: remove the \"---\" between them";
pub(super) const TAG: &str = "there is a YAML tag (!…) here: remove it, or put the value in quotes";

/// Pairs of a substring of the YAML parser's message, and the message to show instead.
const MESSAGES: [(&str, &str); 18] = [
    (NO_DOCUMENT, NO_DOCUMENT),
    ("EOF while parsing", NO_DOCUMENT),
    (
        "did not find expected <document start>",
        "the indentation does not match the lines above",
    ),
    (
        "mapping values are not allowed",
        "this line has an extra ':': put the value in quotes, or check the indentation",
    ),
    (
        "could not find expected ':'",
        "a line that should be \"key: value\" has no ':' with a space after it",
    ),
    (
        "did not find expected key",
        "the indentation does not match the lines above, or a quote ends too early",
    ),
    (
        "did not find expected '-'",
        "a line of a list does not start with '-', or is indented differently from the others",
    ),
    (
        "did not find expected ',' or",
        "a '[' or '{' is not closed, or a ',' is missing",
    ),
    (
        "block sequence entries are not allowed",
        "a list cannot start here: put '-' on a line of its own",
    ),
    ("found unexpected end of stream", "a quote is not closed"),
    (
        "found unexpected document indicator",
        "a quote is not closed",
    ),
    (
        "cannot start any token",
        "a value cannot start with this character: put it in quotes, or replace a tab with spaces",
    ),
    (
        "found a tab character",
        "this line is indented with a tab: use spaces instead",
    ),
    (
        "found unknown escape character",
        "unknown escape sequence in double quotes: use single quotes, or \\\\ for a backslash",
    ),
    (
        "unknown anchor",
        "this alias (*…) refers to an undefined anchor (&…)",
    ),
    (
        "recursion limit exceeded",
        "the values are nested too deeply",
    ),
    ("repetition limit exceeded", "there are too many aliases"),
    (
        "control characters are not allowed",
        "there is a control character here",
    ),
];

/// Translates the YAML parser's `message` about `place` into the error to show.
pub(super) fn problem(place: Option<Place>, message: &str) -> (Option<Place>, Problem) {
    let known = MESSAGES.iter().find(|(theirs, _)| message.contains(theirs));
    let ours = known.map_or(
        "there is a syntax error at or just before this position",
        |(_, ours)| ours,
    );
    // The parser detects these errors on a later line. The end of its message has the position where they begin.
    let is_noticed_late = ["not closed", "has no ':'"]
        .iter()
        .any(|late| ours.contains(late));
    let place = beginning(message).filter(|_| is_noticed_late).or(place);
    (place, Problem::Syntax(ours))
}

/// The last `line L column C` in the parser's message.
fn beginning(message: &str) -> Option<Place> {
    let (_, last) = message.rsplit_once("line ")?;
    let (line, column) = last.split_once(" column ")?;
    Some(Place {
        line: line.parse().ok()?,
        column: column.parse().ok()?,
    })
}

/// Where more than `limit` brackets are open. Checked before parsing: the parser's time grows with
/// the square of the depth (12 s for 60,000 of `{a: `).
pub(super) fn too_deep(text: &str, limit: usize) -> Option<Place> {
    let mut open = 0usize;
    for (line, content) in text.lines().enumerate() {
        for (column, c) in content.chars().enumerate() {
            match c {
                '[' | '{' => open += 1,
                ']' | '}' => open = open.saturating_sub(1),
                _ => {}
            }
            if open > limit {
                return Some(Place {
                    line: line + 1,
                    column: column + 1,
                });
            }
        }
    }
    None
}
