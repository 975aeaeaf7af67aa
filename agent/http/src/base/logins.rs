//! Lets a browser without a client certificate, such as a phone's, act as an operator for an hour. The browser
//! exchanges a one-time code for a token. Codes and tokens exist only in this agent's memory, so a restart ends them.

use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use parking_lot::Mutex;

use swarmer_core::model::{TokenId, UnixMillis};
use swarmer_core::state::State;
use swarmer_plan::access::join_tokens;
use swarmer_runtime::pki::random;
use swarmer_runtime::task::clock;

pub const CODE: Duration = Duration::from_secs(5 * 60);
const TOKEN: Duration = Duration::from_secs(60 * 60);
/// The limit on codes and tokens together. At the limit, a new one replaces the oldest.
const MOST: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Login {
    /// The ID under which `swarmer token` lists and revokes the login.
    pub id: TokenId,
    /// The token of the operator who requested the login, or `None` for root on this node.
    pub by: Option<TokenId>,
    pub expires: UnixMillis,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Code,
    Token,
}

struct Entry {
    kind: Kind,
    /// Only the secret's hash is stored, so that neither comparison timing nor a memory dump reveals the secret.
    hash: Vec<u8>,
    until: Instant,
    login: Login,
}

#[derive(Default)]
pub struct Logins(Mutex<Vec<Entry>>);

impl Logins {
    /// `creator_expires` is when the access of the operator who requests the code ends.
    pub fn add_code(&self, by: Option<TokenId>, creator_expires: Option<UnixMillis>) -> String {
        let login = Login {
            id: TokenId(random::bytes()),
            by,
            expires: creator_expires.unwrap_or(UnixMillis::MAX),
        };
        self.add(Kind::Code, CODE, login)
    }

    /// Exchanges a code for a token, once.
    pub fn log_in(&self, code: &str) -> Option<(String, Login)> {
        let mut login = self.remove(Kind::Code, code)?;
        login.expires = login.expires.min(clock::unix_millis() + TOKEN);
        Some((self.add(Kind::Token, TOKEN, login), login))
    }

    pub fn log_out(&self, token: &str) -> Option<Login> {
        self.remove(Kind::Token, token)
    }

    /// The login with this token, unless it or its operator's own token has ended.
    pub fn find(&self, token: &str, state: &State) -> Option<Login> {
        let all = self.0.lock();
        let login = all[position(&all, Kind::Token, token)?].login;
        let now = clock::unix_millis();
        let has_ended = |id| join_tokens::ended(state, id, now).is_some();
        let is_valid =
            now < login.expires && !has_ended(login.id) && !login.by.is_some_and(has_ended);
        is_valid.then_some(login)
    }

    fn add(&self, kind: Kind, lifetime: Duration, login: Login) -> String {
        let secret = BASE64_URL_SAFE_NO_PAD.encode(random::bytes::<18>());
        let now = clock::now();
        let mut all = self.0.lock();
        all.retain(|entry| entry.until > now);
        if all.len() >= MOST {
            all.remove(0);
        }
        all.push(Entry {
            kind,
            hash: hash(&secret),
            until: now + lifetime,
            login,
        });
        secret
    }

    fn remove(&self, kind: Kind, secret: &str) -> Option<Login> {
        let mut all = self.0.lock();
        let at = position(&all, kind, secret)?;
        Some(all.remove(at).login)
    }
}

fn position(all: &[Entry], kind: Kind, secret: &str) -> Option<usize> {
    let hash = hash(secret);
    let now = clock::now();
    all.iter()
        .position(|entry| entry.kind == kind && entry.hash == hash && entry.until > now)
}

fn hash(secret: &str) -> Vec<u8> {
    digest(&SHA256, secret.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_works_once_and_its_token_until_the_logout() {
        let logins = Logins::default();
        let state = State::default();
        let by = Some(TokenId([1; 8]));
        let code = logins.add_code(by, None);
        assert_eq!(logins.find(&code, &state), None);
        let (token, login) = logins.log_in(&code).unwrap();
        assert_eq!(login.by, by);
        assert_eq!(logins.log_in(&code), None);
        assert_eq!(logins.find(&token, &state), Some(login));
        assert_eq!(logins.log_out(&token), Some(login));
        assert_eq!(logins.find(&token, &state), None);
    }

    #[test]
    fn t10_a_login_ends_with_the_access_of_its_creator() {
        let logins = Logins::default();
        let code = logins.add_code(None, Some(clock::unix_millis()));
        let (token, _) = logins.log_in(&code).unwrap();
        assert_eq!(logins.find(&token, &State::default()), None);
    }

    #[test]
    fn the_oldest_makes_room() {
        let logins = Logins::default();
        let first = logins.add_code(None, None);
        let more: Vec<String> = (0..MOST).map(|_| logins.add_code(None, None)).collect();
        assert_eq!(logins.log_in(&first), None);
        assert!(more.iter().all(|code| logins.log_in(code).is_some()));
    }
}
