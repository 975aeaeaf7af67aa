//! The routes that clients use most, and the router for a table of routes.

use axum::Router;

use crate::base::limits::{TXN_LIMIT, VALUE_LIMIT};
use crate::base::{Api, Outcome, Problem, Request};
use crate::consul::{catalog, health, kv, left_out, queries, register, session, txn, user_events};
use crate::endpoint::{self, Endpoint, api};

pub(crate) fn router(api: &Api, table: Vec<Endpoint>) -> Router {
    let router = table.into_iter().fold(Router::new(), |router, endpoint| {
        endpoint.add_to(router, api)
    });
    router.fallback(missing)
}

async fn missing(request: Request) -> Outcome {
    let path = &request.path;
    let begin = if path.starts_with("/v1/") {
        "not a recognized HTTP API endpoint"
    } else {
        "if attempting to use the HTTP API, ensure the path starts with '/v1/'"
    };
    let missing = || Problem::Missing(format!("Invalid URL path: {begin}\n"));
    Err(left_out::find(path).unwrap_or_else(missing))
}

#[rustfmt::skip] // A line is an endpoint.
pub fn keys() -> Vec<Endpoint> {
    vec![
        endpoint::beyond_catalog("/v1/kv/{key}").relays_reads().up_to(VALUE_LIMIT).on("GET", kv::get).on("PUT", kv::put).on("DELETE", kv::delete),
        api("/v1/txn").up_to(TXN_LIMIT).on("PUT", txn::run),
        api("/v1/session/create").on("PUT", session::create),
        api("/v1/session/destroy/{id}").on("PUT", session::destroy),
        api("/v1/session/renew/{id}").on("PUT", session::renew),
        api("/v1/session/info/{id}").relayed().on("GET", session::info),
        api("/v1/session/node/{node}").relayed().on("GET", session::of_node),
        api("/v1/session/list").relayed().on("GET", session::list),
        api("/v1/event/fire/{name}").on("PUT", user_events::fire),
        endpoint::beyond_catalog("/v1/event/list").relayed().on("GET", user_events::list),
    ]
}

#[rustfmt::skip]
pub fn catalog_and_health() -> Vec<Endpoint> {
    vec![
        api("/v1/catalog/register").on("PUT", register::register),
        api("/v1/catalog/deregister").on("PUT", register::deregister),
        api("/v1/catalog/datacenters").on("GET", catalog::datacenters).viewers(),
        api("/v1/catalog/nodes").relayed_unless_stale().on("GET", catalog::nodes).viewers(),
        api("/v1/catalog/services").relayed_unless_stale().on("GET", catalog::services).viewers(),
        api("/v1/catalog/service/{name}").relayed_unless_stale().on("GET", catalog::service).viewers(),
        api("/v1/catalog/connect/{name}").relayed_unless_stale().on("GET", catalog::nothing),
        api("/v1/catalog/node/{node}").relayed_unless_stale().on("GET", catalog::node).viewers(),
        api("/v1/catalog/node-services/{node}").relayed_unless_stale().on("GET", catalog::node_services),
        api("/v1/catalog/gateway-services/{name}").relayed_unless_stale().on("GET", catalog::nothing),
        api("/v1/health/node/{node}").relayed_unless_stale().on("GET", health::node).viewers(),
        api("/v1/health/checks/{service}").relayed_unless_stale().on("GET", health::checks).viewers(),
        api("/v1/health/service/{name}").relayed_unless_stale().on("GET", health::service).viewers(),
        api("/v1/health/connect/{name}").relayed_unless_stale().on("GET", catalog::nothing),
        api("/v1/health/ingress/{name}").relayed_unless_stale().on("GET", catalog::nothing),
        api("/v1/health/state/{state}").relayed_unless_stale().on("GET", health::state).viewers(),
        api("/v1/query/{id}").relays_reads().on("GET,POST,PUT,DELETE", queries::serve),
    ]
}
