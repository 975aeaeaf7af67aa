//! Logins without the operator token: a browser exchanges a single-use code for a temporary token, and root on a
//! server gets a certificate.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;
use swarmer_core::model::{TokenId, UnixMillis};
use swarmer_http::base::logins::CODE;
use swarmer_http::base::{Outcome, Problem, Reply, Request, Via};
use swarmer_plan::access::join_tokens::{self, TOKEN_DATES, TokenDate};
use swarmer_runtime::pki::{Csr, random};
use swarmer_runtime::task::clock;

use crate::http::Api;

const RECORD_WITHIN: Duration = Duration::from_secs(2);
/// A record must outlast its login, because it is also what revokes the login.
const RECORD_KEPT: Duration = Duration::from_hours(24);

/// Creates a code, and returns the web UI's URL that contains it.
pub(crate) async fn code(api: Api, request: Request) -> Outcome {
    if request.caller.login_ends.is_some() {
        let why =
            "a login through a code cannot create another code, which would outlast its logout";
        return Err(Problem::bad(why));
    }
    let expires = request.caller.expires(&api.store().state());
    let code = api.logins().add_code(request.caller.token, expires);
    let node = api.node();
    let at = SocketAddr::new(node.address, node.ports.https);
    let address = format!("https://{at}/ui/#code={code}");
    let answer = json!({ "Address": address, "Seconds": CODE.as_secs() });
    Ok(Reply::json(&answer))
}

/// Exchanges a code for a token.
pub(crate) async fn login(api: Api, request: Request) -> Outcome {
    if request.caller.via != Via::Tls {
        return Err(Problem::Denied(
            "logging in requires HTTPS: use the agent's TLS port".to_owned(),
        ));
    }
    let code = String::from_utf8_lossy(&request.body);
    let Some((token, login)) = api.logins().log_in(code.trim()) else {
        let why = "this login code has been used or is older than 5 minutes: create a new one with `swarmer ui --code`";
        return Err(Problem::Denied(why.to_owned()));
    };
    try_to_record(&api, login.id, login.expires).await;
    Ok(Reply::json(&json!({ "Token": token })))
}

/// Ends the login whose token is the body. Any other token stays valid.
pub(crate) async fn logout(api: Api, request: Request) -> Outcome {
    let token = String::from_utf8_lossy(&request.body);
    if let Some(login) = api.logins().log_out(token.trim()) {
        try_to_record(&api, login.id, clock::unix_millis()).await;
    }
    Ok(Reply::empty())
}

/// A browser must be able to log in and out during an outage too.
async fn try_to_record(api: &Api, id: TokenId, expires: UnixMillis) {
    let recorded = tokio::time::timeout(RECORD_WITHIN, record(api, id, expires)).await;
    if !matches!(recorded, Ok(Ok(()))) {
        tracing::warn!(%id, "cannot record a browser's login, so `swarmer token list` may be out of date");
    }
}

/// Records when a login ends, so that every server can list and revoke it. Deletes old records.
pub(super) async fn record(api: &Api, id: TokenId, expires: UnixMillis) -> Result<(), Problem> {
    let state = api.store().state();
    let now = clock::unix_millis();
    let created = join_tokens::created_at(&state, id).unwrap_or(now);
    let date = TokenDate {
        created,
        expires: Some(expires),
    };
    api.store()
        .write(TOKEN_DATES.named(&id.to_string()).put(Some(&date), None)?)
        .await?;
    for (old, date) in Vec::from_iter(join_tokens::browser_logins(&state)) {
        if date.created + RECORD_KEPT < now {
            api.store()
                .write(TOKEN_DATES.named(&old.to_string()).put(None, None)?)
                .await?;
        }
    }
    Ok(())
}

/// Signs an operator's certificate for root on this server, who can read the CA's key anyway. Other callers are
/// refused, because no token's revocation would end this certificate.
pub(crate) async fn certificate(api: Api, request: Request) -> Outcome {
    if request.caller.via != Via::Socket {
        let why =
            "only root on a server's Unix socket gets a certificate this way: use `swarmer login`";
        return Err(Problem::Denied(why.to_owned()));
    }
    let authority = api.parts().authority()?;
    let csr = Csr::from_der(&request.body).map_err(Problem::bad)?;
    let signed = authority.sign_operator(&csr, TokenId(random::bytes()));
    let (certificate, ca) = signed.map_err(Problem::failed)?;
    let answer = json!({ "Certificate": certificate, "CA": ca });
    Ok(Reply::json(&answer))
}
