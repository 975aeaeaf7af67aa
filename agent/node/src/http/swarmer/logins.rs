//! Logins without the operator token: a browser exchanges a single-use code for a temporary token, and root on a
//! server gets a certificate.

use std::net::SocketAddr;

use serde_json::json;
use swarmer_core::model::TokenId;
use swarmer_http::base::logins::{CODE, Kind};
use swarmer_http::base::{Outcome, Problem, Reply, Request, Via};
use swarmer_runtime::pki::{Csr, random};

use crate::http::Api;

/// Creates a code, and returns the web UI's URL that contains it.
pub(crate) async fn code(api: Api, request: Request) -> Outcome {
    let code = api.logins().add(Kind::Code, request.caller.token);
    let node = api.node();
    let at = SocketAddr::new(node.address, node.ports.https);
    let address = format!("https://{at}/ui/#code={code}");
    let answer = json!({ "Address": address, "Seconds": CODE.as_secs() });
    Ok(Reply::json(request.pretty(), &answer))
}

/// Exchanges a code for a token.
pub(crate) async fn login(api: Api, request: Request) -> Outcome {
    if request.caller.via != Via::Tls {
        return Err(Problem::Denied(
            "logging in requires HTTPS: use the agent's TLS port".to_owned(),
        ));
    }
    let code = String::from_utf8_lossy(&request.body);
    let Some(by) = api.logins().find(Kind::Code, code.trim()) else {
        let why = "this login code has been used or is older than 5 minutes: create a new one with `swarmer ui --code`";
        return Err(Problem::Denied(why.to_owned()));
    };
    let token = api.logins().add(Kind::Token, by);
    Ok(Reply::json(request.pretty(), &json!({ "Token": token })))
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
    Ok(Reply::json(request.pretty(), &answer))
}
