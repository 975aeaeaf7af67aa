//! HTTP basic auth (basic authentication, RFC 7617) for services with the label `swarmer.login`.
//! Basic auth passwords are verified against bcrypt hashes, and successful checks are cached.

use std::collections::HashSet;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::sync::Semaphore;

use swarmer_core::plan::proxy::{Login, Site};

/// A hash takes a core for up to a tenth of a second. Whoever guesses must leave the others to requests.
const AT_ONCE: usize = 1;
/// Beyond that, all are checked again.
const KNOWN: usize = 10_000;

pub(crate) struct BasicAuth {
    turns: Arc<Semaphore>,
    /// Fingerprints of passwords that were right, with the hash that they were right for.
    known: Mutex<HashSet<[u8; 32]>>,
}

impl BasicAuth {
    pub(crate) fn new() -> Self {
        Self {
            turns: Arc::new(Semaphore::new(AT_ONCE)),
            known: Mutex::default(),
        }
    }

    /// Whether the request has a name and password that the site knows.
    pub(crate) async fn admits(&self, site: &Site, headers: &HeaderMap) -> bool {
        if site.logins.is_empty() {
            return true;
        }
        let Some((name, password)) = shown(headers) else {
            return false;
        };
        for login in site.logins.iter().filter(|login| login.name == name) {
            if self.is_right(login, &password).await {
                return true;
            }
        }
        false
    }

    async fn is_right(&self, login: &Login, password: &str) -> bool {
        let print = digest(&SHA256, format!("{}\n{password}", login.hash).as_bytes());
        let print: [u8; 32] = print.as_ref().try_into().unwrap_or_default();
        if self.known.lock().contains(&print) {
            return true;
        }
        let turn = Arc::clone(&self.turns).acquire_owned().await;
        let (hash, password) = (login.hash.clone(), password.to_owned());
        // The turn ends with the check, also if the client has gone meanwhile.
        let check = move || {
            let _turn = turn;
            bcrypt::verify(password, &hash).unwrap_or(false)
        };
        let is_right = tokio::task::spawn_blocking(check).await.unwrap_or(false);
        if is_right {
            let mut known = self.known.lock();
            if known.len() >= KNOWN {
                known.clear();
            }
            known.insert(print);
        }
        is_right
    }
}

/// Name and password of `Authorization: Basic …`.
fn shown(headers: &HeaderMap) -> Option<(String, String)> {
    let shown = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (kind, credentials) = shown.split_once(' ')?;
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
    async fn only_a_right_name_with_its_password_gets_in() {
        let basic_auth = BasicAuth::new();
        let login = Login {
            name: "ann".to_owned(),
            hash: bcrypt::hash("a secret", 4).unwrap(),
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
                admitted,
                "{text}"
            );
        }
        assert!(!basic_auth.admits(&site, &HeaderMap::new()).await);
        assert!(basic_auth.admits(&Site::default(), &HeaderMap::new()).await);
    }
}
