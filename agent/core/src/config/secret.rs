//! Secrets, and the places from which a configuration can take them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A text that `Display` and `Debug` do not print. It is serialized in full.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text. Do not print it.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl<T: Into<String>> From<T> for Secret {
    fn from(text: T) -> Self {
        Self::new(text)
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[secret]")
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretSource {
    /// In the configuration itself.
    Literal(Secret),
    /// `file:/path`: the content of a file, without white space around it.
    File(String),
    /// `${NAME}`: a variable of the agent's environment.
    Environment(String),
    /// `ssm:NAME`, `secretsmanager:NAME` or `guestinfo:KEY`. Only the join token can have such a source. The agent
    /// fetches the token at startup.
    Remote(SecretStore, String),
}

/// A place outside this host that stores secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretStore {
    /// AWS Systems Manager's Parameter Store.
    Ssm,
    /// AWS Secrets Manager.
    SecretsManager,
    /// The VM's own `guestinfo.KEY`, which is wiped after it was read.
    Guestinfo,
}

const STORES: [(&str, SecretStore); 3] = [
    ("ssm", SecretStore::Ssm),
    ("secretsmanager", SecretStore::SecretsManager),
    ("guestinfo", SecretStore::Guestinfo),
];

/// Prints the source as it is written in the file, but hides a literal secret.
impl fmt::Display for SecretSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Literal(secret) => secret.fmt(f),
            Self::File(path) => write!(f, "file:{path}"),
            Self::Environment(name) => write!(f, "${{{name}}}"),
            Self::Remote(store, name) => {
                let prefix = STORES.iter().find(|(_, candidate)| candidate == store);
                write!(f, "{}:{name}", prefix.map_or("", |(prefix, _)| prefix))
            }
        }
    }
}

impl Serialize for SecretSource {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    #[error("cannot read the secret: the environment variable {0} is not set")]
    NotSet(String),
    #[error("cannot read the secret from {path}: {reason}")]
    Unreadable { path: String, reason: String },
    #[error("{0} can only be used as the source of the join token")]
    Remote(String),
    #[error("the secret in {0} is empty")]
    Empty(String),
}

impl SecretSource {
    /// Parses the value of `token`, which may also name a remote store. Returns `None` if the value is invalid.
    pub(super) fn read_token(text: &str) -> Option<Self> {
        let remote = STORES.iter().find_map(|(prefix, store)| {
            let name = text.strip_prefix(prefix)?.strip_prefix(':')?;
            Some((*store, name))
        });
        let Some((store, name)) = remote else {
            return Self::read(text);
        };
        let is_valid = match store {
            // The name is passed to a command as an argument.
            SecretStore::Guestinfo => |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b),
            // Names and ARNs (ssm: `a-zA-Z0-9_.-/`, secretsmanager: `/_+=.@-`).
            SecretStore::Ssm | SecretStore::SecretsManager => {
                |b: u8| b.is_ascii_alphanumeric() || b"/_+=.@:-".contains(&b)
            }
        };
        let fits = (1..=2048).contains(&name.len()) && name.bytes().all(is_valid);
        fits.then(|| Self::Remote(store, name.to_owned()))
    }

    /// Parses a literal secret, `file:/path` or `${NAME}`. Returns `None` if the text has none of these forms.
    pub fn read(text: &str) -> Option<Self> {
        if let Some(path) = text.strip_prefix("file:") {
            return path.starts_with('/').then(|| Self::File(path.to_owned()));
        }
        if let Some(rest) = text.strip_prefix("${") {
            let name = rest.strip_suffix('}')?;
            let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
                && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
            return is_valid.then(|| Self::Environment(name.to_owned()));
        }
        let is_valid = !text.is_empty() && text.bytes().all(|b| b.is_ascii_graphic());
        (is_valid && !text.contains("${")).then(|| Self::Literal(Secret::new(text)))
    }

    /// Returns the secret's value. The callbacks `environment` and `file` read a variable and a file.
    pub fn resolve(
        &self,
        environment: impl Fn(&str) -> Option<String>,
        file: impl Fn(&str) -> Result<String, String>,
    ) -> Result<Secret, SecretError> {
        let (text, place) = match self {
            Self::Literal(secret) => return Ok(secret.clone()),
            Self::Remote(..) => return Err(SecretError::Remote(self.to_string())),
            Self::File(path) => {
                let text = file(path).map_err(|reason| SecretError::Unreadable {
                    path: path.clone(),
                    reason,
                })?;
                (text, path)
            }
            Self::Environment(name) => {
                let text = environment(name).ok_or_else(|| SecretError::NotSet(name.clone()))?;
                (text, name)
            }
        };
        match text.trim() {
            "" => Err(SecretError::Empty(place.clone())),
            text => Ok(Secret::new(text)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_stored_as_its_text_and_never_printed() {
        let secret: Secret = serde_json::from_str(r#""s3cret""#).unwrap();
        assert_eq!(serde_json::to_string(&secret).unwrap(), r#""s3cret""#);
        assert_eq!(format!("{secret} {secret:?}"), "[secret] [secret]");
    }

    #[test]
    fn each_form_finds_its_secret() {
        let resolve = |text: &str| {
            let source = SecretSource::read(text).unwrap();
            source.resolve(
                |name| (name == "TOKEN").then(|| "from-env".to_owned()),
                |path| match path {
                    "/run/token" => Ok("from-file\n".to_owned()),
                    "/run/empty" => Ok("\n".to_owned()),
                    _ => Err("No such file".to_owned()),
                },
            )
        };
        let found = |text| resolve(text).unwrap().expose().to_owned();
        assert_eq!(found("plain"), "plain");
        assert_eq!(found("${TOKEN}"), "from-env");
        assert_eq!(found("file:/run/token"), "from-file");
        let error = |text| resolve(text).unwrap_err().to_string();
        assert!(error("${OTHER}").contains("variable OTHER is not set"));
        assert!(error("file:/x").contains("/x: No such file"));
        assert!(error("file:/run/empty").contains("is empty"));
        assert_eq!(
            format!("{:?}", SecretSource::read("s3cret")),
            "Some(Literal([secret]))"
        );
    }

    #[test]
    fn remote_secrets_are_read_for_the_token_only() {
        let arn = "secretsmanager:arn:aws:secretsmanager:eu-west-1:123456789012:secret:a-b1";
        for text in [
            "ssm:/swarmer/token",
            "ssm:token",
            arn,
            "guestinfo:swarmer.token",
        ] {
            let source = SecretSource::read_token(text).unwrap();
            assert!(matches!(source, SecretSource::Remote(..)), "{text}");
            assert_eq!(source.to_string(), text);
            let none = source.resolve(|_| None, |_| Err(String::new()));
            assert_eq!(none, Err(SecretError::Remote(text.to_owned())));
        }
        for bad in [
            "ssm:",
            "ssm:a b",
            "guestinfo:a/b",
            "guestinfo:",
            "secretsmanager:a'",
        ] {
            assert_eq!(SecretSource::read_token(bad), None, "{bad}");
        }
        let literal = SecretSource::read_token("s3cret").unwrap();
        assert_eq!(literal.to_string(), "[secret]");
    }

    #[test]
    fn incomplete_forms_are_refused() {
        for bad in [
            "",
            "file:relative",
            "${",
            "${}",
            "${1A}",
            "${A B}",
            "x${A}",
            "a b",
            "a\tb",
        ] {
            assert_eq!(SecretSource::read(bad), None, "{bad:?}");
        }
    }
}
