//! [`Key`] defines the valid values of a configuration key, for the parser, its error messages and the JSON Schema.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};

use super::diagnostics::Diagnostics;
use super::error::Problem;
use super::field::Field;
use super::secret::{Secret, SecretSource};
use super::section::Section;
use super::unknown_key::one_of;
use super::yaml::{self, Node};
use crate::model::{Name, duration};

/// Parses a value. Returns `None` if the value is invalid.
type Read<T> = Box<dyn Fn(&Field<'_>, &mut Diagnostics) -> Option<T>>;

pub(super) struct Key<T> {
    read: Read<T>,
    expected: String,
    pub(super) schema: Value,
    is_required: bool,
    /// The default value. It also replaces an invalid or missing required value, so that the rest of the file can be
    /// checked.
    default: T,
    is_secret: bool,
}

impl<T: 'static> Key<T> {
    /// Creates a required key.
    pub(super) fn new(
        expected: impl Into<String>,
        schema: Value,
        placeholder: T,
        read: impl Fn(&Field<'_>) -> Option<T> + 'static,
    ) -> Self {
        Self {
            read: Box::new(move |field, _| read(field)),
            expected: expected.into(),
            schema,
            is_required: true,
            default: placeholder,
            is_secret: false,
        }
    }

    /// Replaces the reader with one that may report its own errors.
    pub(super) fn reporting(
        self,
        read: impl Fn(&Field<'_>, &mut Diagnostics) -> Option<T> + 'static,
    ) -> Self {
        let read = Box::new(read);
        Self { read, ..self }
    }

    pub(super) fn expected(self, expected: impl Into<String>) -> Self {
        let expected = expected.into();
        Self { expected, ..self }
    }

    /// Marks the value as secret: errors name its type, and do not quote it.
    pub(super) fn secret(self) -> Self {
        let is_secret = true;
        Self { is_secret, ..self }
    }

    /// Adds a rule to the JSON Schema.
    pub(super) fn rule(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.schema[name] = value.into();
        self
    }

    /// Adds to the description in the JSON Schema.
    pub(super) fn note(self, note: impl Into<String>) -> Self {
        self.rule("description", note.into())
    }

    /// Makes the key optional. Unlike [`Self::default`], this does not add the default to the JSON Schema.
    pub(super) fn or(self, default: T) -> Self {
        Self {
            is_required: false,
            default,
            ..self
        }
    }

    pub(super) fn default(self, default: impl Into<T>) -> Self
    where
        T: Serialize,
    {
        let default = default.into();
        self.rule("default", json!(default)).or(default)
    }

    /// Converts a valid value with `make`. If `make` returns `None`, the value is invalid.
    pub(super) fn and_then<U: 'static>(
        self,
        placeholder: U,
        make: impl Fn(T, &Field<'_>) -> Option<U> + 'static,
    ) -> Key<U> {
        let read = self.read;
        Key {
            read: Box::new(move |field, errors| make(read(field, errors)?, field)),
            expected: self.expected,
            schema: self.schema,
            is_required: self.is_required,
            default: placeholder,
            is_secret: self.is_secret,
        }
    }

    pub(super) fn optional(self) -> Key<Option<T>> {
        self.and_then(None, |value, _| Some(Some(value))).or(None)
    }

    /// Adds a check of several keys in a section.
    pub(super) fn check(self, check: fn(&T, &Field<'_>, &mut Diagnostics)) -> Self {
        let read = self.read;
        let read = move |field: &Field<'_>, errors: &mut Diagnostics| {
            let value = read(field, errors)?;
            check(&value, field, errors);
            Some(value)
        };
        Self {
            read: Box::new(read),
            ..self
        }
    }

    /// Parses the value. Reports an invalid value, unless the reader has already reported an error for it.
    pub(super) fn read(&self, field: &Field<'_>, errors: &mut Diagnostics) -> Option<T> {
        let value = (self.read)(field, errors);
        if value.is_none() && !errors.has(&field.path) {
            let found = if self.is_secret {
                field.kind().to_owned()
            } else {
                field.found()
            };
            let expected = match self.advice(field) {
                Some(advice) => format!("{}: {advice}", self.expected),
                None => self.expected.clone(),
            };
            let problem = Problem::wrong(found, expected);
            errors.add(field.place(), &field.path, problem);
        }
        value
    }

    /// Returns advice if adding or removing quotes would make the value valid. For example, YAML reads the machine name
    /// 12 as a number.
    fn advice(&self, field: &Field<'_>) -> Option<&'static str> {
        let (other, advice) = field.quoted_otherwise()?;
        let read = (self.read)(&field.with(&other), &mut Diagnostics::default());
        read.is_some().then_some(advice)
    }

    /// Parses a list, and reports each invalid item. Returns `None` if the value is not a list.
    pub(super) fn read_items(&self, field: &Field<'_>, errors: &mut Diagnostics) -> Option<Vec<T>> {
        let items = field.items()?;
        let read = items.iter().filter_map(|item| self.read(item, errors));
        Some(read.collect())
    }

    pub(super) fn read_from(self, map: &Field<'_>, name: &str, errors: &mut Diagnostics) -> T {
        let value = match map.get(name) {
            Some(field) => self.read(&field, errors),
            None => {
                if self.is_required {
                    map.wrong_key(name, self.expected, errors);
                }
                None
            }
        };
        value.unwrap_or(self.default)
    }

    /// Adds the key to its section's JSON Schema.
    pub(super) fn add_to(self, section: &mut Value, name: &str, description: &str) {
        let mut schema = self.schema;
        let note = schema["description"]
            .as_str()
            .map(|note| format!(" {note}"));
        schema["description"] =
            format!("{}{}", description.trim(), note.unwrap_or_default()).into();
        section["properties"][name] = schema;
        if self.is_required {
            section["type"] = "object".into();
            match &mut section["required"] {
                Value::Array(names) => names.push(name.into()),
                none => *none = json!([name]),
            }
        }
    }
}

pub(super) fn flag() -> Key<bool> {
    let schema = json!({ "type": "boolean" });
    Key::new("true or false", schema, false, |field| field.flag())
}

pub(super) fn text() -> Key<String> {
    let schema = json!({ "type": "string", "minLength": 1 });
    Key::new("a non-empty string", schema, String::new(), |field| {
        let text = field.text()?;
        (!text.trim().is_empty()).then(|| text.to_owned())
    })
}

pub(super) fn number<T>(from: T, to: T) -> Key<T>
where
    T: TryFrom<i128> + PartialOrd + Copy + Display + Serialize + 'static,
{
    let schema = json!({ "type": "integer", "minimum": from, "maximum": to });
    let expected = format!("a whole number from {from} to {to}");
    Key::new(expected, schema, from, move |field| {
        field.whole().filter(|number| (from..=to).contains(number))
    })
}

pub(super) fn port(default: u16) -> Key<u16> {
    number(1, u16::MAX)
        .expected("a port (1 to 65535)")
        .default(default)
}

/// A key whose value must be one of `choices`.
pub(super) fn choice<T: Serialize + Copy + 'static, const N: usize>(choices: [T; N]) -> Key<T> {
    let words = choices.map(|choice| json!(choice));
    let names: Vec<&str> = words.iter().filter_map(Value::as_str).collect();
    let schema = json!({ "enum": names });
    Key::new(one_of(&names), schema, choices[0], move |field| {
        let text = field.text()?;
        let at = words.iter().position(|word| *word == text)?;
        choices.get(at).copied()
    })
}

/// A duration in Go's syntax, such as "1h30m". The limits `from` and `to` are inclusive.
pub(super) fn duration(default: Duration, from: Duration, to: Duration) -> Key<Duration> {
    let low = duration::format(from);
    let high = duration::format(to);
    let schema = json!({
        "type": "string",
        "pattern": "^\\+?(([0-9]+(\\.[0-9]*)?|\\.[0-9]+)(ns|us|µs|μs|ms|s|m|h))+$",
        "default": duration::format(default)
    });
    let expected = format!("a duration from {low} to {high}, like \"2s\" or \"1h30m\"");
    let read = move |field: &Field<'_>| {
        let span = duration::parse(field.text()?).ok()?;
        (from..=to).contains(&span).then_some(span)
    };
    Key::new(expected, schema, default, read)
        .note(format!("From {low} to {high}."))
        .or(default)
}

pub(super) fn name() -> Key<Name> {
    let expected =
        "a name of 1 to 63 characters (a-z, 0-9 and '-'), not starting or ending with '-'";
    let pattern = "^[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?$";
    let schema = json!({ "type": "string", "pattern": pattern });
    Key::new(expected, schema, Name::placeholder(), |field| {
        Name::new(field.text()?).ok()
    })
}

pub(super) fn absolute_path() -> Key<PathBuf> {
    let schema = json!({ "type": "string", "pattern": "^/" });
    Key::new("an absolute path", schema, PathBuf::new(), |field| {
        let path = Path::new(field.text()?);
        path.is_absolute().then(|| path.to_owned())
    })
}

/// A key that contains a secret or names its source. `read` must parse the forms that `expected` describes.
pub(super) fn secret(expected: &str, read: fn(&str) -> Option<SecretSource>) -> Key<SecretSource> {
    let placeholder = SecretSource::Literal(Secret::new(""));
    let key = Key::new(expected, text().schema, placeholder, move |field| {
        read(field.text()?)
    });
    key.secret()
}

/// A list of `item`. A missing key or a null value is an empty list.
pub(super) fn list<T: 'static>(item: Key<T>) -> Key<Vec<T>> {
    let schema = json!({ "type": ["array", "null"], "items": item.schema.clone(), "default": [] });
    let key = Key::new("a list", schema, Vec::new(), |_| None).or(Vec::new());
    key.reporting(move |field, errors| {
        if field.is_null() {
            Some(Vec::new())
        } else {
            item.read_items(field, errors)
        }
    })
}

/// A nested section. If the section is missing, all of its keys get their defaults.
pub(super) fn section<S: Section + 'static>() -> Key<S> {
    let key = Key::new("a map", S::schema(), section_defaults(), |_| None);
    let key = key.reporting(|field, errors| Some(S::read(field, errors)));
    key.or(section_defaults())
}

pub(super) fn section_defaults<S: Section>() -> S {
    let nothing = Node {
        number: 0,
        value: yaml::Value::Null,
    };
    S::read(&Field::root(&nothing), &mut Diagnostics::default())
}
