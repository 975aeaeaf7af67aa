//! Tags with fields of `docker inspect` in them: `rack-{{.Config.Hostname}}`.

use std::fmt;

/// A tag template, as in registrator's `-tags`. It supports the field paths of Go templates, but not their functions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Template(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    Text(String),
    /// The path to a field.
    Field(Vec<String>),
}

impl Template {
    /// Parses a template. Returns `None` if the text is empty, or if braces contain anything but a field path.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once("{{") {
            let (field, after) = after.split_once("}}")?;
            if !before.is_empty() {
                parts.push(Part::Text(before.to_owned()));
            }
            let names = field.trim().strip_prefix('.')?.split('.');
            let names: Vec<String> = names.map(str::to_owned).collect();
            if !names.iter().all(|name| is_field(name)) {
                return None;
            }
            parts.push(Part::Field(names));
            rest = after;
        }
        if !rest.is_empty() {
            parts.push(Part::Text(rest.to_owned()));
        }
        (!parts.is_empty()).then_some(Self(parts))
    }

    pub fn parts(&self) -> &[Part] {
        &self.0
    }
}

fn is_field(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    !name.is_empty() && name.bytes().all(is_allowed)
}

impl fmt::Display for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| match part {
            Part::Text(text) => f.write_str(text),
            Part::Field(names) => write!(f, "{{{{.{}}}}}", names.join(".")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_fields_are_read_and_functions_are_refused() {
        for good in ["plain", "{{.Name}}", "rack-{{.Config.Hostname}}-x", "a } b"] {
            let read = Template::parse(good).unwrap();
            assert_eq!(read.to_string(), good);
        }
        let spaced = Template::parse("{{ .Name }}").unwrap();
        assert_eq!(spaced.parts(), [Part::Field(vec!["Name".to_owned()])]);
        let bad = [
            "",
            "{{",
            "{{}}",
            "{{.}}",
            "{{Name}}",
            "{{.A..B}}",
            "{{toUpper .Name}}",
            "{{index .Config.Labels \"a\"}}",
        ];
        for text in bad {
            assert_eq!(Template::parse(text), None, "{text}");
        }
    }
}
