//! Limits what viewers and deployers read: every JSON response to their GET requests is masked here.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::to_bytes;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use parking_lot::Mutex;
use serde_json::Value;
use swarmer_core::model::grant::Grant;
use swarmer_plan::access::visibility::{Mask, stack_of};
use swarmer_runtime::task::clock;

use super::api::Api;
use super::reply::{JSON, Problem, Reply};
use super::request::Request;

/// A manager without a quorum does not answer, and the status is needed most then.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(2);
/// A new service takes longer than this to start and print a secret.
const REUSE_SERVICES: Duration = Duration::from_millis(500);
/// These parameters select rows by their unmasked values, so the result would reveal those values.
const REVEALING_PARAMETERS: [&str; 2] = ["filter", "node-meta"];

/// Docker's last list of the Swarm's services, and when the engine last answered or failed.
#[derive(Default)]
pub(crate) struct KnownServices(Mutex<(Arc<Value>, Option<Instant>)>);

/// Docker's list of the Swarm's services. If the engine does not answer, returns the last known list, or null.
pub(crate) async fn services(api: &Api) -> Arc<Value> {
    let Ok(engine) = api.parts().manager() else {
        return Arc::new(Value::Array(Vec::new()));
    };
    let known = &api.known_services().0;
    let (mut services, asked) = known.lock().clone();
    if asked.is_none_or(|asked| clock::now() - asked >= REUSE_SERVICES) {
        let listing = tokio::time::timeout(ENGINE_TIMEOUT, Box::pin(engine.inspect_services()));
        if let Ok(Ok(listed)) = listing.await {
            services = Arc::new(listed);
        }
        *known.lock() = (Arc::clone(&services), Some(clock::now()));
    }
    services
}

pub(crate) fn check_query(request: &Request) -> Result<(), Problem> {
    let mut names = REVEALING_PARAMETERS.iter();
    match names.find(|name| request.query.has(name)) {
        Some(name) => Err(Problem::Denied(format!(
            "Permission denied: viewer and deployer tokens cannot use the parameter {name}"
        ))),
        None => Ok(()),
    }
}

pub(crate) async fn mask(api: &Api, grant: Grant, pretty: bool, response: Response) -> Response {
    let media_type = response.headers().get(CONTENT_TYPE);
    if media_type.is_none_or(|media_type| media_type != JSON) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let Ok(mut value) = serde_json::from_slice::<Value>(&body) else {
        return Problem::failed("cannot mask the response: it is not valid JSON").into_response();
    };
    // The leader's address must not wait for the engine.
    if !value.is_string() {
        Mask::new(&grant, &*services(api).await).response(&mut value);
    }
    head.headers.remove(CONTENT_LENGTH);
    Response::from_parts(head, Reply::json(pretty, &value).body.into())
}

/// Refuses an argument with which a restricted caller could name another object of Docker's API.
pub(crate) fn check_name(request: &Request, name: &str) -> Result<(), Problem> {
    let is_name = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
    match is_name || request.caller.grant.is_none() {
        true => Ok(()),
        false => Err(Problem::Bad(format!("{name:?} is not a valid name"))),
    }
}

/// Refuses a deployer's request for a Swarm service that does not belong to its stack.
pub(crate) async fn check_service(api: &Api, request: &Request, name: &str) -> Result<(), Problem> {
    check_name(request, name)?;
    let Some(own) = request.caller.deployer_stack() else {
        return Ok(());
    };
    let spec = Box::pin(api.parts().manager()?.inspect_service_spec(name)).await?;
    match stack_of(&spec) == Some(own) {
        true => Ok(()),
        false => Err(Problem::Denied(format!(
            "Permission denied: this deployer token is for the stack {own}, and the service {name} does not belong to that stack"
        ))),
    }
}
