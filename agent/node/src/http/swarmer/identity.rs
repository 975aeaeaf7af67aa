//! What a client with a token needs first: the CA with which it verifies the cluster, and its own role.

use std::net::SocketAddr;

use swarmer_api::responses::Identity;
use swarmer_core::model::grant::Grant;
use swarmer_http::base::{Outcome, Problem, Reply, Request};
use swarmer_plan::access::join_tokens::expires_at;
use swarmer_plan::access::{TokenRefusal, restricted_token};

use crate::http::Api;

/// Returns the CA's certificate, whose fingerprint a restricted token contains.
pub(crate) async fn token_ca(api: Api) -> Outcome {
    if !api.store().is_replica() {
        return Err(Problem::bad(TokenRefusal::NotAServer));
    }
    let state = api.store().state();
    let ca = state.ca().ok_or(Problem::Starting)?;
    Ok(Reply::text(200, ca.cert_pem.clone()))
}

pub(crate) async fn whoami(api: Api, request: Request) -> Outcome {
    let caller = &request.caller;
    let node = api.node();
    let state = api.store().state();
    let role = match (&caller.grant, caller.role) {
        (Some(grant), _) => grant.role().as_str(),
        (None, Some(role)) => role.as_str(),
        (None, None) => "client",
    };
    let servers = state.servers();
    let servers = servers.map(|member| SocketAddr::new(member.address, member.ports.https));
    let row = caller.token.and_then(|id| restricted_token(&state, id));
    let stack = &node.stack;
    let dc = &node.dc;
    let identity = Identity {
        role: role.to_owned(),
        stack: caller.grant.as_ref().and_then(Grant::stack_list),
        token: caller.token.map(|id| id.to_string()),
        expires: row.map_or_else(|| expires_at(&state, caller.token?), |row| row.expires),
        cluster: format!("{stack}:{dc}"),
        registry: format!("registry.service.{dc}.{stack}:{}", node.ports.registry),
        servers: servers.collect(),
    };
    Ok(Reply::json(&identity))
}
