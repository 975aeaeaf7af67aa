//! HTTP basic auth (basic authentication, RFC 7617) for services with the label `swarmer.login`.
//! Basic auth passwords are verified against bcrypt hashes, and successful checks are cached.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use parking_lot::Mutex;
use swarmer_core::proxy::site::{Login, Site};
use tokio::sync::Semaphore;

/// A bcrypt check occupies a core for up to a second. The limit keeps password guessing from using all cores.
const MAX_CONCURRENT_CHECKS: usize = 1;
/// How long a request waits for its check.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// The cache is emptied when it reaches this size.
const CACHE_SIZE: usize = 10_000;

pub(crate) struct BasicAuth {
    permits: Arc<Semaphore>,
    /// Fingerprints of verified pairs of bcrypt hash and password.
    known: Mutex<HashSet<[u8; 32]>>,
}

impl BasicAuth {
    pub(crate) fn new() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT_CHECKS)),
            known: Mutex::default(),
        }
    }

    /// Whether the request has a user name and password that the site accepts. `None`: too many other checks are
    /// waiting.
    pub(crate) async fn admits(&self, site: &Site, headers: &HeaderMap) -> Option<bool> {
        if site.logins.is_empty() {
            return Some(true);
        }
        let Some((name, password)) = credentials(headers) else {
            return Some(false);
        };
        for login in site.logins.iter().filter(|login| login.name == name) {
            if Box::pin(self.is_valid(login, &password)).await? {
                return Some(true);
            }
        }
        Some(false)
    }

    async fn is_valid(&self, login: &Login, password: &str) -> Option<bool> {
        let fingerprint = digest(
            &SHA256,
            format!("{}\n{password}", login.hash.expose()).as_bytes(),
        );
        let fingerprint: [u8; 32] = fingerprint.as_ref().try_into().unwrap_or_default();
        let is_cached = || self.known.lock().contains(&fingerprint);
        if is_cached() {
            return Some(true);
        }
        let permit = Arc::clone(&self.permits).acquire_owned();
        let permit = tokio::time::timeout(QUEUE_TIMEOUT, permit).await.ok()?;
        // A browser sends many requests with the same password at once.
        if is_cached() {
            return Some(true);
        }
        let hash = login.hash.expose().to_owned();
        let password = password.to_owned();
        // The permit is held until the check ends, even if the client disconnects.
        let check = move || (bcrypt::verify(password, &hash).unwrap_or(false), permit);
        let (is_valid, _permit) = tokio::task::spawn_blocking(check).await.ok()?;
        if is_valid {
            let mut known = self.known.lock();
            if known.len() >= CACHE_SIZE {
                known.clear();
            }
            known.insert(fingerprint);
        }
        Some(is_valid)
    }
}

/// The user name and password in `Authorization: Basic …`.
fn credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let credentials = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (kind, credentials) = credentials.split_once(' ')?;
    let credentials = BASE64_STANDARD.decode(credentials.trim()).ok()?;
    let credentials = String::from_utf8(credentials).ok()?;
    let (name, password) = credentials.split_once(':')?;
    let pair = (name.to_owned(), password.to_owned());
    kind.eq_ignore_ascii_case("basic").then_some(pair)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_known_user_with_the_right_password_is_admitted() {
        let basic_auth = BasicAuth::new();
        let login = Login {
            name: "ann".to_owned(),
            hash: bcrypt::hash("a secret", 4).unwrap().into(),
        };
        let site = Site {
            logins: vec![login],
            ..Site::default()
        };
        let ask = |text: &str| {
            let mut headers = HeaderMap::new();
            let value = format!("Basic {}", BASE64_STANDARD.encode(text));
            headers.insert(AUTHORIZATION, value.parse().unwrap());
            headers
        };
        for (text, admitted) in [
            ("ann:a secret", true),
            ("ann:a secret", true),
            ("ann:another", false),
            ("bob:a secret", false),
            ("ann", false),
            ("", false),
        ] {
            assert_eq!(
                basic_auth.admits(&site, &ask(text)).await,
                Some(admitted),
                "{text}"
            );
        }
        let none = HeaderMap::new();
        assert_eq!(basic_auth.admits(&site, &none).await, Some(false));
        assert_eq!(basic_auth.admits(&Site::default(), &none).await, Some(true));
    }
}
