//! Fills in variables by Compose's rules. Unlike in `docker stack deploy`, an unset variable becomes empty, defaults
//! can be nested, `${NAME:+text}` exists, and a dollar sign that starts no variable stays.

use swarmer_core::config::error::Problem;

use super::super::budget::Budget;
use super::super::variables::name_length;

pub(super) type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

const EXPECTED: &str = "$NAME, ${NAME}, ${NAME:-default}, ${NAME:+text} or ${NAME:?message}; write $$ for a literal dollar sign";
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

pub(super) fn fill(text: &str, variable: Lookup<'_>) -> Result<Filled, Problem> {
    let mut filled = Filled::default();
    filled.append(text, variable, 0)?;
    Ok(filled)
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

impl Filled {
    fn append(&mut self, text: &str, variable: Lookup<'_>, depth: usize) -> Result<(), Problem> {
        if depth > MAX_DEPTH {
            return Err(Problem::TooMuch(
                "defaults are nested deeper than 16 levels",
            ));
        }
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            self.text.push_str(before);
            rest = if let Some(after) = after.strip_prefix('{') {
                let (inner, after) = split_at_closing_brace(after).ok_or_else(invalid)?;
                let (name, operation) = inner.split_at(name_length(inner));
                self.append_variable(name, operation, variable, depth)?;
                after
            } else if let (name, after) = after.split_at(name_length(after))
                && !name.is_empty()
            {
                self.append_variable(name, "", variable, depth)?;
                after
            } else {
                self.text.push('$');
                after.strip_prefix('$').unwrap_or(after)
            };
            if self.text.len() > MAX_BYTES {
                return Err(Problem::TooMuch(
                    "a value has more than 1 MiB once its variables are filled in",
                ));
            }
        }
        self.text.push_str(rest);
        Ok(())
    }

    /// `operation` is what follows the name inside the braces, such as `:-default`.
    fn append_variable(
        &mut self,
        name: &str,
        operation: &str,
        variable: Lookup<'_>,
        depth: usize,
    ) -> Result<(), Problem> {
        if name.is_empty() || operation == ":" {
            return Err(invalid());
        }
        let (value, operation) = match operation.strip_prefix(':') {
            Some(rest) => (variable(name).filter(|value| !value.is_empty()), rest),
            None => (variable(name), operation),
        };
        let mut characters = operation.chars();
        match (characters.next(), value) {
            (None | Some('-' | '?'), Some(value)) => {
                self.has_value |= !value.is_empty();
                self.text.push_str(&value);
            }
            (None, None) => self.unset.push(name.to_owned()),
            (Some('-'), None) | (Some('+'), Some(_)) => {
                self.append(characters.as_str(), variable, depth + 1)?;
            }
            (Some('+'), None) => {}
            (Some('?'), None) => {
                let name = name.to_owned();
                let why = characters.as_str().to_owned();
                return Err(Problem::Variable { name, why });
            }
            _ => return Err(invalid()),
        }
        Ok(())
    }
}

/// The text is not quoted, because a stray dollar sign is often part of a password.
fn invalid() -> Problem {
    Problem::wrong("an invalid variable after `${`", EXPECTED)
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
