//! Describes the HTTP API's requests for the audit log.

use std::net::IpAddr;

use axum::extract::Request as HttpRequest;
use swarmer_cluster::audit::{Client, Recording};
use swarmer_plan::audit::{ActorRole, Interface};

use crate::base::{Api, Caller, Via};

/// `address` is that of the connection. Headers such as `X-Forwarded-For` are ignored, because any client can set them.
pub(super) fn begin(
    api: &Api,
    request: &HttpRequest,
    caller: &Caller,
    address: Option<IpAddr>,
) -> Recording {
    let target = request.uri().path_and_query();
    let target = target.map_or("/", |target| target.as_str());
    let client = || Client {
        role: role(caller),
        token: caller.token,
        node: caller.node,
        address: address.filter(|_| caller.via != Via::Socket),
    };
    (api.audit()).begin(Interface::Http, request.method().as_str(), target, client)
}

fn role(caller: &Caller) -> ActorRole {
    match (caller.via, caller.role, &caller.grant) {
        (Via::Socket, ..) => ActorRole::Root,
        (_, _, Some(grant)) => grant.role().into(),
        (_, Some(role), _) => role.into(),
        (Via::Host, ..) => ActorRole::Program,
        (Via::Container(_), ..) => ActorRole::Container,
        (Via::Elsewhere | Via::Tls | Via::Rpc, ..) => ActorRole::Anonymous,
    }
}
