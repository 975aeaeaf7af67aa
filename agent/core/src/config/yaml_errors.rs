//! Error messages for invalid YAML. The YAML parser's own messages are not shown, because they may quote a secret.

use super::error::{ConfigError, Place, Problem};

pub(super) const NO_DOCUMENT: &str = "the file is empty";
pub(super) const TWO_DOCUMENTS: &str =
    "there is a second document after the first: remove the \"---\" between them";
pub(super) const TAG: &str = "there is a YAML tag (!…) here: remove it, or put the value in quotes";

/// Pairs of a substring of the YAML parser's message, and the message to show instead.
const MESSAGES: [(&str, &str); 17] = [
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
        "a value cannot start with this character: put it in quotes",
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

/// Translates the YAML parser's `message` about `text` at `place` into the error to show.
pub(super) fn problem(text: &str, place: Option<Place>, message: &str) -> (Option<Place>, Problem) {
    if place.is_some_and(|place| has_tab(text, place.line)) {
        let ours = "this line is indented with a tab: use spaces instead";
        return (place, Problem::Syntax(ours));
    }
    let line = |place: Place| text.lines().nth(place.line.saturating_sub(1));
    if place
        .and_then(line)
        .is_some_and(|line| line.starts_with("```"))
    {
        let ours = "this line is a Markdown code fence: delete it";
        return (place, Problem::Syntax(ours));
    }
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

/// Whether there is a tab in the indentation, or alone before a value, of this line.
fn has_tab(text: &str, line: usize) -> bool {
    let line = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    line.chars()
        .take_while(|c| c.is_whitespace() || *c == '-')
        .any(|c| c == '\t')
}

/// Characters that are invisible or look like ASCII characters, each group with its error message.
const LOOKALIKES: [(&[char], &str); 3] = [
    (
        &['\u{a0}', '\u{2007}', '\u{202f}', '\u{3000}'],
        "this is a special Unicode space: replace it with an ordinary space",
    ),
    (
        &['\u{200b}', '\u{200c}', '\u{200d}', '\u{2060}', '\u{feff}'],
        "there is an invisible character here: delete it",
    ),
    (
        &['“', '”', '„', '‘', '’', '«', '»'],
        "this is a typographic quote: replace it with \" or '",
    ),
];

/// Finds the first of the [`LOOKALIKES`] in the lines that have errors. Such a character is their likely cause.
pub(super) fn lookalike(text: &str, errors: &[ConfigError]) -> Option<(Place, Problem)> {
    // An error without a key may be reported at the start of the file, so it makes every line a candidate.
    let has_error = |line| {
        let mut places = errors.iter().map(|error| (error.place, &error.key));
        places.any(|(place, key)| key.is_empty() || place.is_some_and(|place| place.line == line))
    };
    let lines = (1..).zip(text.lines()).filter(|(line, _)| has_error(*line));
    let mut found = lines.flat_map(|(line, content)| {
        let content = content.split(" #").next().unwrap_or_default();
        (1..).zip(content.chars()).filter_map(move |(column, c)| {
            let (_, what) = LOOKALIKES.iter().find(|(these, _)| these.contains(&c))?;
            Some((Place { line, column }, Problem::Syntax(what)))
        })
    });
    found.next()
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
