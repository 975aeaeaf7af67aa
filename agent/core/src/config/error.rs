//! Errors in a configuration file. They never contain a secret: see `Diagnostics`.

use std::fmt;

/// A place in the file, counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    pub line: usize,
    /// The column, in characters.
    pub column: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError {
    /// The file's name as the caller gave it.
    pub file: String,
    /// `None` if the error concerns the entire file.
    pub place: Option<Place>,
    /// The key's path, such as `listen.rpc` or `join[2]`. Empty if the error concerns the entire file.
    pub key: String,
    pub problem: Problem,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("not valid YAML: {0}")]
    Syntax(&'static str),
    /// The file is larger than any real configuration, or would be once its aliases are expanded.
    #[error("the file exceeds a limit: {0}")]
    TooMuch(&'static str),
    #[error("unknown key{}, {hint}", .found.as_ref().map_or_default(|key| format!(" {key:?}")))]
    UnknownKey {
        /// The unknown key, or `None` if it may be part of a secret.
        found: Option<String>,
        hint: String,
    },
    #[error("duplicate key")]
    Twice,
    #[error("missing, expected {expected}")]
    Missing { expected: String },
    /// A variable in a Compose file.
    #[error("the variable {name} has no value{}{why}", if why.is_empty() { "" } else { ": " })]
    Variable { name: String, why: String },
    #[error("needs the file {name:?}")]
    File { name: String },
    #[error("not supported by Docker Swarm: {instead}")]
    NotInASwarm { instead: &'static str },
    #[error("ignored: {why}")]
    Ignored { why: &'static str },
    /// An entry of `depends_on` in a Compose file cannot work as it is written.
    #[error("{0}")]
    Dependency(String),
    /// The files of a Compose project cannot be found, read, combined or translated.
    #[error("{0}")]
    Project(String),
    /// A file that the value names, or the file itself, cannot be used.
    #[error("{0}")]
    Unusable(String),
    #[error("found {found}, expected {expected}")]
    Wrong { found: String, expected: String },
}

impl Problem {
    pub fn wrong(found: impl Into<String>, expected: impl Into<String>) -> Self {
        Self::Wrong {
            found: found.into(),
            expected: expected.into(),
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        if let Some(place) = self.place {
            write!(f, ":{}", place.line)?;
            // The key identifies the position within the line, so the column is only needed without a key.
            if self.key.is_empty() {
                write!(f, ":{}", place.column)?;
            }
        }
        if !self.key.is_empty() {
            write!(f, ": {}", self.key)?;
        }
        write!(f, ": {}", self.problem)
    }
}

impl std::error::Error for ConfigError {}

/// All errors, in the file's order. `Display` prints one error per line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl ConfigErrors {
    /// One error that concerns no key.
    pub fn of_file(file: impl Into<String>, place: Option<Place>, problem: Problem) -> Self {
        Self(vec![ConfigError {
            file: file.into(),
            place,
            key: String::new(),
            problem,
        }])
    }
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().enumerate().try_for_each(|(at, error)| {
            let separator = if at == 0 { "" } else { "\n" };
            write!(f, "{separator}{error}")
        })
    }
}

impl std::error::Error for ConfigErrors {}
