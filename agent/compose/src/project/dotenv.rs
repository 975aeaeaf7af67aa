//! Reads `.env` and `env_file` by Compose's rules. Single quotes are literal, double quotes have escape sequences,
//! and variables are filled in everywhere but in single quotes. Errors never quote a value.

use swarmer_core::config::error::{ConfigErrors, Place, Problem};
use swarmer_plan::deploys::variables::is_variable_name;

use super::super::budget::Budget;
use super::interpolation::{Lookup, fill_within};

pub(super) use swarmer_plan::spec::environment::Variables;

/// Further warnings about one file are only counted.
const MAX_WARNINGS: usize = 50;

pub(super) struct EnvFile<'a> {
    /// The file as messages name it.
    pub(super) name: &'a str,
    pub(super) text: &'a str,
    /// Pays for the variables that the values use.
    pub(super) budget: &'a Budget,
}

impl EnvFile<'_> {
    /// A file whose lines end with a carriage return alone would otherwise be read as one line.
    fn with_line_feeds(&self) -> String {
        if self.text.contains('\n') {
            self.text.replace("\r\n", "\n")
        } else {
            self.text.replace('\r', "\n")
        }
    }

    /// Adds the file's variables, and returns warnings. In values, `outer` takes precedence over `variables`.
    pub(super) fn read(
        &self,
        outer: Lookup<'_>,
        variables: &mut Variables,
    ) -> Result<Vec<String>, ConfigErrors> {
        self.read_after(&Variables::new(), outer, variables)
    }

    /// Like [`Self::read`]. Values may also use the `earlier` variables.
    pub(super) fn read_after(
        &self,
        earlier: &Variables,
        outer: Lookup<'_>,
        variables: &mut Variables,
    ) -> Result<Vec<String>, ConfigErrors> {
        let text = self.with_line_feeds();
        let mut rest = text.trim_start();
        let mut warnings = Vec::new();
        let mut omitted = 0;
        while !rest.is_empty() {
            let before = &text[..text.len() - rest.len()];
            let line = || 1 + before.matches('\n').count();
            let error = |problem| {
                let place = Place {
                    line: line(),
                    column: 1,
                };
                ConfigErrors::of_file(self.name, Some(place), problem)
            };
            let (statement, after) = statement(rest).map_err(error)?;
            rest = after.trim_start();
            let (name, value) = match statement {
                Statement::Comment => continue,
                Statement::Inherited(name) => {
                    let value = self.budget.meter(|| outer(name));
                    self.budget.check().map_err(error)?;
                    (name, value)
                }
                Statement::Literal(name, value) => (name, Some(value)),
                Statement::Template(name, template) => {
                    let lookup = |name: &str| {
                        outer(name).or_else(|| variables.get(name).or(earlier.get(name)).cloned())
                    };
                    let filled = fill_within(self.budget, &template, &lookup).map_err(error)?;
                    // The unset name is not shown, because it may be the rest of a password.
                    let has_unset = !filled.unset.is_empty();
                    if has_unset && warnings.len() == MAX_WARNINGS {
                        omitted += 1;
                    } else if has_unset {
                        warnings.push(format!(
                            "{}:{}: the value of {name} uses a variable that is not set, so that part of the value is left out. For a literal dollar sign, put the value in single quotes",
                            self.name,
                            line()
                        ));
                    }
                    (name, Some(filled.text))
                }
            };
            variables.extend(value.map(|value| (name.to_owned(), value)));
        }
        if omitted > 0 {
            warnings.push(format!(
                "{}: {omitted} more values use a variable that is not set",
                self.name
            ));
        }
        Ok(warnings)
    }

    /// Adds the variables of a file with `format: raw`, whose values are taken as they are.
    pub(super) fn read_raw(&self, outer: Lookup<'_>, variables: &mut Variables) {
        let text = self.with_line_feeds();
        let lines = text.lines().map(str::trim_start);
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            variables.extend(match line.split_once('=') {
                Some((name, value)) => Some((name.to_owned(), value.to_owned())),
                None => outer(line).map(|value| (line.to_owned(), value)),
            });
        }
    }
}

