//! Tries every method of every route with each role, and compares the result with `roles.txt`.

use std::collections::BTreeSet;

use axum::Router;
use axum::http::HeaderMap;
use swarmer_core::config::ContainerAccess;
use swarmer_core::model::TokenId;
use swarmer_core::model::grant::RestrictedRole::{Deployer, Maintainer, Viewer};
use swarmer_core::model::grant::{Grant, RestrictedRole};
use swarmer_http::base::Request;
use swarmer_plan::access::TokenRefusal;
use tower_service::Service as _;

use super::*;

pub(super) fn restricted(role: RestrictedRole, stacks: &[&str]) -> Caller {
    Caller::restricted(Grant::new(role, stacks).unwrap(), TokenId([1; 8]))
}

fn callers() -> [(&'static str, Caller); 13] {
    let expired = Caller {
        refused: Some(TokenRefusal::Expired),
        ..Caller::tls(None)
    };
    [
        ("stranger", Caller::tls(None)),
        ("stranger", expired),
        (
            "container",
            Caller::plain(Via::Container(ContainerAccess::Read)),
        ),
        ("host", Caller::plain(Via::Host)),
        ("worker", Caller::tls(Some((Role::Worker, Some(WORKER))))),
        ("server", Caller::tls(Some((Role::Server, Some(NODE))))),
        ("operator", Caller::tls(Some((Role::Operator, None)))),
        (
            "catalog",
            Caller::plain(Via::Container(ContainerAccess::Catalog)),
        ),
        ("viewer", restricted(Viewer, &[])),
        ("stack-viewer", restricted(Viewer, &["shop", "wiki"])),
        ("deployer", restricted(Deployer, &["shop"])),
        ("deployer", restricted(Deployer, &["shop", "wiki"])),
        ("maintainer", restricted(Maintainer, &["shop", "wiki"])),
    ]
}

/// The roles that may use each `METHOD PATH`.
pub(super) fn expected() -> BTreeMap<(&'static str, &'static str), BTreeSet<&'static str>> {
    let lines = include_str!("roles.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let entries = lines.map(|line| {
        let mut words = line.split_whitespace();
        let route = (words.next().unwrap(), words.next().unwrap());
        (route, words.collect())
    });
    entries.collect()
}

#[test]
fn every_route_has_an_entry_in_the_table_of_roles() {
    let mut routes = BTreeSet::new();
    for endpoint in router::table() {
        routes.extend(endpoint.acts.iter().map(|act| (act.method, endpoint.path)));
    }
    let listed: BTreeSet<_> = expected().into_keys().collect();
    let different: Vec<_> = routes.symmetric_difference(&listed).collect();
    assert!(
        different.is_empty(),
        "decide who may use these routes in roles.txt, or remove their lines: {different:?}"
    );
}

#[tokio::test]
async fn t6_every_route_admits_exactly_the_listed_roles() {
    let agent = TestAgent::new();
    let endpoints = router::table().into_iter();
    let mut router = endpoints.fold(Router::new(), |router, endpoint| {
        endpoint.without_handlers().add_to(router, &agent.api)
    });
    for ((method, path), roles) in expected() {
        let uri = match path.split_once('{') {
            Some((begin, _)) => format!("{begin}shop"),
            None => path.to_owned(),
        };
        for (role, caller) in callers() {
            let request = HttpRequest::builder().method(method).uri(&uri);
            let mut request = request.body(Body::empty()).unwrap();
            let read = Request::new(request.method(), request.uri(), &HeaderMap::new(), caller);
            request.extensions_mut().insert(read.unwrap());
            let status = router.call(request).await.unwrap().status().as_u16();
            let wanted = if roles.contains(role) { 200 } else { 403 };
            assert_eq!(status, wanted, "{role}: {method} {path}");
        }
    }
}

#[test]
fn t11_a_viewer_can_change_nothing() {
    for ((method, path), roles) in expected() {
        let is_read = matches!(method, "GET" | "HEAD");
        let is_viewers = (roles.contains("viewer") || roles.contains("stack-viewer"))
            && !roles.contains("stranger");
        assert!(is_read || !is_viewers, "{method} {path}");
    }
}
