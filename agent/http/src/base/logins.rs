//! Lets a browser without a client certificate, such as a phone's, act as an operator for an hour. The browser
//! exchanges a one-time code for a token. Codes and tokens exist only in this agent's memory, so a restart ends them.

use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use parking_lot::Mutex;

use swarmer_core::model::TokenId;
use swarmer_core::state::State;
use swarmer_plan::access::join_tokens::has_expired;
use swarmer_runtime::pki::random;
use swarmer_runtime::task::clock;

pub const CODE: Duration = Duration::from_secs(5 * 60);
const TOKEN: Duration = Duration::from_secs(60 * 60);
/// The limit on codes and tokens together. At the limit, a new one replaces the oldest.
const MOST: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Code,
    Token,
}

struct Login {
    kind: Kind,
    /// Only the secret's hash is stored, so that neither comparison timing nor a memory dump reveals the secret.
    hash: Vec<u8>,
    /// The token of the operator who requested the login, or `None` for root on this node.
    by: Option<TokenId>,
    until: Instant,
}

#[derive(Default)]
pub struct Logins(Mutex<Vec<Login>>);

impl Logins {
    pub fn add(&self, kind: Kind, by: Option<TokenId>) -> String {
        let secret = BASE64_URL_SAFE_NO_PAD.encode(random::bytes::<18>());
        let mut all = self.0.lock();
        if all.len() >= MOST {
            all.remove(0);
        }
        let lasts = if kind == Kind::Code { CODE } else { TOKEN };
        all.push(Login {
            kind,
            hash: hash(&secret),
            by,
            until: clock::now() + lasts,
        });
        secret
    }

    pub fn find(&self, kind: Kind, secret: &str) -> Option<Option<TokenId>> {
        let mut all = self.0.lock();
        let now = clock::now();
        all.retain(|login| login.until > now);
        let hash = hash(secret);
        let at = all
            .iter()
            .position(|login| login.kind == kind && login.hash == hash)?;
        Some(match kind {
            Kind::Code => all.remove(at).by,
            Kind::Token => all[at].by,
        })
    }

    /// Returns the operator who requested this login token, with `Some(None)` for root. Returns `None` if the login
    /// token is unknown or expired, or the operator's own token has ended.
    pub(crate) fn operator(&self, token: &str, state: &State) -> Option<Option<TokenId>> {
        let by = self.find(Kind::Token, token)?;
        let has_ended = |id| state.is_revoked(id) || has_expired(state, id, clock::unix_millis());
        (!by.is_some_and(has_ended)).then_some(by)
    }
}

fn hash(secret: &str) -> Vec<u8> {
    digest(&SHA256, secret.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_works_once_and_is_no_token() {
        let logins = Logins::default();
        let by = Some(TokenId([1; 8]));
        let code = logins.add(Kind::Code, by);
        assert_eq!(logins.operator(&code, &State::default()), None);
        assert_eq!(logins.find(Kind::Code, &code), Some(by));
        assert_eq!(logins.find(Kind::Code, &code), None);
        let token = logins.add(Kind::Token, by);
        assert_eq!(logins.operator(&token, &State::default()), Some(by));
        assert_eq!(logins.operator(&token, &State::default()), Some(by));
    }

    #[test]
    fn the_oldest_makes_room() {
        let logins = Logins::default();
        let first = logins.add(Kind::Code, None);
        let more: Vec<String> = (0..MOST).map(|_| logins.add(Kind::Code, None)).collect();
        assert_eq!(logins.find(Kind::Code, &first), None);
        assert!(
            more.iter()
                .all(|code| logins.find(Kind::Code, code).is_some())
        );
    }
}
