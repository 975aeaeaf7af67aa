//! Collects errors while a file is read, and keeps secrets out of them.

use super::error::{ConfigError, ConfigErrors, Place, Problem};
use super::field::Field;
use super::yaml::{self, Node, Value};

/// The maximum number of errors to report. Finding the line of each error costs one more pass over the file.
const MAX_ERRORS: usize = 20;
/// With this many errors, further wrong values are ignored, because each is compared with all earlier errors.
const MAX_COMPARED: usize = 1000;

/// A list of problems, each with the number of its YAML node and the path of its key.
type Found = Vec<(u32, String, Problem)>;

#[derive(Default)]
pub struct Diagnostics {
    errors: Found,
    /// Problems that do not make the file invalid, such as settings that are ignored.
    notes: Found,
}

impl Diagnostics {
    pub fn add(&mut self, at: u32, path: impl Into<String>, problem: Problem) {
        self.errors.push((at, path.into(), problem));
    }

    pub fn note(&mut self, at: u32, path: impl Into<String>, problem: Problem) {
        self.notes.push((at, path.into(), problem));
    }

    pub fn take_notes(&mut self) -> Self {
        Self {
            errors: std::mem::take(&mut self.notes),
            notes: Found::new(),
        }
    }

    /// Reports a wrong value, unless the field already has an error. In that case a check across several keys has seen
    /// the field's default, not the value in the file.
    pub fn wrong(&mut self, field: &Field<'_>, expected: impl Into<String>) {
        if self.errors.len() < MAX_COMPARED && !self.has(&field.path) {
            let problem = Problem::wrong(field.found(), expected);
            self.add(field.place(), &field.path, problem);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.errors.is_empty()
    }

    /// Whether there is an error at this key or below it.
    pub fn has(&self, path: &str) -> bool {
        let rest_of = |other: &str| other.strip_prefix(path).map(|rest| rest.chars().next());
        let mut paths = self.errors.iter().map(|(_, other, _)| rest_of(other));
        paths.any(|rest| matches!(rest, Some(None | Some('.' | '['))))
    }

    /// The errors in the file's order, with line numbers and without secrets.
    pub fn finish(self, file: &str, text: &str, root: &Node) -> ConfigErrors {
        let mut secrets = Vec::new();
        collect_secrets(root, false, &mut secrets);
        self.locate(file, text, &secrets)
    }

    /// Like [`Self::finish`], but hides only the given `secrets`.
    pub fn locate(self, file: &str, text: &str, secrets: &[&str]) -> ConfigErrors {
        self.locate_with(&|at| (file.to_owned(), yaml::locate(text, at)), secrets)
    }

    /// Returns the errors of a tree that comes from several files. `find` returns a node's file and place.
    pub fn locate_with(
        mut self,
        find: &dyn Fn(u32) -> (String, Option<Place>),
        secrets: &[&str],
    ) -> ConfigErrors {
        self.errors.sort_by_key(|(at, ..)| *at);
        self.errors.truncate(MAX_ERRORS);
        let errors = self
            .errors
            .into_iter()
            .map(|(at, key, problem)| (find(at), key, problem))
            .map(|((file, place), key, problem)| ConfigError {
                file,
                place,
                key: if is_clean(&key, secrets) {
                    key
                } else {
                    "…".to_owned()
                },
                problem: without_secrets(problem, secrets),
            });
        ConfigErrors(errors.collect())
    }
}

/// Collects the strings under keys whose names suggest a secret. Errors never quote the values of such keys, but the
/// same string may appear under another key by mistake.
fn collect_secrets<'t>(node: &'t Node, secret: bool, secrets: &mut Vec<&'t str>) {
    match &node.value {
        Value::Text(text) if secret && text.len() >= 4 => secrets.push(text),
        Value::List(items) => {
            for item in items {
                collect_secrets(item, secret, secrets);
            }
        }
        Value::Map(entries) => {
            for (key, value) in entries {
                let name = match &key.value {
                    Value::Text(name) => name.to_ascii_lowercase(),
                    _ => String::new(),
                };
                let secret = secret
                    || ["tok", "secret", "passw", "key", "cred"]
                        .iter()
                        .any(|word| name.contains(word));
                collect_secrets(value, secret, secrets);
            }
        }
        _ => {}
    }
}

fn is_clean(text: &str, secrets: &[&str]) -> bool {
    !secrets.iter().any(|secret| text.contains(secret))
}

fn without_secrets(problem: Problem, secrets: &[&str]) -> Problem {
    match problem {
        Problem::Wrong { found, expected } if !is_clean(&found, secrets) => Problem::wrong(
            "a value that is used as a secret elsewhere in this file",
            expected,
        ),
        Problem::UnknownKey { found, hint } => Problem::UnknownKey {
            found: found.filter(|key| is_clean(key, secrets)),
            hint,
        },
        other => other,
    }
}
