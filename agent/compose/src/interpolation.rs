//! Fills in variables. In `docker compose up`, an unset variable becomes empty, defaults can be nested, `${NAME:+text}`
//! exists, and a dollar sign that starts no variable stays. In `docker stack deploy`, a default is plain text, and the
//! other three are errors.

use swarmer_core::config::error::Problem;

use super::Dialect;
use super::budget::Budget;

pub(super) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

const EXPECTED: &str = "$NAME, ${NAME}, ${NAME:-default}, ${NAME:+text} or ${NAME:?message}; write $$ for a literal dollar sign";
const EXPECTED_IN_STACK: &str =
    "$NAME, ${NAME}, ${NAME:-default} or ${NAME:?message}; write $$ for a literal dollar sign";
const MAX_DEPTH: usize = 16;
/// Variables that repeat one another can grow exponentially.
const MAX_BYTES: usize = 1024 * 1024;

#[derive(Debug, Default)]
pub(super) struct Filled {
    pub(super) text: String,
    /// Whether the text contains the value of a variable. A default in the file does not count.
    pub(super) has_value: bool,
    /// The variables that became empty because they are not set.
    pub(super) unset: Vec<String>,
}

/// Fills in variables by the rules of `docker compose up`.
pub(super) fn fill(text: &str, variable: Lookup<'_>) -> Result<Filled, Problem> {
    fill_as(Dialect::Compose, text, variable)
}

pub(super) fn fill_as(
    dialect: Dialect,
    text: &str,
    variable: Lookup<'_>,
) -> Result<Filled, Problem> {
    let mut expander = Expander {
        is_stack: dialect == Dialect::Stack,
        source: text,
        variable,
        filled: Filled::default(),
    };
    expander.append(text, 0)?;
    Ok(expander.filled)
}

/// Like [`fill`], for one of many values whose sum is limited.
pub(super) fn fill_within(
    budget: &Budget,
    text: &str,
    variable: Lookup<'_>,
) -> Result<Filled, Problem> {
    let filled = fill(text, &|name| budget.meter(|| variable(name)));
    budget.check().and(filled)
}

struct Expander<'a> {
    is_stack: bool,
    source: &'a str,
    variable: Lookup<'a>,
    filled: Filled,
}

impl Expander<'_> {
    fn append(&mut self, text: &str, depth: usize) -> Result<(), Problem> {
        if depth > MAX_DEPTH {
            return Err(Problem::TooMuch(
                "defaults are nested deeper than 16 levels",
            ));
        }
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            self.filled.text.push_str(before);
            rest = if let Some(after) = after.strip_prefix('{') {
                let parts = if self.is_stack {
                    after.split_once('}')
                } else {
                    split_at_closing_brace(after)
                };
                let (inner, after) = parts.ok_or_else(|| self.invalid())?;
                let (name, operation) = inner.split_at(name_length(inner));
                self.append_variable(name, operation, depth)?;
                after
            } else if let (name, after) = after.split_at(name_length(after))
                && !name.is_empty()
            {
                self.append_variable(name, "", depth)?;
                after
            } else if self.is_stack && !after.starts_with('$') {
                return Err(self.invalid());
            } else {
                self.filled.text.push('$');
                after.trim_prefix('$')
            };
            if !self.is_stack && self.filled.text.len() > MAX_BYTES {
                return Err(Problem::TooMuch(
                    "a value has more than 1 MiB once its variables are filled in",
                ));
            }
        }
        self.filled.text.push_str(rest);
        Ok(())
    }

    /// `operation` is what follows the name inside the braces, such as `:-default`.
    fn append_variable(
        &mut self,
        name: &str,
        operation: &str,
        depth: usize,
    ) -> Result<(), Problem> {
        if name.is_empty() || operation == ":" {
            return Err(self.invalid());
        }
        let value = (self.variable)(name);
        let (value, operation) = match operation.strip_prefix(':') {
            Some(rest) => (value.filter(|value| !value.is_empty()), rest),
            None => (value, operation),
        };
        let mut characters = operation.chars();
        match (characters.next(), value) {
            (None | Some('-' | '?'), Some(value)) => {
                self.filled.has_value |= !value.is_empty();
                self.filled.text.push_str(&value);
            }
            (Some('+'), _) if self.is_stack => return Err(self.invalid()),
            (Some('-'), None) if self.is_stack => self.filled.text.push_str(characters.as_str()),
            (None, None) if !self.is_stack => self.filled.unset.push(name.to_owned()),
            (Some('-'), None) | (Some('+'), Some(_)) => {
                self.append(characters.as_str(), depth + 1)?;
            }
            (Some('+'), None) => {}
            (None | Some('?'), None) => {
                let name = name.to_owned();
                let why = characters.as_str().to_owned();
                return Err(Problem::Variable { name, why });
            }
            _ => return Err(self.invalid()),
        }
        Ok(())
    }

    fn invalid(&self) -> Problem {
        if self.is_stack {
            return Problem::wrong(format!("{:?}", self.source), EXPECTED_IN_STACK);
        }
        // The text is not quoted, because a stray dollar sign is often part of a password.
        Problem::wrong("an invalid variable after `${`", EXPECTED)
    }
}

fn name_length(text: &str) -> usize {
    let ends = |(at, c): &(usize, char)| {
        !(c.is_ascii_alphabetic() || *c == '_' || (*at > 0 && c.is_ascii_digit()))
    };
    let end = text.char_indices().find(ends);
    end.map_or(text.len(), |(at, _)| at)
}

/// Splits the text after `${` at its closing brace. If the braces are not balanced, the last one closes.
fn split_at_closing_brace(text: &str) -> Option<(&str, &str)> {
    let mut open = 1_usize;
    let balanced = text.bytes().position(|byte| {
        open = open + usize::from(byte == b'{') - usize::from(byte == b'}');
        open == 0
    });
    let (inner, rest) = text.split_at(balanced.or_else(|| text.rfind('}'))?);
    Some((inner, rest.strip_prefix('}')?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dialects_differ_where_docker_does() {
        let variable = |name: &str| (name == "A").then(|| "1".to_owned());
        for (text, in_stack, in_compose) in [
            ("$A${B:-2}$$", Some("12$"), "12$"),
            ("${B:-$A}", Some("$A"), "1"),
            ("${A:-${B}}", Some("1}"), "1"),
            ("$B", None, ""),
            ("${A:+x}", None, "x"),
            ("5$", None, "5$"),
        ] {
            let filled = |dialect| Some(fill_as(dialect, text, &variable).ok()?.text);
            assert_eq!(filled(Dialect::Stack).as_deref(), in_stack, "{text}");
            assert_eq!(filled(Dialect::Compose).unwrap(), in_compose, "{text}");
        }
    }
}
