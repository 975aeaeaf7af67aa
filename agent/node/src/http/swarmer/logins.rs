//! How a browser without a certificate gets a token: with a code that works once.

use std::net::SocketAddr;

use serde_json::json;

use crate::http::base::logins::{CODE, Kind};
use crate::http::base::{Api, Outcome, Problem, Reply, Request, Via};

/// A new code, in the address to open.
pub(crate) async fn code(api: Api, request: Request) -> Outcome {
    let code = api.logins().add(Kind::Code, request.caller.token);
    let node = api.node();
    let at = SocketAddr::new(node.address, node.ports.https);
    let address = format!("https://{at}/ui/#code={code}");
    let answer = json!({ "Address": address, "Seconds": CODE.as_secs() });
    Ok(Reply::json(request.pretty(), &answer))
}

/// Takes a code and gives a token.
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
