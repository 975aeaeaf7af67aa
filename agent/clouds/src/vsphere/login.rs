//! User and password for vCenter, read for each login, so that a changed password needs no restart.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::KIND;
use crate::{ProviderError, guestinfo};
use swarmer_core::config::{Secret, SecretSource};
use swarmer_runtime::disk::read_secret;
use swarmer_runtime::task::clock;

/// Refused credentials are not tried again for this long: by default vCenter locks an account after
/// five failures in three minutes, and every node of a cluster logs in.
const LOCKOUT: Duration = Duration::from_secs(300);

pub(super) struct Login {
    user: Origin,
    password: Origin,
    refused: Mutex<Option<Refused>>,
}

enum Origin {
    Source(SecretSource),
    Guestinfo(String),
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Credentials {
    pub(super) user: Secret,
    pub(super) password: Secret,
}

struct Refused {
    credentials: Credentials,
    at: Instant,
    error: ProviderError,
}

impl Login {
    /// From the arguments, or from `VSPHERE_USER` and `VSPHERE_PASSWORD`, as in go-discover.
    pub(super) fn new(args: &BTreeMap<String, String>) -> Result<Self, ProviderError> {
        Ok(Self {
            user: origin(args, "user", "VSPHERE_USER")?,
            password: origin(args, "password", "VSPHERE_PASSWORD")?,
            refused: Mutex::new(None),
        })
    }

    /// The present credentials; the last error if they were refused a moment ago.
    pub(super) async fn credentials(
        &self,
        call: &'static str,
    ) -> Result<Credentials, ProviderError> {
        let credentials = Credentials {
            user: self.user.get(call, "user").await?,
            password: self.password.get(call, "password").await?,
        };
        let refused = self.refused.lock();
        match &*refused {
            Some(last) if last.credentials == credentials && last.at.elapsed() < LOCKOUT => {
                Err(last.error.clone())
            }
            _ => Ok(credentials),
        }
    }

    pub(super) fn remember_refusal(
        &self,
        credentials: Credentials,
        error: ProviderError,
    ) -> ProviderError {
        let refused = Refused {
            credentials,
            at: clock::now(),
            error: error.clone(),
        };
        *self.refused.lock() = Some(refused);
        error
    }
}

fn origin(
    args: &BTreeMap<String, String>,
    key: &'static str,
    variable: &str,
) -> Result<Origin, ProviderError> {
    let Some(text) = args.get(key) else {
        return Ok(Origin::Source(SecretSource::Environment(
            variable.to_owned(),
        )));
    };
    if let Some(name) = text.strip_prefix("guestinfo:")
        && is_key(name)
    {
        return Ok(Origin::Guestinfo(name.to_owned()));
    }
    let source = SecretSource::read(text);
    let source = source.filter(|_| !text.starts_with("guestinfo:"));
    source.map(Origin::Source).ok_or_else(|| {
        let expected = format!("the value itself, file:/path, ${{{variable}}} or guestinfo:KEY");
        ProviderError::argument(KIND, key, expected)
    })
}

/// Whether it is safe as a part of `vmware-rpctool`'s argument.
fn is_key(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    !text.is_empty() && text.len() <= 128 && text.bytes().all(is_allowed)
}

impl Origin {
    async fn get(&self, call: &'static str, what: &str) -> Result<Secret, ProviderError> {
        let found = match self {
            Self::Guestinfo(key) => match guestinfo::get(key).await {
                Ok(Some(secret)) => Ok(secret),
                Ok(None) => Err(format!("guestinfo.{key}: No value found")),
                Err(error) => Err(error.to_string()),
            },
            Self::Source(source) => read_secret(source).map_err(|error| error.to_string()),
        };
        found.map_err(|why| ProviderError::Credentials {
            call,
            tried: format!("{what}: {why}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(user: &str, password: &str) -> Result<Login, ProviderError> {
        let args = [("user", user), ("password", password)];
        Login::new(&args.map(|(k, v)| (k.to_owned(), v.to_owned())).into())
    }

    #[tokio::test]
    async fn a_refused_password_is_not_sent_again_until_it_changes() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("password");
        std::fs::write(&file, "first\n").unwrap();
        let login = login("swarmer", &format!("file:{}", file.display())).unwrap();
        let credentials = login.credentials("log in").await.unwrap();
        assert_eq!(credentials.password.expose(), "first");
        let error = login.remember_refusal(
            credentials,
            ProviderError::Refused {
                call: "log in",
                message: "no".into(),
                hint: None,
            },
        );
        assert_eq!(login.credentials("log in").await.err(), Some(error));
        std::fs::write(&file, "second\n").unwrap();
        assert!(login.credentials("log in").await.is_ok());
    }

    #[tokio::test]
    async fn errors_name_missing_secrets_and_quote_none() {
        let missing = login("u", "file:/no/such/file").unwrap();
        let error = missing
            .credentials("log in")
            .await
            .err()
            .unwrap()
            .to_string();
        assert!(
            error.starts_with("log in: no credentials: password: "),
            "{error}"
        );
        assert!(error.contains("/no/such/file"), "{error}");
        for bad in ["${S3CRET", "file:s3cret", "guestinfo:s3 cret", "guestinfo:"] {
            let error = login("u", bad).err().unwrap().to_string();
            assert!(error.contains("guestinfo:KEY"), "{error}");
            assert!(!error.to_lowercase().contains("s3"), "{error}");
        }
    }
}
