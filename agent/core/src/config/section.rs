//! The macro `section!`, which generates the struct, the parser and the JSON Schema of a configuration section from one
//! declaration.

use serde_json::json;

use super::diagnostics::Diagnostics;
use super::error::{ConfigErrors, Problem};
use super::field::Field;
use super::yaml::{self, Value};
use super::yaml_errors::NO_DOCUMENT;

/// A map with known keys.
pub(super) trait Section: Sized {
    const KEYS: &'static [&'static str];

    /// Parses the section. An invalid or missing required key is reported in `errors`, and gets its default value.
    fn read(map: &Field<'_>, errors: &mut Diagnostics) -> Self;

    fn schema() -> serde_json::Value;
}

/// Declares a section. Each key is a field of the struct. The field's doc comment becomes the description in the JSON
/// Schema, and `= …` is the [`Key`] that defines its default and its valid values.
macro_rules! section {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $Section:ident {
            $($(#[doc = $description:literal])+ $of_key:vis $key:ident: $Type:ty = $value:expr,)+
        }
    ) => {
        $(#[$attribute])*
        $visibility struct $Section {
            $($(#[doc = $description])+ $of_key $key: $Type,)+
        }

        impl $crate::config::section::Section for $Section {
            const KEYS: &'static [&'static str] = &[$(stringify!($key)),+];

            fn read(
                map: &$crate::config::field::Field<'_>,
                errors: &mut $crate::config::diagnostics::Diagnostics,
            ) -> Self {
                map.entries(Some(Self::KEYS), errors);
                Self { $($key: $value.read_from(map, stringify!($key), errors),)+ }
            }

            fn schema() -> serde_json::Value {
                let mut schema = $crate::config::section::empty_schema();
                $(
                    let key: $crate::config::key::Key<$Type> = $value;
                    key.add_to(&mut schema, stringify!($key), concat!($($description),+));
                )+
                schema
            }
        }
    };
}
pub(super) use section;

pub(super) fn empty_schema() -> serde_json::Value {
    json!({ "type": ["object", "null"], "additionalProperties": false, "properties": {} })
}

/// Returns the JSON Schema (draft 2020-12) of a file. The schema accepts everything that the parser accepts, but is
/// less strict. For example, only the parser checks that `timing.lease` is shorter than `timing.grace`.
pub(super) fn file_schema<S: Section>(title: &str, description: &str) -> serde_json::Value {
    let mut schema = S::schema();
    schema["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
    schema["title"] = json!(title);
    schema["description"] = json!(description);
    schema
}

/// Parses a file and reports all of its errors at once. `check` validates combinations of keys. `file_name` appears in
/// the errors.
pub(super) fn parse_file<S: Section>(
    file_name: &str,
    text: &str,
    check: impl FnOnce(&mut S, &Field<'_>, &mut Diagnostics),
) -> Result<S, ConfigErrors> {
    parse_file_with(file_name, text, yaml::read, check)
}

/// Like [`parse_file`], with another YAML reader.
pub(super) fn parse_file_with<S: Section>(
    file_name: &str,
    text: &str,
    read: yaml::Reader,
    check: impl FnOnce(&mut S, &Field<'_>, &mut Diagnostics),
) -> Result<S, ConfigErrors> {
    let root =
        read(text).map_err(|(place, problem)| ConfigErrors::of_file(file_name, place, problem))?;
    let mut errors = Diagnostics::default();
    let map = Field::root(&root);
    if !matches!(root.value, Value::Map(_)) {
        errors.add(root.number, "", no_map(&map));
        return Err(errors.finish(file_name, text, &root));
    }
    let mut section = S::read(&map, &mut errors);
    check(&mut section, &map, &mut errors);
    if errors.is_empty() {
        Ok(section)
    } else {
        Err(errors.finish(file_name, text, &root))
    }
}

fn no_map(root: &Field<'_>) -> Problem {
    if root.is_null() {
        Problem::Syntax(NO_DOCUMENT)
    } else {
        let expected = "lines of \"key: value\", with a space after the ':'";
        Problem::wrong(root.kind(), expected)
    }
}