/// Returns the variables of an env file, and warnings.
pub fn read_env_file(
    name: &str,
    text: &str,
    shell: &dyn Fn(&str) -> Option<String>,
) -> Result<(Variables, Vec<String>), ConfigErrors> {
    let mut variables = Variables::new();
    let budget = &Budget::default();
    let warnings = EnvFile { name, text, budget }.read(shell, &mut variables)?;
    Ok((variables, warnings))
}

/// Returns an env file from which Compose reads exactly these variables.
pub fn write_env_file(variables: &Variables) -> String {
    let escapes = [
        ('\\', r"\\"),
        ('"', r#"\""#),
        ('$', r"\$"),
        ('\n', r"\n"),
        ('\r', r"\r"),
    ];
    let line = |(name, value): (&String, &String)| {
        if value
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "_-+.,:/@=%".contains(c))
        {
            format!("{name}={value}\n")
        } else if !value.contains(['\'', '\\', '\r']) {
            format!("{name}='{value}'\n")
        } else {
            let escaped = escapes
                .iter()
                .fold(value.clone(), |text, (from, to)| text.replace(*from, to));
            format!("{name}=\"{escaped}\"\n")
        }
    };
    variables.iter().map(line).collect()
}

enum Statement<'t> {
    Comment,
    /// A name without a value takes that of the shell.
    Inherited(&'t str),
    Literal(&'t str, String),
    Template(&'t str, String),
}

/// Returns the first statement of the text, and the text after it.
fn statement(text: &str) -> Result<(Statement<'_>, &str), Problem> {
    let first_line = |text| str::split_once(text, '\n').unwrap_or((text, ""));
    if text.starts_with('#') {
        return Ok((Statement::Comment, first_line(text).1));
    }
    let exported = text.strip_prefix("export");
    let exported = exported.filter(|rest| rest.starts_with([' ', '\t']));
    let text = exported.unwrap_or(text);
    let (name, rest) = text.split_at(text.find(['=', ':', '\n']).unwrap_or(text.len()));
    let name = name.trim();
    if !is_variable_name(name) {
        return Err(Problem::wrong("an invalid variable name", "NAME=value"));
    }
    let Some(value) = rest.strip_prefix(['=', ':']) else {
        return Ok((Statement::Inherited(name), rest));
    };
    let value = value.trim_start_matches([' ', '\t']);
    if let Some(inside) = value.strip_prefix('\'') {
        let (value, rest) = quoted(inside, '\'')?;
        return Ok((Statement::Literal(name, value), rest));
    }
    if let Some(inside) = value.strip_prefix('"') {
        let (value, rest) = quoted(inside, '"')?;
        return Ok((Statement::Template(name, value), rest));
    }
    let (line, rest) = first_line(value);
    let value = line.split_once(" #").map_or(line, |(value, _)| value);
    Ok((Statement::Template(name, value.trim_end().to_owned()), rest))
}

/// Reads up to the closing quote, which may be on a later line.
fn quoted(text: &str, quote: char) -> Result<(String, &str), Problem> {
    let mut characters = text.chars();
    let mut value = String::new();
    while let Some(character) = characters.next() {
        if character == quote {
            return Ok((value, characters.as_str()));
        }
        if character != '\\' {
            value.push(character);
            continue;
        }
        match (quote, characters.next()) {
            (_, None) => break,
            (_, Some(next)) if next == quote => value.push(next),
            ('"', Some('n')) => value.push('\n'),
            ('"', Some('r')) => value.push('\r'),
            ('"', Some('t')) => value.push('\t'),
            ('"', Some('a')) => value.push('\x07'),
            ('"', Some('b')) => value.push('\x08'),
            ('"', Some('f')) => value.push('\x0c'),
            ('"', Some('v')) => value.push('\x0b'),
            ('"', Some('\\')) => value.push('\\'),
            ('"', Some('$')) => value.push_str("$$"),
            (_, Some(next)) => value.extend(['\\', next]),
        }
    }
    Err(Problem::wrong("an unclosed quote", "a closing quote"))
}
