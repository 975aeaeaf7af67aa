//! AWS credentials: found once, cached, and renewed before they expire.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::sync::Mutex;

use super::environment::AwsEnvironment;
use crate::ProviderError;
use swarmer_core::config::Secret;
use swarmer_runtime::task::clock;

mod container;
mod sources;
#[cfg(test)]
mod tests;
mod web_identity;

/// Renewed this long before they expire; AWS has new ones by then.
const RENEW_BEFORE: Duration = Duration::from_secs(5 * 60);
/// Shorter ones are not redacted: AWS's have 40 characters or more, but a simulator's may be any word.
const MIN_REDACTED: usize = 10;

/// An access key, and for a role its session token.
#[derive(Clone)]
pub(super) struct Credentials {
    access_key_id: String,
    secret_access_key: Secret,
    session_token: Option<Secret>,
    expires: Option<SystemTime>,
}

impl Credentials {
    pub(super) fn new(id: &str, secret: &str, token: Option<&str>) -> Self {
        Self {
            access_key_id: id.to_owned(),
            secret_access_key: Secret::new(secret),
            session_token: token.map(Secret::new),
            expires: None,
        }
    }

    pub(super) fn until(mut self, expires: SystemTime) -> Self {
        self.expires = Some(expires);
        self
    }

    /// From the JSON of the metadata service and of containers. The error contains no secret.
    pub(super) fn parsed(text: &str) -> Result<Self, String> {
        let parsed: BTreeMap<String, Value> = serde_json::from_str(text)
            .map_err(|_| "the response is not a JSON object".to_owned())?;
        let word = |key: &str| parsed.get(key).and_then(Value::as_str);
        if let Some(code) = word("Code").filter(|code| *code != "Success") {
            let message = word("Message").unwrap_or("no reason given");
            return Err(format!("{code}: {message}"));
        }
        let needed = |key: &str| word(key).ok_or_else(|| format!("the response has no {key}"));
        let credentials = Self::new(
            needed("AccessKeyId")?,
            needed("SecretAccessKey")?,
            word("Token"),
        );
        match word("Expiration") {
            Some(text) => Ok(credentials.until(read_time(text)?)),
            None => Ok(credentials),
        }
    }

    pub(super) fn access_key_id(&self) -> &str {
        &self.access_key_id
    }

    pub(super) fn secret_access_key(&self) -> &Secret {
        &self.secret_access_key
    }

    pub(super) fn session_token(&self) -> Option<&Secret> {
        self.session_token.as_ref()
    }

    /// Removes the secrets from a text.
    pub(super) fn redact(&self, text: &str) -> String {
        let token = self.session_token.as_ref().map(Secret::expose);
        let secrets = [Some(self.secret_access_key.expose()), token];
        let secrets = secrets.into_iter().flatten();
        let secrets = secrets.filter(|secret| secret.len() >= MIN_REDACTED);
        secrets.fold(text.to_owned(), |text, secret| {
            text.replace(secret, "[secret]")
        })
    }

    fn is_valid_for(&self, time: Duration) -> bool {
        self.expires
            .is_none_or(|expires| clock::wall() + time < expires)
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[credentials]")
    }
}

/// `2026-01-31T23:59:59Z`.
pub(super) fn read_time(text: &str) -> Result<SystemTime, String> {
    let time = OffsetDateTime::parse(text, &Rfc3339);
    time.map(SystemTime::from)
        .map_err(|_| "the response's Expiration is not a valid time".to_owned())
}

pub(super) struct CredentialsCache {
    given: Option<Credentials>,
    kept: Mutex<Option<Credentials>>,
}

impl CredentialsCache {
    /// `given` are those in the arguments, which go before all others.
    pub(super) fn new(given: Option<Credentials>) -> Self {
        Self {
            given,
            kept: Mutex::default(),
        }
    }

    /// Valid credentials for this call.
    pub(super) async fn take(
        &self,
        call: &'static str,
        region: &str,
        env: &AwsEnvironment,
    ) -> Result<Credentials, ProviderError> {
        if let Some(given) = &self.given {
            return Ok(given.clone());
        }
        let mut kept = self.kept.lock().await;
        if let Some(good) = kept.as_ref().filter(|kept| kept.is_valid_for(RENEW_BEFORE)) {
            return Ok(good.clone());
        }
        match sources::find(call, region, env).await {
            Ok(new) => Ok(kept.insert(new).clone()),
            // The old ones are used until they expire.
            Err(error) => match kept
                .as_ref()
                .filter(|kept| kept.is_valid_for(Duration::ZERO))
            {
                Some(old) => Ok(old.clone()),
                None => Err(error),
            },
        }
    }

    /// The credentials were refused: the next call looks them up again.
    pub(super) async fn forget(&self) {
        *self.kept.lock().await = None;
    }
}
